//! Downloads providers from other cluster members.

use std::fmt;
use std::sync::Arc;

use anneal_provider_core::{DownloadOutcome, PluginDownload, PluginPeers};

use super::error::Error;
use super::obtain::{InstallRequest, Installed, commit_staged};
use super::select::{SelectedProvider, exact_request, run_blocking};
use super::sources::ProviderSources;
use super::staged::{PACKAGE_MAX_BYTES, StagedPackage, StagingDir};

/// The other cluster members, or `None` on a standalone host.
#[derive(Clone, Default)]
pub(super) struct Peers(Option<Arc<dyn PluginPeers>>);

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Others({})", self.0.is_some())
    }
}

impl Peers {
    pub(super) fn new(lenders: Option<Arc<dyn PluginPeers>>) -> Self {
        Self(lenders.filter(|lenders| lenders.are_there()))
    }

    /// Returns the newest matching version that any peer offers.
    pub(super) async fn newest(&self, request: &InstallRequest) -> Option<SelectedProvider> {
        let (source, versions) = (request.source.to_string(), request.constraint.to_string());
        let offered = self.0.as_ref()?.offered(&source, &versions).await;
        let offered = offered.into_iter();
        let offered = offered.filter_map(|it| serde_json::from_value::<SelectedProvider>(it).ok());
        let fits = |it: &SelectedProvider| {
            it.source == request.source && request.constraint.allows(&it.version)
        };
        let fitting = offered.filter(fits);
        // Break ties by digest, so that all members select the same build of a version.
        fitting.max_by(|one, other| {
            let versions = one.version.cmp(&other.version);
            versions.then_with(|| one.sha256.cmp(&other.sha256))
        })
    }

    /// Downloads the selected executable from a peer and installs it atomically. Returns `None` if
    /// no peer has the executable.
    pub(super) async fn download(
        &self,
        places: &ProviderSources,
        chosen: &SelectedProvider,
    ) -> Result<Option<Installed>, Error> {
        let Some(lenders) = &self.0 else {
            return Ok(None);
        };
        let own = places.install_dir();
        let staging = run_blocking(move || StagingDir::create_in(&own)).await?;
        let name = format!("{}_v{}", chosen.source.executable_prefix(), chosen.version);
        let file = staging.path().join(name);
        let program = serde_json::to_value(chosen);
        let program = program.map_err(|error| Error::permanent(error.to_string(), ""))?;
        let wanted = PluginDownload {
            chosen: &program,
            sha256: &chosen.sha256,
            bytes_max: PACKAGE_MAX_BYTES,
        };
        let outcome = lenders.lend(wanted, &file).await;
        let failed = |reason| {
            let install = format!(
                "anneal provider install {}@{}",
                chosen.source, chosen.version
            );
            Error::transient(
                reason,
                format!(
                    "the download will be retried; to install the provider now, run `{install}`"
                ),
            )
        };
        if outcome.map_err(failed)? == DownloadOutcome::ByNobody {
            return Ok(None);
        }
        let (places, chosen) = (places.clone(), chosen.clone());
        let installed = run_blocking(move || {
            let staged = StagedPackage::copy_program(&file, &chosen.source, &places.install_dir())?;
            drop(staging);
            commit_staged(&places, &exact_request(&chosen), &chosen.version, staged)
        });
        installed.await.map(Some)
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
