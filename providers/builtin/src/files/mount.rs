//! Detects mount points. A mount hides the underlying directory, and its contents belong to another
//! file system.

use std::ffi::CStr;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, statx};
use rustix::path::Arg;

use anneal_provider_core::sandbox::PinnedPath;

/// Returns `true` if `entry` in the directory `dir` is a mount point.
pub(super) fn is_mounted(dir: impl AsFd, entry: impl Arg) -> bool {
    let stat = |path: &CStr| statx(&dir, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    let Ok(entry_stat) = entry.into_with_c_str(|entry| stat(entry)) else {
        return false;
    };
    if entry_stat
        .stx_attributes_mask
        .contains(StatxAttributes::MOUNT_ROOT)
    {
        return entry_stat
            .stx_attributes
            .contains(StatxAttributes::MOUNT_ROOT);
    }
    // Linux before 5.8 does not report `MOUNT_ROOT`, so compare device numbers instead.
    let device = |info: rustix::fs::Statx| (info.stx_dev_major, info.stx_dev_minor);
    stat(c".").is_ok_and(|own| device(own) != device(entry_stat))
}

/// Returns `true` if `path` is a mount point.
pub(super) fn is_mount_point(path: &Path) -> bool {
    let parent = path.parent().map(PinnedPath::open_directory);
    let entry = path.file_name();
    let found = parent.and_then(Result::ok).zip(entry);
    found.is_some_and(|(parent, entry)| is_mounted(&parent, entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_point_is_distinguished_from_plain_directory() {
        let dir = tempfile::tempdir().unwrap();
        assert!(is_mount_point(Path::new("/proc")));
        assert!(!is_mount_point(dir.path()));
        assert!(!is_mount_point(&dir.path().join("nothing")));
    }
}
