//! Where keepers are found within the host directory:
//!
//! | path | what it is |
//! |---|---|
//! | `terraform/keepers/NAME/lock` | held by the keeper for as long as it lives |
//! | `terraform/keepers/NAME/socket` | where it listens |
//! | `terraform/keepers/NAME/provider/` | where its provider listens |
//! | `terraform/calls/KEY` | a call that changes something, and then its answer: see [`super::calls`] |
//!
//! A socket's path may have no more than 107 bytes, and that of a host directory may have more by itself. So sockets are
//! reached through an open directory, as `/proc/self/fd/N/socket`.

use std::fs::DirBuilder;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, open};
use tonic::transport::Channel;

use crate::connection::connect;

/// The directory of one keeper.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) dir: PathBuf,
}

impl Place {
    /// That of the keeper with this name.
    pub(crate) fn new(host_dir: &Path, name: &str) -> Self {
        Self {
            dir: host_dir.join("terraform/keepers").join(name),
        }
    }

    /// That of another keeper of the same host.
    pub(super) fn beside(&self, name: &str) -> Self {
        Self {
            dir: self.dir.with_file_name(name),
        }
    }

    pub(super) fn name(&self) -> &str {
        let name = self.dir.file_name().and_then(|name| name.to_str());
        name.unwrap_or_default()
    }

    pub(super) fn lock(&self) -> PathBuf {
        self.dir.join("lock")
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.dir.join("socket")
    }

    pub(super) fn provider(&self) -> PathBuf {
        self.dir.join("provider")
    }

    /// The calls of all keepers of the host.
    pub(super) fn calls(&self) -> PathBuf {
        let terraform = self.dir.parent().and_then(Path::parent);
        terraform.unwrap_or(Path::new("")).join("calls")
    }
}

/// An open directory, and the short path to it that this process has, and those that it starts if they inherit it.
pub(super) struct ShortPath {
    _open: OwnedFd,
    pub(super) path: PathBuf,
}

impl ShortPath {
    pub(super) fn to(dir: &Path, is_inherited: bool) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY;
        let flags = if is_inherited {
            flags
        } else {
            flags | OFlags::CLOEXEC
        };
        let open = open(dir, flags, Mode::empty())?;
        let path = PathBuf::from(format!("/proc/self/fd/{}", open.as_raw_fd()));
        Ok(Self { _open: open, path })
    }
}

/// Makes a directory that is nobody else's.
pub(super) fn make_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// A connection to a keeper that listens; an error if none does.
pub(crate) async fn reached(place: &Place) -> io::Result<Channel> {
    let dir = ShortPath::to(&place.dir, false)?;
    connect(&dir.path.join("socket")).await
}
