//! Proves that no program has read an uploaded file, so that nothing was built from the file.
//!
//! A member gives each uploaded file the access time 0, which the kernel replaces at the first read.
//! The member's own reads leave that time alone, and its copies inherit it. Any other access time
//! counts as a read, so a file from the store or from an earlier release is never taken for unread.

use std::fs::{self, File, FileTimes, Metadata};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anneal_provider_core::Sandbox;
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

use super::{owner, tree};

/// Returns whether the file at `path` has no recorded read.
pub(super) fn is_unread(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| is_unread_file(&it))
}

/// A program can reproduce an empty file, or give a file a second name, without reading.
pub(super) fn is_unread_file(metadata: &Metadata) -> bool {
    metadata.is_file() && metadata.atime() == 0 && metadata.size() > 0 && metadata.nlink() == 1
}

/// Returns whether the file at `path`, if there is one, has no recorded read.
pub(super) fn is_new_or_unread(path: &Path) -> bool {
    is_unread(path) || fs::symlink_metadata(path).is_err()
}

pub(super) fn mark_unread(file: &File) -> io::Result<()> {
    file.set_times(FileTimes::new().set_accessed(UNIX_EPOCH))
}

/// Keeps the reads of `file` from being recorded. Only the file's owner may ask for that.
pub(super) fn hide(file: &File) {
    // After a failure, the file counts as read.
    let _ = fcntl_getfl(file).and_then(|flags| fcntl_setfl(file, flags | OFlags::NOATIME));
}

/// Records a read of the file at `path`, if there is such a file. Setting the access time instead
/// would make the file look changed.
pub(super) fn record_at(path: &Path, sandbox: &Sandbox) -> io::Result<()> {
    if !is_unread(path) {
        return Ok(());
    }
    let read = || {
        let mut file = tree::open(path, sandbox)?;
        fcntl_setfl(&file, fcntl_getfl(&file)? - OFlags::NOATIME)?;
        file.read_exact(&mut [0])
    };
    tree::if_exists(owner::run_as(sandbox, read)).map(drop)
}

/// Returns whether the file system of `directory` records reads. It does not if it is mounted with
/// `noatime`, or if `cp` can clone a file without reading it.
pub(super) fn are_recorded(directory: &Path) -> bool {
    let name = format!("probe-{:016x}", rand::random::<u64>());
    let original = directory.join(name);
    let copy = original.with_extension("copy");
    let probe = || -> io::Result<bool> {
        let mut file = File::create_new(&original)?;
        file.write_all(&[1; 4096])?;
        mark_unread(&file)?;
        let was_unread = is_unread(&original);
        fs::copy(&original, &copy)?;
        Ok(was_unread && !is_unread(&original))
    };
    let is_recorded = probe().unwrap_or(false);
    let _ = fs::remove_file(&original);
    let _ = fs::remove_file(&copy);
    is_recorded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_read_of_a_program_counts_and_it_outlasts_an_edit() {
        let top = tempfile::tempdir().unwrap();
        let top = top.path();
        let sandbox = Sandbox::default();
        let write = || tree::write(top, Path::new("a"), b"text", 0o644, UNIX_EPOCH).unwrap();
        let copy = || {
            let entry = &tree::scan(top).unwrap()[Path::new("a")];
            tree::copy(&top.join("a"), top, Path::new("b"), entry, &sandbox).unwrap();
        };
        let unread = || ["a", "b"].map(|name| is_unread(&top.join(name)));
        write();
        copy();
        tree::digest(&top.join("a"), &sandbox).unwrap();
        assert_eq!(unread(), [true; 2]);

        if are_recorded(top) {
            record_at(&top.join("a"), &sandbox).unwrap();
            write();
            copy();
            assert_eq!(unread(), [false; 2]);
        }
    }
}
