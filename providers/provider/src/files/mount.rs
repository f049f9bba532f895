//! Whether something is mounted at a place: what is there then is another file system's, whatever lies beneath it.

use std::ffi::CStr;
use std::fs::File;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, statx};
use rustix::path::Arg;

/// Whether the entry of a directory is where something is mounted.
pub(super) fn is_mounted(dir: impl AsFd, entry: impl Arg) -> bool {
    let look = |path: &CStr| statx(&dir, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    let Ok(there) = entry.into_with_c_str(|entry| look(entry)) else {
        return false;
    };
    if there
        .stx_attributes_mask
        .contains(StatxAttributes::MOUNT_ROOT)
    {
        return there.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
    }
    // Before Linux 5.8 only another device tells.
    let device = |is: rustix::fs::Statx| (is.stx_dev_major, is.stx_dev_minor);
    look(c".").is_ok_and(|own| device(own) != device(there))
}

/// The same, of a path.
pub(super) fn is_mount_point(path: &Path) -> bool {
    let parent = path.parent().map(File::open);
    let entry = path.file_name();
    let found = parent.and_then(Result::ok).zip(entry);
    found.is_some_and(|(parent, entry)| is_mounted(&parent, entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_mounted_is_told_from_what_is_only_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        assert!(is_mount_point(Path::new("/proc")));
        assert!(!is_mount_point(dir.path()));
        assert!(!is_mount_point(&dir.path().join("nothing")));
    }
}
