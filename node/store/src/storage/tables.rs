//! Detects damaged table files that a RocksDB scan would skip without an error.
//!
//! RocksDB 7.8 loses a read error that occurs while a scan moves from one table file to the next.
//! The scan then succeeds with rows missing. A seek does report the error.

use rocksdb::{DB, Error, ReadOptions};

/// Checks that every table file can be opened and that its first block is intact, by seeking to the
/// file's first key. Later blocks need no check here, because an ordinary scan fails if they are
/// damaged.
pub(super) fn check_first_blocks(db: &DB) -> Result<(), Error> {
    for file in db.live_files()? {
        let first_key = file.start_key.unwrap_or_default();
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        // Without an upper bound, a seek to a deleted key would continue to the next live row.
        options.set_iterate_upper_bound([&first_key[..], &[0]].concat());
        let mut rows = match db.cf_handle(&file.column_family_name) {
            Some(family) => db.raw_iterator_cf_opt(family, options),
            None => db.raw_iterator_opt(options),
        };
        rows.seek(&first_key);
        rows.status()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{
        fs, io,
        path::{Path, PathBuf},
    };

    use anneal_seal::Seals;

    use crate::storage::{
        reseal,
        state::{self, StateStore},
    };

    const FAMILY: &str = "rows";
    const ROWS: usize = 2_000;

    /// Writes a state whose rows span many table files, and returns the paths of the files.
    fn write_tables(root: &Path) -> Vec<PathBuf> {
        let path = root.join("1");
        let db = state::database(&path, &[FAMILY]).unwrap();
        let family = db.cf_handle(FAMILY).unwrap();
        db.set_options_cf(family, &[("target_file_size_base", "8192")])
            .unwrap();
        // Write and flush the same keys twice. The files then overlap, which forces the compaction
        // to rewrite the rows.
        for _ in 0..2 {
            for row in 0..ROWS {
                db.put_cf(family, row.to_be_bytes(), [7; 100]).unwrap();
            }
            db.flush_cf(family).unwrap();
        }
        db.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        let files = db.live_files().unwrap().into_iter();
        files
            .map(|file| path.join(file.name.trim_start_matches('/')))
            .collect()
    }

    fn count_rows(root: &Path) -> io::Result<usize> {
        let store = StateStore::open(root, &[FAMILY])?;
        let rows: io::Result<Vec<_>> = store.all_on_disk(FAMILY).collect();
        Ok(rows?.len())
    }

    #[test]
    fn reencryption_rejects_a_damaged_table() {
        let root = tempfile::tempdir().unwrap();
        let table = &write_tables(root.path())[1];
        let mut bytes = fs::read(table).unwrap();
        bytes[20] ^= 0xff;
        fs::write(table, bytes).unwrap();
        let (source, target) = (root.path().join("1"), root.path().join("copy"));
        let seals = Seals::default();
        let error = reseal::copy(&source, &seals, &target, &seals).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn damaged_table_is_reported_instead_of_dropping_rows() {
        let root = tempfile::tempdir().unwrap();
        let tables = write_tables(root.path());
        assert!(tables.len() > 16, "only {} tables", tables.len());
        // The last table may be too short to have a second block.
        for table in &tables[..tables.len() - 1] {
            let intact = fs::read(table).unwrap();
            // The first block, a later block, and the footer.
            for offset in [20, 6_000, intact.len() - 1] {
                let mut damaged = intact.clone();
                damaged[offset] ^= 0xff;
                fs::write(table, damaged).unwrap();
                let result = count_rows(root.path()).map_err(|error| error.kind());
                assert_eq!(
                    result,
                    Err(io::ErrorKind::InvalidData),
                    "{table:?} at {offset}"
                );
            }
            fs::write(table, intact).unwrap();
        }
        assert_eq!(count_rows(root.path()).unwrap(), ROWS);
    }
}
