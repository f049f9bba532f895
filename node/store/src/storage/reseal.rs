//! A copy of the rows of a database, sealed with other keys than they are there, or with none.
//!
//! Rows are in the order of their keys, so each family becomes one finished file, and nothing has to be merged later.

use std::{fs, io, path::Path};

use anneal_seal::Seals;
use rocksdb::{
    DB, DEFAULT_COLUMN_FAMILY_NAME, IngestExternalFileOptions, IteratorMode, Options, ReadOptions,
    SstFileWriter, WriteBatch,
};

use super::{
    cipher::Cipher,
    files, io_error, say_little,
    state::{self, APPLIED},
};

/// Copies a database that nobody has open, and that `opens` opens, to a directory that is not there. All of the copy is on disk
/// when this returns.
pub(super) fn copy(from: &Path, opens: &Seals, to: &Path, seals: &Seals) -> io::Result<()> {
    let mut options = Options::default();
    say_little(&mut options);
    let families = DB::list_cf(&options, from).map_err(io_error)?;
    let source = DB::open_cf_for_read_only(&options, from, &families, false).map_err(io_error)?;
    let was = Cipher::found(&source, opens)?;
    let mut names: Vec<&str> = families.iter().map(String::as_str).collect();
    names.retain(|name| *name != DEFAULT_COLUMN_FAMILY_NAME);
    {
        let copy = state::database(to, &names)?;
        // It is empty, so this says how its values are to be stored.
        let becomes = Cipher::of(&copy, seals)?;
        for family in names {
            let file = to.join(format!("{family}.copied"));
            if write_family(&source, family, &was, &becomes, &file)? {
                let mut moved = IngestExternalFileOptions::default();
                moved.set_move_files(true);
                let into = copy.cf_handle(family).expect("opened with all families");
                let ingested = copy.ingest_external_file_cf_opts(into, &moved, vec![&file]);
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

/// Writes the rows of a family to a file; false if there are none, and no file.
fn write_family(
    source: &DB,
    family: &str,
    was: &Cipher,
    becomes: &Cipher,
    file: &Path,
) -> io::Result<bool> {
    let mut once = ReadOptions::default();
    once.fill_cache(false);
    let handle = source.cf_handle(family).expect("opened with all families");
    let mut rows = source
        .iterator_cf_opt(handle, once, IteratorMode::Start)
        .peekable();
    if rows.peek().is_none() {
        return Ok(false);
    }
    let options = state::table_options()?;
    let mut writer = SstFileWriter::create(&options);
    writer.open(file).map_err(io_error)?;
    for row in rows {
        let (key, stored) = row.map_err(io_error)?;
        let value = was.open(family, &key, stored.into_vec())?;
        let value = becomes.seal(family, &key, &value);
        writer.put(&key, value).map_err(io_error)?;
    }
    writer.finish().map_err(io_error)?;
    Ok(true)
}
