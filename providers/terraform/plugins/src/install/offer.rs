//! Offers this host's packages to other cluster members, and defines the messages of that exchange.
//!
//! Both messages extend the JSON of a [`SelectedProvider`].

use std::collections::BTreeSet;
use std::path::PathBuf;

use semver::Version;
use serde::{Deserialize, Serialize};

use super::address::Address;
use super::constraint::Constraint;
use super::error::Error;
use super::folder::PackageFormat;
use super::listing::Listing;
use super::provenance::Provenance;
use super::select::{SelectedProvider, local_executable, newest_available_locally, run_blocking};
use super::sources::ProviderSources;

/// The newest matching version of a provider that a member has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerOffer {
    #[serde(flatten)]
    pub(super) chosen: SelectedProvider,
    /// The member's packages of that version, which may hold different builds.
    #[serde(default)]
    pub(super) packages: Vec<OfferedPackage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OfferedPackage {
    pub(super) files: Listing,
    /// The digests of the zip archives that held these files, for a lock file's `zh:` hashes.
    pub(super) archives: BTreeSet<String>,
}

/// A request for one file of a package.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileRequest {
    #[serde(flatten)]
    pub(super) chosen: SelectedProvider,
    /// The SHA-256 digest of the file, or `None` for the executable. A request names no path, so it
    /// cannot reach a file outside the package.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<String>,
}

/// Returns this host's offer for the newest version of a provider that satisfies `constraint`.
///
/// # Errors
///
/// Returns an error if the plugin directories cannot be read.
pub async fn offer(
    places: &ProviderSources,
    source: &Address,
    constraint: &Constraint,
) -> Result<Option<PeerOffer>, Error> {
    let Some(chosen) = newest_available_locally(places, source, constraint).await? else {
        return Ok(None);
    };
    let places = places.clone();
    run_blocking(move || {
        let unpacked = unpacked_packages(&places, &chosen.source, &chosen.version)?;
        let packages = unpacked.into_iter().map(|(_, files)| OfferedPackage {
            archives: Provenance::read(&places, &files.contents()).archives,
            files,
        });
        let packages = packages.collect();
        Ok(Some(PeerOffer { chosen, packages }))
    })
    .await
}

/// Returns the path of the file that another member requests, if this host has the file.
///
/// # Errors
///
/// Returns an error if the plugin directories cannot be read.
pub async fn requested_file(
    places: &ProviderSources,
    request: &FileRequest,
) -> Result<Option<PathBuf>, Error> {
    let FileRequest { chosen, file } = request.clone();
    let Some(sha256) = file else {
        return local_executable(places, &chosen).await;
    };
    let places = places.clone();
    run_blocking(move || {
        let packages = unpacked_packages(&places, &chosen.source, &chosen.version)?;
        Ok(packages.into_iter().find_map(|(dir, files)| {
            let (name, _) = files.0.iter().find(|(_, file)| file.sha256 == sha256)?;
            Some(dir.join(name))
        }))
    })
    .await
}

/// Lists the unpacked packages of one version for this platform. Skips those that are unreadable.
fn unpacked_packages(
    places: &ProviderSources,
    source: &Address,
    version: &Version,
) -> Result<Vec<(PathBuf, Listing)>, Error> {
    let mut found = Vec::new();
    for package in places.packages(source)? {
        if package.version == *version
            && package.platform == *places.platform()
            && let PackageFormat::Unpacked(dir) = package.form
        {
            match Listing::read(places, &dir) {
                Ok(files) => found.push((dir, files)),
                Err(error) => tracing::warn!(%error, "cannot offer a provider to other members"),
            }
        }
    }
    Ok(found)
}
