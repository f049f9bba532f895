//! `anneal provider install` and `anneal provider list --installed`: install Terraform providers on
//! this machine, and list them.

use std::str::FromStr;

use anneal_provider_core::default_host_dir;
use anneal_terraform::install::{
    self, Address, Constraint, Error, Installed, Origin, ProviderSources,
};
use clap::Args;
use serde::Serialize;

use crate::cli::OutputFormat;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output::Out;
use crate::output::listing::Listing;

/// Arguments of `anneal provider install`.
#[derive(Debug, Args)]
pub(crate) struct Install {
    /// Provider to install, such as hashicorp/aws. Append `@` and a version or a Terraform version
    /// constraint (`@~> 5.0`) to install the newest matching version
    #[arg(value_name = "SOURCE[@VERSION]")]
    requirement: ProviderRequirement,

    /// Install from this directory, zip file or mirror [default: the sources in Terraform's CLI
    /// configuration, then the registry]
    #[arg(long, value_name = "DIR|URL", value_parser = Origin::parse)]
    from: Option<Origin>,
}

/// A provider source address with a version constraint.
#[derive(Clone, Debug)]
pub(super) struct ProviderRequirement {
    pub(super) source: Address,
    pub(super) constraint: Constraint,
}

impl FromStr for ProviderRequirement {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (source, version) = text.split_once('@').unwrap_or((text, ""));
        Ok(Self {
            source: source.parse()?,
            constraint: version.parse()?,
        })
    }
}

#[derive(Serialize)]
struct InstalledJson {
    source: String,
    version: String,
    sha256: String,
    program: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    signed_by: Option<String>,
}

impl From<Installed> for InstalledJson {
    fn from(installed: Installed) -> Self {
        Self {
            source: installed.chosen.source.to_string(),
            version: installed.chosen.version.to_string(),
            sha256: installed.chosen.sha256,
            program: installed.program.display().to_string(),
            signed_by: installed.signed_by,
        }
    }
}

impl Install {
    /// Installs the provider and prints the path of its executable.
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let places = places()?;
        let ProviderRequirement { source, constraint } = &self.requirement;
        let installed = install::install(&places, source, constraint, self.from.as_ref()).await;
        let installed = InstalledJson::from(installed.map_err(install_error)?);
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Json => out.json(&installed)?,
            OutputFormat::Table => {
                let signed = installed
                    .signed_by
                    .map(|key| format!(", signed by key {key}"));
                out.line(&format!(
                    "installed {} {}{}: {}",
                    installed.source,
                    installed.version,
                    signed.unwrap_or_default(),
                    installed.program
                ))?;
            }
        }
        out.finish()
    }
}

/// Lists the providers installed on this machine.
pub(crate) async fn list(ctx: &CliContext) -> Outcome {
    let installed = install::installed(&places()?)
        .await
        .map_err(install_error)?;
    let mut listing = Listing::open(ctx.format(), &["provider", "version", "program"]);
    let row = |provider: &Installed| {
        vec![
            provider.chosen.source.to_string(),
            provider.chosen.version.to_string(),
            provider.program.display().to_string(),
        ]
    };
    listing.page(installed, row, InstalledJson::from)?;
    listing.close("no providers are installed on this machine")
}

pub(super) fn places() -> Outcome<ProviderSources> {
    let places = ProviderSources::of_this_host(&default_host_dir()).map_err(install_error)?;
    if let Some(problem) = places.warning() {
        crate::output::warn(problem);
    }
    Ok(places)
}

pub(super) fn install_error(error: Error) -> Failure {
    Failure::with_hint(error.message(), error.advice())
}
