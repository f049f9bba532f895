//! Downloads provider packages from other cluster members.

use std::cmp::Reverse;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_provider_core::{DownloadOutcome, PluginDownload, PluginPeers};

use super::address::Address;
use super::constraint::Constraint;
use super::error::Error;
use super::listing::{Listing, PACKAGE_MAX_BYTES};
use super::obtain::{InstallRequest, Installed, commit_staged};
use super::offer::{FileRequest, OfferedPackage, PeerOffer};
use super::provenance::{Provenance, is_locked};
use super::select::{FETCHING, SelectedProvider, exact_request, local_executable, run_blocking};
use super::sources::ProviderSources;
use super::staged::{StagedPackage, StagingDir};

/// The other cluster members, or `None` on a standalone host.
#[derive(Clone, Debug, Default)]
pub(super) struct Peers(Option<Arc<dyn PluginPeers>>);

/// A package that a peer has, with the build that its executable is.
type Candidate = (SelectedProvider, OfferedPackage);

impl Peers {
    pub(super) fn new(lenders: Option<Arc<dyn PluginPeers>>) -> Self {
        Self(lenders.filter(|lenders| lenders.are_there()))
    }

    async fn offers(&self, source: &Address, constraint: &Constraint) -> Vec<PeerOffer> {
        let Some(lenders) = &self.0 else {
            return Vec::new();
        };
        let versions = constraint.to_string();
        let offered = lenders.offered(&source.to_string(), &versions).await;
        let offered = offered.into_iter();
        offered
            .filter_map(|it| serde_json::from_value::<PeerOffer>(it).ok())
            .filter(|it| it.chosen.source == *source && constraint.allows(&it.chosen.version))
            .collect()
    }

    /// Returns the newest matching version that any peer offers.
    pub(super) async fn newest(&self, request: &InstallRequest) -> Option<SelectedProvider> {
        let offers = self.offers(&request.source, &request.constraint).await;
        // Break ties by digest, so that all members select the same build of a version.
        offers.into_iter().map(|it| it.chosen).max_by(|one, other| {
            let versions = one.version.cmp(&other.version);
            versions.then_with(|| one.sha256.cmp(&other.sha256))
        })
    }

    /// Returns the peers' packages that satisfy `request`, starting with the best.
    async fn candidates(&self, request: &InstallRequest) -> Vec<Candidate> {
        let mut found = Vec::new();
        for offer in self.offers(&request.source, &request.constraint).await {
            for package in offer.packages {
                let Some((_, executable)) = package.files.executable(&request.source) else {
                    continue;
                };
                let chosen = SelectedProvider {
                    sha256: executable.sha256.clone(),
                    ..offer.chosen.clone()
                };
                let is_build = (request.sha256.as_ref()).is_none_or(|it| *it == chosen.sha256);
                let hashes = &request.locked_hashes;
                let is_allowed = hashes.is_empty()
                    || is_locked(hashes, &package.files.contents(), &package.archives);
                if is_build && is_allowed {
                    found.push((chosen, package));
                }
            }
        }
        // A peer may itself have only the executable, so prefer the package with the most files.
        found.sort_by_cached_key(|(chosen, package)| {
            let size = (package.files.0.len(), package.archives.len());
            Reverse((chosen.version.clone(), size, chosen.sha256.clone()))
        });
        found.dedup();
        found
    }

    /// Installs the best package that a peer has for `request`. Returns `None` if no peer lists one.
    pub(super) async fn install(
        &self,
        places: &ProviderSources,
        request: &InstallRequest,
    ) -> Result<Option<Installed>, Error> {
        let candidates = self.candidates(request).await;
        let mut failure = None;
        for (chosen, package) in &candidates {
            // A failed transfer must select neither an older version nor an incomplete copy.
            let (best, whole) = &candidates[0];
            if best.version != chosen.version || package.files.0.len() < whole.files.0.len() {
                break;
            }
            match self.transfer(places, request, chosen, package).await {
                Ok(installed) => return Ok(Some(installed)),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// Installs the selected build from a peer. Returns `None` if no peer has the executable.
    pub(super) async fn download(
        &self,
        places: &ProviderSources,
        chosen: &SelectedProvider,
    ) -> Result<Option<Installed>, Error> {
        if self.0.is_none() {
            return Ok(None);
        }
        let request = exact_request(chosen);
        if let Some(installed) = self.install(places, &request).await? {
            return Ok(Some(installed));
        }
        // A member may have the build without offering its package, which may be packed or too
        // large to list. The executable is enough to run the provider, and a whole package replaces
        // the copy later.
        let staging = staging_dir(places).await?;
        let file = staging.path().join(bare_name(chosen));
        let outcome = self.fetch(chosen, &chosen.sha256, PACKAGE_MAX_BYTES, &file);
        if outcome.await? == DownloadOutcome::ByNobody {
            return Ok(None);
        }
        let places = places.clone();
        let version = chosen.version.clone();
        let installed = run_blocking(move || {
            let staged =
                StagedPackage::copy_program(&file, &request.source, &places.install_dir())?;
            drop(staging);
            commit_staged(&places, &request, &version, staged)
        });
        installed.await.map(Some)
    }

    /// Replaces the installed copy of `chosen`, whose executable is `program`, if a peer once sent
    /// only that executable and a peer now has the whole package. Returns at once: the copy can run
    /// meanwhile, and a takeover must not wait for the member that was lost.
    pub(super) fn complete_in_background(
        &self,
        places: &ProviderSources,
        chosen: &SelectedProvider,
        program: &Path,
    ) {
        let is_bare = program.starts_with(places.install_dir())
            && program.ends_with(bare_name(chosen))
            && !program.is_symlink();
        if self.0.is_none() || !is_bare {
            return;
        }
        let places = places.clone();
        let chosen = chosen.clone();
        let dir = program.parent().unwrap_or(program).to_owned();
        tokio::spawn(async move {
            if let Err(error) = places.peers().complete(&places, &chosen, dir).await {
                let provider = format!("{} {}", chosen.source, chosen.version);
                tracing::warn!(provider, %error, "cannot complete a provider package");
            }
        });
    }

    async fn complete(
        &self,
        places: &ProviderSources,
        chosen: &SelectedProvider,
        dir: PathBuf,
    ) -> Result<(), Error> {
        let here = places.clone();
        let installed = run_blocking(move || Listing::read(&here, &dir)).await?;
        if installed.0.len() > 1 {
            return Ok(());
        }
        let request = exact_request(chosen);
        let candidates = self.candidates(&request).await;
        if let Some((_, package)) = candidates.first().filter(|(_, it)| it.files.0.len() > 1) {
            let _fetching = FETCHING.lock().await;
            self.transfer(places, &request, chosen, package).await?;
        }
        Ok(())
    }

    /// Downloads the files of `package`, verifies them against its listing, and installs them
    /// atomically.
    async fn transfer(
        &self,
        places: &ProviderSources,
        request: &InstallRequest,
        chosen: &SelectedProvider,
        package: &OfferedPackage,
    ) -> Result<Installed, Error> {
        package.files.validate().map_err(|reason| {
            let message = format!("another member offers an invalid package: {reason}");
            Error::permanent(message, "reinstall the provider on that member")
        })?;
        let staging = staging_dir(places).await?;
        // The executable is nearly all of a package, and an incomplete copy already has it.
        let program = local_executable(places, chosen).await?;
        let mut paths = Vec::new();
        for (position, file) in package.files.0.values().enumerate() {
            if let Some(program) = program.as_ref().filter(|_| file.sha256 == chosen.sha256) {
                paths.push(program.clone());
                continue;
            }
            let path = staging.path().join(position.to_string());
            File::create(&path).map_err(|error| Error::from_io("write to", &path, &error))?;
            let outcome = self.fetch(chosen, &file.sha256, file.bytes, &path).await?;
            if outcome == DownloadOutcome::ByNobody {
                let reason = "the member that offered the package no longer has it";
                return Err(transfer_error(chosen, reason));
            }
            paths.push(path);
        }
        let places = places.clone();
        let request = request.clone();
        let chosen = chosen.clone();
        let OfferedPackage { files, archives } = package.clone();
        run_blocking(move || {
            let staged =
                StagedPackage::assemble(&files, &paths, &chosen.source, &places.install_dir())?;
            drop(staging);
            if staged.contents != files.contents() {
                let reason = "the files from another member do not match their checksums";
                return Err(transfer_error(&chosen, reason));
            }
            for archive in archives {
                Provenance::record(&places, &staged.contents, archive, &[]);
            }
            commit_staged(&places, &request, &chosen.version, staged)
        })
        .await
    }

    /// Downloads the file with the digest `sha256` from the package of `chosen`.
    async fn fetch(
        &self,
        chosen: &SelectedProvider,
        sha256: &str,
        bytes_max: u64,
        into: &Path,
    ) -> Result<DownloadOutcome, Error> {
        let Some(lenders) = &self.0 else {
            return Ok(DownloadOutcome::ByNobody);
        };
        let request = FileRequest {
            chosen: chosen.clone(),
            file: (sha256 != chosen.sha256).then(|| sha256.to_owned()),
        };
        let request = serde_json::to_value(request);
        let request = request.map_err(|error| Error::permanent(error.to_string(), ""))?;
        let wanted = PluginDownload {
            chosen: &request,
            sha256,
            bytes_max,
        };
        let outcome = lenders.lend(wanted, into).await;
        outcome.map_err(|reason| transfer_error(chosen, &reason))
    }

    /// Extends `error` to say that no peer has the provider either. On a standalone host, returns
    /// it unchanged.
    pub(super) fn annotate_missing(&self, chosen: &SelectedProvider, error: Error) -> Error {
        match self.0 {
            Some(_) => error.missing_on_peers(&format!("{}@{}", chosen.source, chosen.version)),
            None => error,
        }
    }
}

/// Returns the name of an executable that arrives without its package.
fn bare_name(chosen: &SelectedProvider) -> String {
    format!("{}_v{}", chosen.source.executable_prefix(), chosen.version)
}

async fn staging_dir(places: &ProviderSources) -> Result<StagingDir, Error> {
    let own = places.install_dir();
    run_blocking(move || StagingDir::create_in(&own)).await
}

fn transfer_error(chosen: &SelectedProvider, reason: &str) -> Error {
    let advice = format!(
        "the download will be retried; to install the provider now, run `anneal provider install \
         {}@{}`",
        chosen.source, chosen.version
    );
    Error::transient(reason, advice)
}
