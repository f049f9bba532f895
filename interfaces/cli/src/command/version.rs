//! `anneal version`.

use clap::Args;
use serde::Serialize;

use crate::cli::OutputFormat;
use crate::context::CliContext;
use crate::exit::Outcome;
use crate::output::Out;

/// Arguments of `anneal version`.
#[derive(Debug, Args)]
pub(crate) struct Version {}

#[derive(Serialize)]
struct VersionJson {
    version: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    client_only: bool,
}

impl Version {
    /// Prints the version of this binary.
    pub(crate) fn run(self, ctx: &CliContext) -> Outcome {
        let version = env!("CARGO_PKG_VERSION");
        let client_only = !cfg!(feature = "server");
        let suffix = if client_only { " (client)" } else { "" };
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Table => out.line(&format!("anneal {version}{suffix}"))?,
            OutputFormat::Json => out.json(&VersionJson {
                version,
                client_only,
            })?,
        }
        out.finish()
    }
}
