//! `anneal provider install` and `list --installed`: Terraform's providers in the host directory of this machine.

use std::str::FromStr;

use anneal_provider::default_host_dir;
use anneal_terraform::install::{self, Address, Constraint, Error, Installed, Origin, Places};
use clap::Args;
use serde::Serialize;

use crate::call::Call;
use crate::cli::Form;
use crate::exit::{Failure, Outcome};
use crate::output::Out;
use crate::output::listing::Listing;

/// Installs a provider.
#[derive(Debug, Args)]
pub(crate) struct Install {
    /// The provider, such as hashicorp/aws; with `@` and a version, or what Terraform takes for one (`@~> 5.0`), the newest that
    /// fits
    #[arg(value_name = "SOURCE[@VERSION]")]
    wanted: Wanted,

    /// Take it from this folder, zip file or mirror [default: where Terraform's settings say, the registry last]
    #[arg(long, value_name = "DIR|URL", value_parser = Origin::parse)]
    from: Option<Origin>,
}

/// A provider, and which of its versions will do.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) source: Address,
    pub(super) constraint: Constraint,
}

impl FromStr for Wanted {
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
struct Json {
    source: String,
    version: String,
    sha256: String,
    program: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    signed_by: Option<String>,
}

impl From<Installed> for Json {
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
    /// Installs it and says where.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let places = places()?;
        let Wanted { source, constraint } = &self.wanted;
        let installed = install::install(&places, source, constraint, self.from.as_ref()).await;
        let installed = Json::from(installed.map_err(refused)?);
        let mut out = Out::new();
        match call.form() {
            Form::Json => out.json(&installed)?,
            Form::Table => {
                let signed = installed
                    .signed_by
                    .map(|key| format!(", signed by the key {key}"));
                out.line(&format!(
                    "installed {} {}{}: {}",
                    installed.source,
                    installed.version,
                    signed.unwrap_or_default(),
                    installed.program
                ))?;
            }
        }
        out.done()
    }
}

/// Lists what is installed on this machine.
pub(crate) async fn list(call: &Call) -> Outcome {
    let installed = install::installed(&places()?).await.map_err(refused)?;
    let mut listing = Listing::open(call.form(), &["provider", "version", "program"]);
    let row = |one: &Installed| {
        vec![
            one.chosen.source.to_string(),
            one.chosen.version.to_string(),
            one.program.display().to_string(),
        ]
    };
    listing.page(installed, row, Json::from)?;
    listing.close("no providers are installed on this machine")
}

pub(super) fn places() -> Outcome<Places> {
    let places = Places::of_this_host(&default_host_dir()).map_err(refused)?;
    if let Some(problem) = places.warning() {
        crate::providers::warn(problem);
    }
    Ok(places)
}

pub(super) fn refused(error: Error) -> Failure {
    Failure::refused_with(error.message(), error.advice())
}
