//! File system helpers for durable syncs, copies and renames. File contents are opaque to this
//! module.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// Syncs a directory so that its entries are durable.
pub fn flush_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Syncs every file in a flat directory, and then the directory itself.
pub fn flush_files(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        File::open(entry?.path())?.sync_all()?;
    }
    flush_directory(directory)
}

/// Copies a RocksDB directory, which must not be written to during the copy. Table files (`.sst`)
/// never change, so they are hard-linked. All other files may change later, so they are copied.
pub fn copy_database(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.extension().is_some_and(|extension| extension == "sst") {
            fs::hard_link(from, to)?;
        } else {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}

/// Renames a directory and syncs its parent, so that the rename is durable.
pub fn rename_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    match to.parent() {
        // A single-component path has an empty parent, which means the working directory.
        Some(parent) if parent.as_os_str().is_empty() => flush_directory(Path::new(".")),
        Some(parent) => flush_directory(parent),
        None => Ok(()),
    }
}

/// Removes a directory and its contents. A missing directory is not an error.
pub fn remove_directory(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
