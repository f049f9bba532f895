//! Pins the package that a plan used, so that engines apply the plan with the same build.

use anneal_terraform::install::{
    Address, Constraint, Error, ProviderPackage, ProviderSources, SelectedProvider, choose,
    install, installed, local_executable,
};

use super::install::{Sources, explain};

/// Returns the source address, version and hash by which engines can find the provider `package`.
///
/// Engines do not look for plugins inside the Terraform configuration's directory. A package from
/// that directory is therefore first copied to the host's provider directory.
pub(super) async fn select(
    sources: &Sources,
    source: &Address,
    package: &ProviderPackage,
) -> Result<SelectedProvider, String> {
    for source in [source.clone()].into_iter().chain(source.counterpart()) {
        let selected = select_at(sources, source, package).await;
        let selected = selected.map_err(|error| explain(&error))?;
        if let Some(selected) = selected.filter(|it| it.sha256 == package.sha256) {
            return Ok(selected);
        }
    }
    Err(format!(
        "cannot install the provider {}, because another build of the same version is installed \
         in {}; delete the build that you do not want to use",
        package.program.display(),
        sources.host.install_dir().display()
    ))
}

async fn select_at(
    sources: &Sources,
    source: Address,
    package: &ProviderPackage,
) -> Result<Option<SelectedProvider>, Error> {
    let Some(locked) = &package.locked else {
        return dev_override(&sources.host, &source).await;
    };
    let selected = SelectedProvider {
        source,
        version: locked.version.clone(),
        sha256: package.sha256.clone(),
    };
    if local_executable(&sources.host, &selected).await?.is_some() {
        return Ok(Some(selected));
    }
    // The host may already have a different build of this provider version, and other stacks may be
    // pinned to that build. `install` would overwrite it, so skip the installation in that case.
    let is_occupied = installed(&sources.host)
        .await?
        .iter()
        .any(|it| (&it.chosen.source, &it.chosen.version) == (&selected.source, &selected.version));
    if is_occupied || local_executable(&sources.all, &selected).await?.is_none() {
        return Ok(None);
    }
    let version = Constraint::exactly(&selected.version);
    let copy = install(&sources.all, &selected.source, &version, None).await?;
    Ok(Some(copy.chosen))
}

async fn dev_override(
    sources: &ProviderSources,
    source: &Address,
) -> Result<Option<SelectedProvider>, Error> {
    if !sources.sources()?.contains(source) {
        return Ok(None);
    }
    choose(sources, source, &"".parse()?, None).await.map(Some)
}
