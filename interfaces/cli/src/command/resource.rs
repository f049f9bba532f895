//! `anneal resource`: operations on individual resources of a stack.

mod find;
mod logs;
mod signal;

use std::time::Duration;

use anneal_client::{Client, Error, Read, RequestId, ResourceName, v1};
use anneal_operations::apply::holds;
use anneal_operations::follow::{CommittedChange, deletion_state, finish_resource_change};
use anneal_operations::resolve::answers::{Answer, Verdict};
use anneal_operations::select::target::resolve_name;
use clap::{Args, Subcommand};

use super::id_check::IdCheckArgs;
use super::stack::{ReadArgs, show};
use crate::address;
use crate::cli::{OutputFormat, RequestTimeout, WaitArgs};
use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::notes::{inspect_stack, note_held_actions};
use crate::output::progress::with_wait_notice;
use crate::output::unresolved::Unresolved;
use crate::output::{Out, json, table};

/// Subcommands of `anneal resource`.
#[derive(Debug, Subcommand)]
pub(crate) enum Resource {
    /// Show a resource's phase, attributes and dependencies
    Show(Show),
    /// Find resources in all stacks by physical ID, ARN or type
    Find(find::Find),
    /// Explain what is blocking a resource
    Explain(Explain),
    /// Show the output of a resource's commands or process
    Logs(logs::Logs),
    /// Retry one failed resource now, without submitting a change
    Retry(Retry),
    /// Restart a resource's process without changing its definition
    Restart(Restart),
    /// Report whether an interrupted action left an object, when Anneal cannot tell
    Resolve(Resolve),
    /// Send a signal to a resource, such as a wait condition
    Signal(signal::Signal),
    /// Show the signals that a resource has received
    Metadata(signal::Metadata),
    /// Continue a resource that is paused at a hook
    ClearHook(signal::ClearHook),
    /// Report an object's health, as a monitor does. Drift repair replaces an unhealthy object
    Mark(Mark),
}

/// Positional arguments that select a resource.
#[derive(Debug, Clone, Args)]
pub(crate) struct ResourceArgs {
    /// Name of the stack, its template file or its directory
    stack: String,

    /// Name or Terraform address of the resource
    resource: String,
}

impl ResourceArgs {
    async fn name(&self, ctx: &CliContext, client: &Client) -> ResourceName {
        address::select(client, ctx.stack(&self.stack), &self.resource).await
    }
}

/// Arguments of `anneal resource show`.
#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    target: ResourceArgs,

    #[command(flatten)]
    read: ReadArgs,
}

/// Arguments of `anneal resource explain`.
#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    target: ResourceArgs,

    #[command(flatten)]
    read: ReadArgs,
}

/// Arguments of `anneal resource retry`.
#[derive(Debug, Args)]
pub(crate) struct Retry {
    #[command(flatten)]
    target: ResourceArgs,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal resource restart`.
#[derive(Debug, Args)]
#[command(
    after_help = "Returns once the process is healthy again. Dependent resources are not affected. Only \
     Anneal::Process resources can be restarted; to retry another resource after a failure, \
     use `anneal resource retry`."
)]
pub(crate) struct Restart {
    #[command(flatten)]
    target: ResourceArgs,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal resource resolve`.
#[derive(Debug, Args)]
#[command(
    after_help = "A resource is on hold when its engine was lost during an action and its provider cannot \
     determine the result. Check whether the object exists, then pass --present or --absent. \
     After an interrupted create, prefer `anneal stack resolve`, which can also have the object \
     replaced."
)]
pub(crate) struct Resolve {
    #[command(flatten)]
    target: ResourceArgs,

    #[command(flatten)]
    resolution: Resolution,

    /// Instance to resolve instead of the current instance, as listed by `anneal resource show`
    #[arg(long, value_name = "ID")]
    instance: Option<u64>,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    limit: RequestTimeout,

    #[command(flatten)]
    ids: IdCheckArgs,
}

/// Arguments of `anneal resource mark`.
#[derive(Debug, Args)]
#[command(
    after_help = "If the stack's drift policy is report, the object is replaced by the stack's next \
     change. Otherwise it is replaced immediately. The old object is deleted first, unless the \
     template sets `replacement_policy: create_first`."
)]
pub(crate) struct Mark {
    #[command(flatten)]
    target: ResourceArgs,

    /// Mark the resource as healthy again, clearing a taint or cancelling a pending replacement
    #[arg(long)]
    healthy: bool,

    /// Reason to record in the stack's events
    #[arg(long, value_name = "TEXT", default_value = "")]
    reason: String,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// The actual state of the object, as determined by the operator.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Resolution {
    /// The object does not exist. Also use this to abandon an object that cannot be deleted
    #[arg(long)]
    absent: bool,

    /// The object exists, with this physical ID or the ID already on record
    #[arg(
        long,
        value_name = "PHYSICAL_ID",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = ""
    )]
    present: Option<String>,
}

impl Resource {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Show(show) => show.read.limit.timeout,
            Self::Find(find) => find.limit.timeout,
            Self::Explain(explain) => explain.read.limit.timeout,
            Self::Logs(logs) => logs.read.limit.timeout,
            Self::Retry(retry) => retry.limit.timeout,
            Self::Restart(restart) => restart.limit.timeout,
            Self::Resolve(resolve) => resolve.limit.timeout,
            Self::Signal(signal) => signal.limit.timeout,
            Self::Metadata(metadata) => metadata.read.limit.timeout,
            Self::ClearHook(clear) => clear.limit.timeout,
            Self::Mark(mark) => mark.limit.timeout,
        }
    }

    pub(crate) async fn run(mut self, ctx: &CliContext) -> Outcome {
        if let Self::Show(Show { target, .. })
        | Self::Explain(Explain { target, .. })
        | Self::Logs(logs::Logs { target, .. })
        | Self::Retry(Retry { target, .. })
        | Self::Restart(Restart { target, .. })
        | Self::Resolve(Resolve { target, .. })
        | Self::Signal(signal::Signal { target, .. })
        | Self::Metadata(signal::Metadata { target, .. })
        | Self::ClearHook(signal::ClearHook { target, .. })
        | Self::Mark(Mark { target, .. }) = &mut self
        {
            resolve_name(&ctx.operations(), &mut target.stack).await?;
        }
        match self {
            Self::Show(show) => show.run(ctx).await,
            Self::Find(find) => find.run(ctx).await,
            Self::Explain(explain) => explain.run(ctx).await,
            Self::Logs(logs) => logs.run(ctx).await,
            Self::Retry(retry) => retry.run(ctx).await,
            Self::Restart(restart) => restart.run(ctx).await,
            Self::Resolve(resolve) => resolve.run(ctx).await,
            Self::Signal(signal) => signal.run(ctx).await,
            Self::Metadata(metadata) => metadata.run(ctx).await,
            Self::ClearHook(clear) => clear.run(ctx).await,
            Self::Mark(mark) => mark.run(ctx).await,
        }
    }
}

impl Show {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let stack = ctx.stack(&self.target.stack);
        inspect_stack(ctx, &stack, async |client| {
            let resource = client
                .show_resource(&self.target.name(ctx, client).await, self.read.options())
                .await
                .map_err(failure)?;
            let secrets = self.read.show_secrets;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => {
                    out.text(&table::resource(&resource, secrets))?;
                    if !resource.held_action.is_empty() {
                        out.flush()?;
                        note_held_actions(&stack);
                    }
                }
                OutputFormat::Json => out.json(&json::ResourceDetail::new(resource, secrets))?,
            }
            out.finish()
        })
        .await
    }
}

impl Explain {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let stack = ctx.stack(&self.target.stack);
        inspect_stack(ctx, &stack, async |client| {
            let resource = self.target.name(ctx, client).await;
            show::explain(ctx, client, &stack, Some(&resource.name), &self.read).await
        })
        .await
    }
}

/// Sends a request that changes a resource, and waits for the stack if `--wait` is given.
async fn change_resource(
    ctx: &CliContext,
    target: &ResourceArgs,
    wait: &WaitArgs,
    verb: &str,
    ask: impl AsyncFnOnce(&Client, &RequestId, &ResourceName) -> Result<v1::ChangeReply, Error>,
) -> Outcome {
    let session = ctx.open_to_change(wait).await?;
    let resource = target.name(ctx, &session.client).await;
    let outcome = async {
        let wait_mode = wait.mode();
        let going = deletion_state(&session.client, &resource.stack, wait_mode).await?;
        let reply = ask(&session.client, &RequestId::fresh(), &resource).await;
        let change = CommittedChange::from_reply(&resource.stack, reply.map_err(failure)?, verb);
        finish_resource_change(&ctx.operations(), &session, change, going, wait_mode).await
    }
    .await;
    session.close().await;
    outcome
}

impl Retry {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let (target, wait) = (&self.target, &self.wait);
        change_resource(
            ctx,
            target,
            wait,
            "retry requested",
            async |client, request, resource| client.retry_resource(request, resource).await,
        )
        .await
    }
}

impl Restart {
    async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::CommitOnly, async |client| {
            let resource = self.target.name(ctx, client).await;
            let restarted = client.restart_resource(&resource);
            let description = format!("restarting {}", self.target.resource);
            let restarted =
                with_wait_notice(&description, ctx.progress_interval(), restarted).await;
            restarted.map_err(failure)?;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => out.line(&format!("restarted {}", self.target.resource))?,
                // JSON output describes the whole stack, to match the output of `anneal resource
                // retry`.
                OutputFormat::Json => {
                    let stack = client.show_stack(&resource.stack, Read::default()).await;
                    out.stack(stack.map_err(failure)?, false)?;
                }
            }
            out.finish()
        })
        .await
    }
}

impl Mark {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let (target, wait) = (&self.target, &self.wait);
        let health = if self.healthy { "healthy" } else { "unhealthy" };
        change_resource(
            ctx,
            target,
            wait,
            &format!("marked {} {health}", target.resource),
            async |client, request, resource| {
                let marked = client.mark_resource(request, resource, !self.healthy, &self.reason);
                marked.await
            },
        )
        .await
    }
}

impl Resolve {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let session = ctx.open_to_change(&self.wait).await?;
        let outcome = self.resolve(ctx, &session).await;
        session.close().await;
        outcome
    }

    async fn resolve(&self, ctx: &CliContext, session: &Session) -> Outcome {
        let client = &session.client;
        let resource = self.target.name(ctx, client).await;
        let stack = &resource.stack;
        let mut subject = Unresolved {
            resource: resource.name.clone(),
            instance: self.instance.unwrap_or(0),
            ..Unresolved::default()
        };
        let verdict = (self.resolution.present.clone()).map_or(Verdict::Absent, Verdict::Present);
        if matches!(&verdict, Verdict::Present(id) if !id.is_empty()) {
            let shown = client.show_resource(&resource, Read::default()).await;
            subject.kind = shown.map_err(failure)?.r#type;
        }
        let mut answers = [Answer::new(subject, verdict)];
        self.ids.check(ctx, session, stack, &mut answers).await?;
        let wait_mode = self.wait.mode();
        let deletion = deletion_state(client, stack, wait_mode).await?;
        let reply = holds::record(&ctx.operations(), session, stack, &answers).await?;
        let change = CommittedChange::from_reply(stack, reply, "resolved");
        finish_resource_change(&ctx.operations(), session, change, deletion, wait_mode).await
    }
}
