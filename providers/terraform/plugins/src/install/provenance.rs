//! Records which archives an unpacked package came from.
//!
//! A lock file can list the hash of a package's zip archive (`zh:`) or of its unpacked files
//! (`h1:`). A lock file generated on macOS, for example, often has only the `zh:` hash of the Linux
//! package. This record allows checking that hash after the archive has been deleted.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{fs, io};

use anneal_atomic_file::Durability;
use serde::{Deserialize, Serialize};

use super::digest::hex;
use super::sources::ProviderSources;

/// The subdirectory of the host directory that stores the `Provenance` records of packages.
const RECORDS_DIR: &str = "provider-archives";

/// The origin of the package with a given `h1:` hash. All digests are hex SHA-256.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Provenance {
    /// Digests of the zip archives from which this package has been unpacked.
    pub(super) archives: BTreeSet<String>,
    /// Digests from the registry's checksum list for this provider version. The list covers the
    /// archives of all platforms.
    #[serde(rename = "signed")]
    pub(super) listed: BTreeSet<String>,
}

impl Provenance {
    /// Loads the provenance of the package whose `h1:` hash is `contents`. Returns an empty value
    /// if the record is missing or unreadable.
    pub(super) fn read(places: &ProviderSources, contents: &str) -> Self {
        let text = fs::read(path(places, contents)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    /// Records that the package with the `h1:` hash `contents` was unpacked from the archive with
    /// the digest `archive`. Write errors are harmless, because the archive can be downloaded again
    /// for verification.
    pub(super) fn record(
        places: &ProviderSources,
        contents: &str,
        archive: String,
        listed: &[String],
    ) {
        let mut record = Self::read(places, contents);
        record.archives.insert(archive);
        record.listed.extend(listed.iter().cloned());
        let write = || -> io::Result<()> {
            fs::create_dir_all(places.host_dir().join(RECORDS_DIR))?;
            let bytes = serde_json::to_vec(&record)?;
            anneal_atomic_file::write(&path(places, contents), &bytes, Durability::Unsynced)
        };
        if let Err(error) = write() {
            tracing::debug!(%error, "cannot record the origin of a provider package");
        }
    }
}

/// Returns whether the `hashes` of a lock file name a package, either by the `h1:` hash `contents`
/// or by the digest of one of the `archives` that held the package.
pub(super) fn is_locked(
    hashes: &BTreeSet<String>,
    contents: &str,
    archives: &BTreeSet<String>,
) -> bool {
    hashes.contains(contents) || (archives.iter()).any(|it| hashes.contains(&format!("zh:{it}")))
}

fn path(places: &ProviderSources, contents: &str) -> PathBuf {
    places
        .host_dir()
        .join(RECORDS_DIR)
        .join(hex(contents.as_bytes()))
}
