//! Resolves paths for a thread that has the permissions of a namespace's user.
//!
//! The thread still belongs to the member's process, so the kernel lets it follow `/proc/self/fd/N`
//! and `/proc/self/cwd` into directories that the user could not reach. This module rejects such
//! links, and `/proc` itself.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::ops::Deref;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, OFlags};
use rustix::io::Errno;

use super::user::is_switched;
use crate::os::{PATH_ONLY, Reach, is_in_proc, open_without_magic_links};

/// A path whose parent directory has been resolved and is held open, so that a concurrent change to
/// a symbolic link cannot redirect the path. The caller must not follow the last component.
pub struct PinnedPath<'a> {
    path: Cow<'a, Path>,
    _parent: Option<OwnedFd>,
}

impl<'a> PinnedPath<'a> {
    /// Opens the parent directory of the absolute `path`, so that later changes to symbolic links
    /// cannot redirect the path. Uses `path` as is unless this thread has switched to a namespace's
    /// user.
    pub fn new(path: &'a Path) -> io::Result<Self> {
        let (true, Some(parent), Some(name)) = (is_switched(), path.parent(), path.file_name())
        else {
            return Ok(Self {
                path: path.into(),
                _parent: None,
            });
        };
        Self::within(parent, name.as_ref())
    }

    /// Like `new`, but holds the directory `path` itself open instead of its parent. The caller can
    /// then list the directory without being redirected by a changed symbolic link.
    pub fn directory(path: &'a Path) -> io::Result<Self> {
        if is_switched() {
            Self::within(path, Path::new("."))
        } else {
            Self::new(path)
        }
    }

    fn within(parent: &Path, name: &Path) -> io::Result<Self> {
        let parent = open(parent, PATH_ONLY | OFlags::DIRECTORY)?;
        let handle = format!("/proc/self/fd/{}", parent.as_raw_fd());
        Ok(Self {
            path: Path::new(&handle).join(name).into(),
            _parent: Some(parent),
        })
    }

    /// Opens the directory at `path`, following ordinary symbolic links.
    pub fn open_directory(path: &Path) -> io::Result<File> {
        File::open(PinnedPath::directory(path)?)
    }
}

impl Deref for PinnedPath<'_> {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl AsRef<Path> for PinnedPath<'_> {
    fn as_ref(&self) -> &Path {
        self
    }
}

/// Opens `path` without blocking on a FIFO.
pub(super) fn open_for_reading(path: &Path) -> io::Result<File> {
    open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY).map(File::from)
}

fn open(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    match open_without_magic_links(CWD, path, flags, Reach::Anywhere) {
        Ok(opened) if !is_in_proc(&opened)? => Ok(opened),
        Ok(_) | Err(Errno::LOOP) => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "the path leads through /proc or a loop of symbolic links",
        )),
        Err(Errno::NOSYS) => Err(io::Error::other(
            "accessing files as a namespace's user requires Linux 5.6 or later",
        )),
        Err(error) => Err(error.into()),
    }
}
