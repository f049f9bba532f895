//! `anneal cluster settings`: shows and changes the cluster-wide settings.

use anneal_client::{Client, v1};
use clap::Args;
use serde_json::json;

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::exit::Outcome;
use crate::flags::change::Drift;
use crate::output::Out;

/// Arguments of `anneal cluster settings`.
#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// Drift policy of the stacks that the Heat API creates from now on
    #[arg(long, value_name = "POLICY")]
    pub(super) heat_drift: Option<Drift>,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

impl Settings {
    pub(super) async fn run(self, ctx: &CliContext, client: &Client) -> Outcome {
        let mut wanted = v1::ClusterConfiguration::default();
        wanted.set_heat_drift(match self.heat_drift {
            None => v1::DriftPolicy::Unspecified,
            Some(Drift::Repair) => v1::DriftPolicy::Repair,
            Some(Drift::Heal) => v1::DriftPolicy::Heal,
            Some(Drift::Report) => v1::DriftPolicy::Report,
        });
        let settings = client.configure_cluster(wanted).await.map_err(failure)?;
        let heat_drift = match settings.heat_drift() {
            v1::DriftPolicy::Report => "report",
            v1::DriftPolicy::Repair => "repair",
            v1::DriftPolicy::Heal | v1::DriftPolicy::Unspecified => "heal",
        };
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Table => out.line(&format!("heat-drift: {heat_drift}"))?,
            OutputFormat::Json => out.json(&json!({ "heat_drift": heat_drift }))?,
        }
        out.finish()
    }
}
