//! The layout of supervisor files in the host directory.
//!
//! | path | purpose |
//! |---|---|
//! | `terraform/keepers/NAME/lock` | locked while the supervisor runs |
//! | `terraform/keepers/NAME/socket` | the supervisor's socket |
//! | `terraform/keepers/NAME/claim` | the supervisor's name, hard-linked for each running call |
//! | `terraform/keepers/NAME/provider/` | directory for the plugin's socket |
//! | `terraform/scopes/SCOPE` | locked by the supervisor that is changing objects in the scope |
//! | `terraform/scopes/SCOPE.credentials` | a revision, and the version of its credential files |
//! | `terraform/calls/KEY` | an apply call and later its response (see [`super::calls`]) |
//!
//! Socket paths are limited to 107 bytes, and the host directory's path alone may be longer.
//! Sockets are therefore addressed through an open directory, as `/proc/self/fd/N/socket`.

use std::fs::DirBuilder;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anneal_provider_core::os::PATH_ONLY;
use rustix::fs::{Mode, OFlags, open};
use tonic::transport::Channel;

use crate::connection::connect;

/// The directory of a supervisor.
#[derive(Clone, Debug)]
pub(crate) struct SupervisorDir {
    pub(crate) dir: PathBuf,
}

impl SupervisorDir {
    /// Returns the directory of the supervisor called `name`.
    pub(crate) fn new(host_dir: &Path, name: &str) -> Self {
        Self {
            dir: host_dir.join("terraform/keepers").join(name),
        }
    }

    /// Returns the directory of another supervisor on the same host.
    pub(super) fn sibling(&self, name: &str) -> Self {
        Self {
            dir: self.dir.with_file_name(name),
        }
    }

    pub(crate) fn name(&self) -> &str {
        let name = self.dir.file_name().and_then(|name| name.to_str());
        name.unwrap_or_default()
    }

    pub(super) fn lock(&self) -> PathBuf {
        self.dir.join("lock")
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.dir.join("socket")
    }

    pub(super) fn claim(&self) -> PathBuf {
        self.dir.join("claim")
    }

    pub(super) fn provider(&self) -> PathBuf {
        self.dir.join("provider")
    }

    /// Returns the directory of call files, which all supervisors on the host share.
    pub(super) fn calls(&self) -> PathBuf {
        self.shared().join("calls")
    }

    pub(super) fn scope_lock(&self, scope: &str) -> PathBuf {
        self.shared().join("scopes").join(scope)
    }

    fn shared(&self) -> &Path {
        let terraform = self.dir.parent().and_then(Path::parent);
        terraform.unwrap_or(Path::new(""))
    }
}

/// An open directory and its short `/proc/self/fd/N` path. The path is also valid in child
/// processes that inherit the descriptor.
pub(super) struct ShortPath {
    _open: OwnedFd,
    pub(super) path: PathBuf,
}

impl ShortPath {
    pub(super) fn to(dir: &Path, is_inherited: bool) -> io::Result<Self> {
        let flags = PATH_ONLY | OFlags::DIRECTORY;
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

/// Creates a directory, including parents, that only the owner can access.
pub(super) fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Connects to a running supervisor. Fails if no supervisor is listening.
pub(crate) async fn connect_supervisor(place: &SupervisorDir) -> io::Result<Channel> {
    let dir = ShortPath::to(&place.dir, false)?;
    connect(&dir.path.join("socket")).await
}
