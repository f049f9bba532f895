//! The RocksDB options that the log and the state have in common.

use rocksdb::{BlockBasedOptions, DBCompressionType, LogLevel, Options};

/// The newest table format that RocksDB 7.8 can read. Members of earlier releases use that version.
/// They receive checkpoints during a rolling upgrade, and open the data directory after a downgrade.
const TABLE_FORMAT: i32 = 5;
/// Number of RocksDB info log files to retain.
const INFO_LOG_FILES: usize = 2;

/// Returns the options for opening a database.
///
/// RocksDB's diagnostic log (the info log) would grow on the same disk as the data, so it is limited
/// to the options printed at startup. Important failures are returned as errors anyway.
pub(super) fn database() -> Options {
    let mut options = Options::default();
    options.set_log_level(LogLevel::Fatal);
    options.set_keep_log_file_num(INFO_LOG_FILES);
    options
}

/// Returns the options of a column family whose table files every release can read. Each writable
/// family needs them, including the default family.
pub(super) fn family(mut blocks: BlockBasedOptions) -> Options {
    blocks.set_format_version(TABLE_FORMAT);
    let mut options = Options::default();
    options.set_block_based_table_factory(&blocks);
    // Another member's RocksDB may have been built without the compression library.
    options.set_compression_type(DBCompressionType::None);
    options
}
