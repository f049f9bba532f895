//! Copies a state database while re-encrypting its rows with different keys, or decrypting them.
//!
//! Rows are read in key order, so each column family becomes a single table file that needs no
//! compaction.

use std::{fs, io, path::Path};

use anneal_seal::Seals;
use rocksdb::{
    DB, DEFAULT_COLUMN_FAMILY_NAME, IngestExternalFileOptions, IteratorMode, ReadOptions,
    SstFileWriter, WriteBatch,
};

use super::{
    cipher::Cipher,
    files, io_error, options,
    state::{self, APPLIED},
};

/// Copies the closed database at `from` to the new directory `to`, decrypting with `source_seals`
/// and encrypting with `seals`. The copy is durable when this function returns.
pub(super) fn copy(from: &Path, source_seals: &Seals, to: &Path, seals: &Seals) -> io::Result<()> {
    let options = options::database();
    let families = DB::list_cf(&options, from).map_err(io_error)?;
    let source = DB::open_cf_for_read_only(&options, from, &families, false).map_err(io_error)?;
    let source_cipher = Cipher::for_existing(&source, source_seals)?;
    let mut names: Vec<&str> = families.iter().map(String::as_str).collect();
    names.retain(|name| *name != DEFAULT_COLUMN_FAMILY_NAME);
    {
        let copy = state::database(to, &names)?;
        // If `seals` has keys, `for_writable` marks the copy as encrypted. That works only while
        // the copy is empty, so this call must come before any rows are copied.
        let target_cipher = Cipher::for_writable(&copy, seals)?;
        for family in names {
            let file = to.join(format!("{family}.copied"));
            if write_family(&source, family, &source_cipher, &target_cipher, &file)? {
                let mut ingest_options = IngestExternalFileOptions::default();
                ingest_options.set_move_files(true);
                let into = copy
                    .cf_handle(family)
                    .expect("the database was opened with all column families");
                let ingested =
                    copy.ingest_external_file_cf_opts(into, &ingest_options, vec![&file]);
                ingested.map_err(io_error)?;
            }
            match fs::remove_file(&file) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        let mut batch = WriteBatch::default();
        if let Some(position) = source.get(APPLIED).map_err(io_error)? {
            batch.put(APPLIED, position);
        }
        copy.write_without_wal(batch).map_err(io_error)?;
        copy.flush().map_err(io_error)?;
    }
    files::flush_files(to)
}

/// Writes the rows of a column family to a table file. Returns `false` without creating the file if
/// the family is empty.
fn write_family(
    source: &DB,
    family: &str,
    source_cipher: &Cipher,
    target_cipher: &Cipher,
    file: &Path,
) -> io::Result<bool> {
    let mut read_options = ReadOptions::default();
    read_options.fill_cache(false);
    let handle = source
        .cf_handle(family)
        .expect("the database was opened with all column families");
    let mut rows = source
        .iterator_cf_opt(handle, read_options, IteratorMode::Start)
        .peekable();
    if rows.peek().is_none() {
        return Ok(false);
    }
    let options = state::table_options();
    let mut writer = SstFileWriter::create(&options);
    writer.open(file).map_err(io_error)?;
    for row in rows {
        let (key, stored) = row.map_err(io_error)?;
        let value = source_cipher.open(family, &key, stored.into_vec())?;
        let value = target_cipher.seal(family, &key, &value);
        writer.put(&key, value).map_err(io_error)?;
    }
    writer.finish().map_err(io_error)?;
    Ok(true)
}
