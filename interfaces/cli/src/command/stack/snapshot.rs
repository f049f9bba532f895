//! `anneal stack snapshot`: saves a stack's template and inputs so that they can be restored later.

use std::time::Duration;

use anneal_client::{Client, Read, RequestId, Submission, SubmitOptions, v1};
use anneal_operations::apply::delete::warn_of_kept_data;
use anneal_operations::apply::driver::Driver;
use anneal_operations::plan::request::PlanRequest;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::preview::confirm_destruction;
use super::verb::{StackOperation, converged};
use super::{ReadArgs, StackArgs};
use crate::cli::{OutputFormat, RequestTimeout, WaitArgs};
use crate::client_error::failure;
use crate::confirm::{self, Confirmation};
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{Out, json, text};

/// Subcommands of `anneal stack snapshot`.
#[derive(Debug, Subcommand)]
pub(crate) enum Snapshot {
    /// Save the stack's current template, parameters, environment and files
    Take(Take),
    /// List a stack's snapshots
    List(List),
    /// Return to the revision that a snapshot keeps
    Restore(Restore),
    /// Delete a snapshot
    Delete(Delete),
}

/// Arguments of `anneal stack snapshot take`.
#[derive(Debug, Args)]
#[command(
    after_help = "Snapshots do not include the data on servers or volumes. The stack retains every \
     revision since its oldest snapshot."
)]
pub(crate) struct Take {
    #[command(flatten)]
    target: StackArgs,

    /// Name of the snapshot
    #[arg(long, value_name = "NAME", default_value = "")]
    name: String,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal stack snapshot list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    target: StackArgs,

    #[command(flatten)]
    read: ReadArgs,
}

/// Arguments of `anneal stack snapshot restore`.
#[derive(Debug, Args)]
#[command(
    after_help = "On a terminal, the command shows the plan and asks for confirmation. Without a \
     terminal, a restore that destroys a stateful object needs --yes."
)]
pub(crate) struct Restore {
    #[command(flatten)]
    target: StackArgs,

    /// Snapshot ID, as shown by `anneal stack snapshot list`
    id: String,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal stack snapshot delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    target: StackArgs,

    /// Snapshot ID, as shown by `anneal stack snapshot list`
    id: String,

    #[command(flatten)]
    limit: RequestTimeout,
}

impl Snapshot {
    pub(super) fn target(&mut self) -> &mut StackArgs {
        match self {
            Self::Take(Take { target, .. })
            | Self::List(List { target, .. })
            | Self::Restore(Restore { target, .. })
            | Self::Delete(Delete { target, .. }) => target,
        }
    }

    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Take(take) => take.limit.timeout,
            Self::List(list) => list.read.limit.timeout,
            Self::Restore(restore) => restore.limit.timeout,
            Self::Delete(delete) => delete.limit.timeout,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Take(take) => take.run(ctx).await,
            Self::List(list) => list.run(ctx).await,
            Self::Restore(restore) => restore.run(ctx).await,
            Self::Delete(delete) => delete.run(ctx).await,
        }
    }
}

/// JSON output of `snapshot take`: the stack, and the id of the new snapshot.
#[derive(Debug, Serialize)]
struct TakenSnapshot {
    #[serde(flatten)]
    stack: json::Stack,
    snapshot_id: String,
}

impl Take {
    async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::CommitOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            // The request id becomes the snapshot's id.
            let id = RequestId::fresh();
            let reply = client.take_snapshot(&id, &stack, &self.name).await;
            let revision = reply.map_err(failure)?.revision;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => {
                    out.line(&format!(
                        "{stack}: snapshot {id} created, revision {revision}"
                    ))?;
                }
                OutputFormat::Json => {
                    let current = client.show_stack(&stack, Read::default()).await;
                    out.json(&TakenSnapshot {
                        stack: json::Stack::new(current.map_err(failure)?, false),
                        snapshot_id: id.to_string(),
                    })?;
                }
            }
            out.finish()
        })
        .await
    }
}

impl Delete {
    async fn run(self, ctx: &CliContext) -> Outcome {
        StackOperation {
            stack: &self.target.stack,
            // Deleting a snapshot changes no resources, so the command has nothing to wait for.
            wait: &WaitArgs::default(),
            verb: "snapshot deleted",
            goal: converged,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            let deletion = client.delete_snapshot(request, stack, &self.id);
            warn_of_kept_data(&ctx.operations(), client, stack, Some(&self.id), deletion).await
        })
        .await
    }
}

impl Restore {
    async fn run(self, ctx: &CliContext) -> Outcome {
        if !confirm::is_attended() {
            return self.run_without_plan(ctx).await;
        }
        let session = ctx.open(Purpose::ChangeThenExecute).await?;
        let outcome = self.run_with_plan(ctx, &session).await;
        session.close().await;
        outcome
    }

    /// Returns the request for the rollback to the snapshot's revision.
    async fn request(&self, ctx: &CliContext, client: &Client) -> Outcome<PlanRequest> {
        let (stack, id) = (ctx.stack(&self.target.stack), &self.id);
        let snapshots = client.snapshots(&stack, Read::default()).await;
        let mut snapshots = snapshots.map_err(failure)?.into_iter();
        let Some(snapshot) = snapshots.find(|known| known.id.eq_ignore_ascii_case(id)) else {
            return Err(Failure::with_hint(
                format!("stack {stack} has no snapshot {id}"),
                format!(
                    "to list the IDs, run: anneal stack snapshot list {}",
                    stack.name
                ),
            ));
        };
        let revision = snapshot.revision;
        let mut request = PlanRequest::new(Submission::rollback(stack), SubmitOptions::default());
        request.options.to_revision = Some(revision);
        request.options.restores = true;
        Ok(request)
    }

    async fn run_with_plan(&self, ctx: &CliContext, session: &Session) -> Outcome {
        let mut request = self.request(ctx, &session.client).await?;
        let revision = request.options.to_revision.unwrap_or_default();
        let question = format!("Restore stack {} to revision {revision}?", request.stack());
        request.choose_refresh(session, None).await;
        let driver = Driver {
            ctx: &ctx.operations(),
            session,
            execution: self.confirmation.execution(self.wait.mode()),
        };
        request.confirm_and_apply(driver, question).await
    }

    async fn run_without_plan(&self, ctx: &CliContext) -> Outcome {
        if !self.confirmation.yes {
            let session = ctx.open(Purpose::RequestOnly).await?;
            let request = self.request(ctx, &session.client).await;
            session.close().await;
            confirm_destruction(ctx, request?, "to proceed, pass --yes").await?;
        }
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: "restoring snapshot",
            goal: converged,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            client.restore_snapshot(request, stack, &self.id).await
        })
        .await
    }
}

const COLUMNS: &[&str] = &["id", "name", "revision", "time"];

fn row(snapshot: &v1::Snapshot) -> Vec<String> {
    vec![
        snapshot.id.clone(),
        snapshot.name.clone(),
        snapshot.revision.to_string(),
        text::time(snapshot.created_ms),
    ]
}

/// JSON representation of a snapshot.
#[derive(Debug, Serialize)]
struct SnapshotJson {
    id: String,
    name: String,
    revision: u64,
    time: String,
}

impl From<v1::Snapshot> for SnapshotJson {
    fn from(snapshot: v1::Snapshot) -> Self {
        Self {
            time: text::time(snapshot.created_ms),
            id: snapshot.id,
            name: snapshot.name,
            revision: snapshot.revision,
        }
    }
}

impl List {
    async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let stack = ctx.stack(&self.target.stack);
            let snapshots = client.snapshots(&stack, self.read.options()).await;
            let mut listing = Listing::open(ctx.format(), COLUMNS);
            listing.page(snapshots.map_err(failure)?, row, SnapshotJson::from)?;
            listing.close("no snapshots")
        })
        .await
    }
}
