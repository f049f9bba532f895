//! `anneal engine`: lists the engines that execute actions, and forgets lost hosts.

use std::time::Duration;

use anneal_client::{RequestId, v1};
use clap::{Args, Subcommand};
use serde::Serialize;

use crate::cli::{OutputFormat, RequestTimeout, WaitArgs};
use crate::client_error::failure;
use crate::confirm::{self, Confirmation};
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::listing::Listing;
use crate::output::{Out, json, note, table, text};

/// Subcommands of `anneal engine`.
#[derive(Debug, Subcommand)]
pub(crate) enum Engine {
    /// List the engines with their lease, running actions, host and labels
    List(List),
    /// Declare a host permanently lost, so that its resources are recreated elsewhere
    Forget(Forget),
}

/// Arguments of `anneal engine list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Read from the contacted member's local replica, which may be stale
    #[arg(long)]
    local: bool,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal engine forget`.
#[derive(Debug, Args)]
#[command(
    after_help = "Use with care: if the host comes back later, Anneal no longer manages the instances on \
     it. The request is rejected while an engine on the host is still alive."
)]
pub(crate) struct Forget {
    /// Host ID, as shown by `anneal engine list`
    host: String,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    limit: RequestTimeout,
}

#[derive(Serialize)]
struct ForgetHostJson {
    host_id: String,
    changed: bool,
}

impl Engine {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::List(list) => list.limit.timeout,
            Self::Forget(forget) => forget.limit.timeout,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::List(list) => list.run(ctx).await,
            Self::Forget(forget) => forget.run(ctx).await,
        }
    }
}

impl List {
    async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let engines = client.engines(self.local).await.map_err(failure)?;
            let mut listing = Listing::open(ctx.format(), table::ENGINE_COLUMNS);
            listing.page(engines, table::engine_row, json::Engine::from)?;
            listing.close("no engines")
        })
        .await
    }
}

impl Forget {
    async fn run(self, ctx: &CliContext) -> Outcome {
        // Ignore `--wait`, because this command has no work to wait for. The host is marked as lost
        // once the request commits. Each affected stack then recreates its resources on its own.
        let _ = self.wait;
        let session = ctx.open(Purpose::CommitOnly).await?;
        let outcome = self.forget(ctx, &session).await;
        session.close().await;
        outcome
    }

    async fn forget(&self, ctx: &CliContext, session: &Session) -> Outcome {
        let preview = session.client.preview_forget_host(&self.host).await;
        note(&describe(&self.host, &preview.map_err(failure)?));
        // A script cannot answer, and has named the host explicitly.
        if confirm::is_attended() {
            let question = format!("Is host {} permanently lost?", self.host);
            self.confirmation.require(session, &question).await?;
        }
        let reply = session
            .client
            .forget_host(&RequestId::fresh(), &self.host)
            .await;
        let changed = reply.map_err(failure)?.changed;
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Table if changed => out.line(&format!("{}: forgotten", self.host))?,
            OutputFormat::Table => out.line(&format!("{}: nothing to forget", self.host))?,
            OutputFormat::Json => out.json(&ForgetHostJson {
                host_id: self.host.clone(),
                changed,
            })?,
        }
        out.finish()
    }
}

fn describe(host: &str, preview: &v1::ForgetHostPreview) -> String {
    let mut lines = vec![format!(
        "Host {host} has {}.",
        text::pluralize(preview.total, "object")
    )];
    lines.extend(preview.objects.iter().map(|object| {
        let action = if object.is_recreated {
            "recreate"
        } else {
            "forget  "
        };
        let (stack, resource) = (&object.stack, &object.resource);
        text::one_line(&format!(
            "{action} {}/{stack} {resource} ({})",
            object.namespace, object.r#type
        ))
    }));
    let omitted = preview.total.saturating_sub(preview.objects.len() as u64);
    lines.extend((omitted > 0).then(|| format!("and {omitted} more")));
    lines.join("\n  ")
}
