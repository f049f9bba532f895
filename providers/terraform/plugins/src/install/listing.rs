//! Lists the files of an unpacked package, which together determine the package's `h1:` hash.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anneal_file_lock::FileLock;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::address::Address;
use super::digest::DigestCache;
use super::error::Error;
use super::folder::is_program_name;
use super::sources::ProviderSources;

/// Maximum unpacked size of a package. The largest known package is 700 MB.
pub(super) const PACKAGE_MAX_BYTES: u64 = 4 * 1024 * 1024 * 1024;
/// Maximum number of files in a package. Known packages have fewer than ten.
pub(super) const PACKAGE_MAX_FILES: usize = 1_000;
/// Maximum directory depth within a package.
pub(super) const PACKAGE_MAX_DEPTH: usize = 16;

/// The files of a package, by their paths within the package. Members exchange listings as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Listing(pub(super) BTreeMap<String, ListedFile>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListedFile {
    /// The SHA-256 digest, in lowercase hex.
    pub(super) sha256: String,
    pub(super) bytes: u64,
    pub(super) is_executable: bool,
}

/// What a symbolic link in a package directory stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Links {
    /// A file of the package, as in a mirror that links to a build.
    Files,
    /// A former name of the executable. Packages are installed without links, so Anneal's plugin
    /// directory has only those that a replacement has added.
    FormerNames,
}

impl Listing {
    /// Lists the package in `dir`, which may be in any plugin directory.
    pub(super) fn read(places: &ProviderSources, dir: &Path) -> Result<Self, Error> {
        // Resolve symbolic links before hashing, because digests are cached by path. Working
        // directories that link to the same package then share its cache entries.
        let unreadable = |error| Error::from_io("read", dir, &error);
        let dir = fs::canonicalize(dir).map_err(unreadable)?;
        if !fs::canonicalize(places.install_dir()).is_ok_and(|own| dir.starts_with(own)) {
            let mut listing = Self::default();
            listing.add_dir(&dir, "", Links::Files, &places.digests())?;
            return Ok(listing);
        }
        // Without the lock, the listing could mix the files of a package and of its replacement.
        let parent = File::open(dir.parent().unwrap_or(&dir));
        let _lock = parent.and_then(FileLock::shared).map_err(unreadable)?;
        Self::read_installed(&dir, &places.digests())
    }

    /// Lists a package in Anneal's plugin directory. The caller must have locked the parent of `dir`.
    pub(super) fn read_installed(dir: &Path, digests: &DigestCache) -> Result<Self, Error> {
        let mut listing = Self::default();
        listing.add_dir(dir, "", Links::FormerNames, digests)?;
        Ok(listing)
    }

    fn add_dir(
        &mut self,
        dir: &Path,
        prefix: &str,
        links: Links,
        digests: &DigestCache,
    ) -> Result<(), Error> {
        let unreadable = |error| Error::from_io("read", dir, &error);
        for entry in fs::read_dir(dir).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let path = entry.path();
            let kind = entry.file_type().map_err(unreadable)?;
            if kind.is_symlink() && links == Links::FormerNames && is_link_to_sibling(&path) {
                continue;
            }
            if self.0.len() >= PACKAGE_MAX_FILES || prefix.matches('/').count() > PACKAGE_MAX_DEPTH
            {
                let message = format!(
                    "{} has too many files for a provider package",
                    dir.display()
                );
                return Err(Error::permanent(message, "reinstall the provider"));
            }
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            if kind.is_dir() {
                self.add_dir(&path, &format!("{name}/"), links, digests)?;
            } else if path.is_file() {
                let metadata = fs::metadata(&path).map_err(unreadable)?;
                let file = ListedFile {
                    sha256: digests.sha256_of(&path)?,
                    bytes: metadata.len(),
                    is_executable: is_executable(metadata.permissions().mode()),
                };
                self.0.insert(name, file);
            }
        }
        Ok(())
    }

    /// Returns the name and the details of the provider's executable.
    pub(super) fn executable(&self, source: &Address) -> Option<(&String, &ListedFile)> {
        let mut files = self.0.iter();
        files.find(|(name, _)| !name.contains('/') && is_program_name(name, source))
    }

    /// Computes Go's `h1:` directory hash: the SHA-256 of a sorted list of file digests and names.
    pub(super) fn contents(&self) -> String {
        let lines = self.0.iter();
        let lines: String = lines
            .map(|(name, file)| format!("{}  {name}\n", file.sha256))
            .collect();
        format!("h1:{}", STANDARD.encode(digest(&SHA256, lines.as_bytes())))
    }

    /// Checks that a listing from another host describes a package that may be installed. Returns
    /// the reason otherwise.
    pub(super) fn validate(&self) -> Result<(), String> {
        if self.0.len() > PACKAGE_MAX_FILES {
            return Err(format!("it has more than {PACKAGE_MAX_FILES} files"));
        }
        let sizes = self.0.values().map(|file| file.bytes);
        if sizes.fold(0, u64::saturating_add) > PACKAGE_MAX_BYTES {
            return Err(format!("it is larger than {PACKAGE_MAX_BYTES} bytes"));
        }
        // A path such as `a//b` stays inside the package, but would be listed under another name
        // once it is written, which changes the `h1:` hash.
        let is_name =
            |part: &str| !matches!(part, "" | "." | "..") && !part.contains(['\\', '\0', '\n']);
        let is_invalid = |path: &&String| {
            !path.split('/').all(is_name) || path.split('/').count() > PACKAGE_MAX_DEPTH
        };
        match self.0.keys().find(is_invalid) {
            Some(path) => Err(format!("it has a file with the invalid path {path:?}")),
            None => Ok(()),
        }
    }
}

/// Returns whether a Unix file mode lets anyone execute the file.
pub(super) fn is_executable(mode: u32) -> bool {
    mode & 0o111 != 0
}

fn is_link_to_sibling(link: &Path) -> bool {
    fs::read_link(link).is_ok_and(|target| target.file_name() == Some(target.as_os_str()))
}
