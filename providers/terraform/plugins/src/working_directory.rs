//! Selects the directory in which a plugin runs.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anneal_provider_core::Sandbox;

use crate::digest::digest;

/// An existing directory in which a plugin runs.
#[derive(Clone, Debug)]
pub(crate) struct WorkingDirectory {
    pub(crate) path: PathBuf,
    /// A digest of the path and the inode. A directory that was deleted and recreated needs a new
    /// plugin process, because the old process is still in the deleted directory.
    pub(crate) digest: String,
}

impl WorkingDirectory {
    /// Selects `wanted` as the plugin's working directory. If `wanted` does not exist on this host,
    /// selects a substitute below `host_dir`, which is created empty on first use.
    pub(crate) fn resolve(host_dir: &Path, wanted: &Path) -> io::Result<Self> {
        let mut path = wanted.to_owned();
        if !path.is_dir() {
            let name = digest([wanted.as_os_str().as_bytes()]);
            path = host_dir.join("terraform/substitutes").join(name);
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&path)?;
        }
        Self::existing(path)
    }

    /// Like [`Self::resolve`], but with the permissions of the sandbox's user, if any.
    pub(crate) fn resolve_in(
        sandbox: &Sandbox,
        host_dir: &Path,
        wanted: &Path,
    ) -> io::Result<Self> {
        let Some(user) = sandbox.user().map_err(io::Error::other)? else {
            return Self::resolve(host_dir, wanted);
        };
        let resolved = sandbox.as_user(|| match Self::existing(wanted.to_owned()) {
            // Fall back to an empty directory only if `wanted` does not exist. After another error,
            // such as denied access, the plugin's files may still exist. Falling back would make
            // the plugin wrongly report them as deleted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Self::resolve(&user.home, wanted)
            }
            other => other,
        });
        resolved.map_err(io::Error::other)?
    }

    fn existing(path: PathBuf) -> io::Result<Self> {
        let inode = fs::metadata(&path)?.ino().to_be_bytes();
        let digest = digest([path.as_os_str().as_bytes(), &inode]);
        Ok(Self { path, digest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_directory_is_substituted_until_it_exists() {
        let root = tempfile::tempdir().unwrap();
        let wanted = root.path().join("configuration");
        let resolve = || WorkingDirectory::resolve(&root.path().join("host"), &wanted).unwrap();
        let substitute = resolve();
        assert_eq!(fs::read_dir(&substitute.path).unwrap().count(), 0);
        assert!(!wanted.exists());
        fs::create_dir(&wanted).unwrap();
        assert_eq!(resolve().path, wanted);
        assert_ne!(resolve().digest, substitute.digest);
    }
}
