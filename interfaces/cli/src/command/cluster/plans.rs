//! `anneal cluster plans`: lists and cancels the plans that members are computing.

use anneal_client::Client;
use clap::Args;
use serde_json::json;

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::command::namespaces::NamespaceGiven;
use crate::context::CliContext;
use crate::exit::Outcome;
use crate::output::listing::Listing;
use crate::output::{self, Out, monitoring, text};

/// Arguments of `anneal cluster plans`.
#[derive(Debug, Args)]
#[command(
    after_help = "Covers every namespace in which you are an operator, or the one that --namespace \
        names. An apply is listed while its plan is checked. To stop an apply that has been \
        committed, use `anneal stack cancel`."
)]
pub(crate) struct Plans {
    /// Stop the plan with this ID, and its providers and programs
    #[arg(long, value_name = "ID")]
    cancel: Option<String>,

    #[command(flatten)]
    namespace_given: NamespaceGiven,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

impl Plans {
    pub(super) async fn run(self, ctx: &CliContext, client: &Client) -> Outcome {
        let namespace = self.namespace_given.0.then(|| ctx.namespace());
        match &self.cancel {
            Some(id) => cancel(ctx, client, namespace, id).await,
            None => list(ctx, client, namespace).await,
        }
    }
}

async fn cancel(ctx: &CliContext, client: &Client, namespace: Option<&str>, id: &str) -> Outcome {
    client.cancel_plan(namespace, id).await.map_err(failure)?;
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Table => out.line(&format!("plan {} is stopping", text::one_line(id)))?,
        OutputFormat::Json => out.json(&json!({ "id": id, "changed": true }))?,
    }
    out.finish()
}

async fn list(ctx: &CliContext, client: &Client, namespace: Option<&str>) -> Outcome {
    let reply = client.active_plans(namespace).await.map_err(failure)?;
    if matches!(ctx.format(), OutputFormat::Json) {
        let plans = Vec::from_iter(reply.plans.into_iter().map(monitoring::ActivePlan::from));
        let mut out = Out::new();
        out.json(&json!({ "plans": plans, "unreachable": reply.unreachable }))?;
        return out.finish();
    }
    let mut listing = Listing::open(ctx.format(), monitoring::PLAN_COLUMNS);
    listing.page(
        reply.plans,
        monitoring::plan_row,
        monitoring::ActivePlan::from,
    )?;
    listing.close("no plans")?;
    for member in reply.unreachable {
        output::note(&format!(
            "member {member} is unreachable, so its plans may be missing"
        ));
    }
    Ok(())
}
