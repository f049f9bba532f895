//! `anneal stack`: operations on whole stacks.

mod approve;
pub(crate) mod events;
mod exports;
pub(crate) mod history;
pub(crate) mod list;
pub(crate) mod preview;
mod resolve;
mod rollback;
pub(crate) mod show;
pub(crate) mod snapshot;
pub(crate) mod submit;
pub(super) mod to_tfstate;
pub(crate) mod verb;

use std::time::Duration;

use anneal_client::Read;
use anneal_operations::select::target;
use clap::{Args, Subcommand};

use crate::cli::RequestTimeout;
use crate::context::CliContext;
use crate::exit::Outcome;
use crate::limits::TemplateLimits;
use crate::locate;

/// Subcommands of `anneal stack`.
#[derive(Debug, Subcommand)]
pub(crate) enum Stack {
    /// Edit a few resources of a stack that is too large to resubmit with `anneal apply`
    Patch(submit::Patch),
    /// Move a whole stack here from Heat or another cluster, using its export
    Adopt(submit::Adopt),
    /// Export a stack and its object IDs in Heat's format
    Export(show::Export),
    /// Delete a stack and its resources without showing a plan
    Delete(verb::Delete),
    /// Remove a stack from Anneal without deleting its resources
    #[command(
        after_help = "The stack's objects are left in place and are no longer managed. To manage them \
         again later, in this or another cluster, run `anneal stack export --show-secrets` \
         before abandoning the stack, and pass the result to `anneal stack adopt`. On a terminal, \
         the command asks for confirmation. Elsewhere, it needs --yes if the stack has generated \
         secrets that were not exported on this host. A stack that has yet to publish its state \
         needs an export or a confirmation, even with --yes."
    )]
    Abandon(verb::Abandon),
    /// Check for drift now, and repair it if the stack's drift policy allows
    Check(verb::Check),
    /// Show the actions that are held for approval, and approve them
    Approve(approve::Approve),
    /// Show the creates whose outcome is unknown, and report which objects exist
    Resolve(resolve::Resolve),
    /// List the stacks in the namespace
    List(list::List),
    /// Show a stack's status or template
    Show(show::Show),
    /// List a stack's resources
    Resources(list::Resources),
    /// List a stack's events
    Events(events::Events),
    /// List a stack's revisions with their time and author
    History(history::History),
    /// Stream a stack's events as they occur
    Watch(events::Watch),
    /// Print a stack's dependency graph as DOT or JSON
    Graph(show::Graph),
    /// Explain what is blocking a stack from converging
    Explain(show::Explain),
    /// Pause a stack until it is resumed or updated; running actions still finish
    Pause(verb::StackActionArgs),
    /// Continue a paused, suspended or interrupted stack, without submitting a change
    Resume(verb::StackActionArgs),
    /// Suspend a stack's servers, leaving other resources unchanged
    Suspend(verb::StackActionArgs),
    /// Stop the change in progress, and pause the stack
    Cancel(verb::Cancel),
    /// Send a named signal to a flow
    Signal(verb::Signal),
    /// Undo an unfinished change, or return to a recent revision
    Rollback(rollback::Rollback),
    /// Keep a revision for longer than the history does, and return to it later
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
}

/// Positional argument that selects a stack.
#[derive(Debug, Clone, Args)]
pub(crate) struct StackArgs {
    /// Name of the stack, its template file or its directory
    #[arg(value_name = "STACK")]
    pub(crate) stack: String,
}

impl StackArgs {
    /// Replaces a path with the name of its stack.
    pub(crate) async fn resolve(&mut self, ctx: &CliContext) -> Outcome {
        target::resolve_name(&ctx.operations(), &mut self.stack).await
    }
}

/// Options shared by read-only commands.
#[derive(Debug, Clone, Args)]
pub(crate) struct ReadArgs {
    #[command(flatten)]
    pub(crate) limit: RequestTimeout,

    /// Read from the contacted member's local replica, which may be stale
    #[arg(long)]
    pub(crate) local: bool,

    /// Show hidden parameters, random strings and values derived from them
    #[arg(long)]
    pub(crate) show_secrets: bool,
}

impl ReadArgs {
    /// Converts the flags to the client's read options.
    pub(crate) fn options(&self) -> Read {
        Read {
            local: self.local,
            show_secrets: self.show_secrets,
        }
    }
}

impl Stack {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Adopt(_) => None,
            Self::Export(export) => export.read.limit.timeout,
            Self::Abandon(abandon) => abandon.target.limit.timeout,
            Self::Suspend(suspend) => suspend.limit.timeout,
            Self::Snapshot(snapshot) => snapshot.call_timeout(),
            Self::Patch(patch) => patch.limit.timeout,
            Self::Delete(delete) => delete.limit.timeout,
            Self::Check(check) => check.limit.timeout,
            Self::Approve(approve) => approve.limit.timeout,
            Self::Resolve(resolve) => resolve.limit.timeout,
            Self::List(list) => list.read.limit.timeout,
            Self::Show(show) => show.read.limit.timeout,
            Self::Resources(resources) => resources.read.limit.timeout,
            Self::Events(events) => events.read.limit.timeout,
            Self::History(history) => history.read.limit.timeout,
            Self::Watch(watch) => watch.limit.timeout,
            Self::Graph(graph) => graph.read.limit.timeout,
            Self::Explain(explain) => explain.read.limit.timeout,
            Self::Pause(pause) => pause.limit.timeout,
            Self::Resume(resume) => resume.limit.timeout,
            Self::Cancel(cancel) => cancel.limit.timeout,
            Self::Signal(signal) => signal.limit.timeout,
            Self::Rollback(rollback) => rollback.limit.timeout,
        }
    }

    /// Returns the template limits, if the command submits a template.
    pub(crate) fn template_limits(&self) -> Option<TemplateLimits> {
        match self {
            Self::Adopt(adopt) => Some(adopt.inputs.limits),
            Self::Patch(patch) => Some(patch.inputs.limits),
            _ => None,
        }
    }

    /// Replaces a path in the command's first argument with the name of its stack.
    async fn resolve(&mut self, ctx: &CliContext) -> Outcome {
        let target = match self {
            Self::List(_) => return locate::find_flow(ctx, None).await,
            // This command takes the name of a stack that does not exist yet.
            Self::Adopt(_) => return Ok(()),
            Self::Delete(command)
            | Self::Abandon(verb::Abandon {
                target: command, ..
            }) => {
                target::require_name(&ctx.operations(), &command.stack)?;
                return locate::find_flow(ctx, Some(&command.stack)).await;
            }
            Self::Export(command) => return command.resolve(ctx).await,
            Self::Snapshot(command) => command.target(),
            Self::Pause(command) | Self::Resume(command) | Self::Suspend(command) => {
                &mut command.target
            }
            Self::Patch(command) => &mut command.target,
            Self::Check(command) => &mut command.target,
            Self::Approve(command) => &mut command.target,
            Self::Resolve(command) => &mut command.target,
            Self::Show(command) => &mut command.target,
            Self::Resources(command) => &mut command.target,
            Self::Events(command) => &mut command.target,
            Self::History(command) => &mut command.target,
            Self::Watch(command) => &mut command.target,
            Self::Graph(command) => &mut command.target,
            Self::Explain(command) => &mut command.target,
            Self::Cancel(command) => &mut command.target,
            Self::Signal(command) => &mut command.target,
            Self::Rollback(command) => &mut command.target,
        };
        target.resolve(ctx).await
    }

    pub(crate) async fn run(mut self, ctx: &CliContext) -> Outcome {
        self.resolve(ctx).await?;
        match self {
            Self::Patch(patch) => patch.run(ctx).await,
            Self::Adopt(adopt) => adopt.run(ctx).await,
            Self::Export(export) => export.run(ctx).await,
            Self::Delete(delete) => delete.run(ctx).await,
            Self::Abandon(abandon) => abandon.run(ctx).await,
            Self::Suspend(suspend) => suspend.suspend(ctx).await,
            Self::Snapshot(snapshot) => snapshot.run(ctx).await,
            Self::Check(check) => check.run(ctx).await,
            Self::Approve(approve) => approve.run(ctx).await,
            Self::Resolve(resolve) => resolve.run(ctx).await,
            Self::List(list) => list.run(ctx).await,
            Self::Show(show) => show.run(ctx).await,
            Self::Resources(resources) => resources.run(ctx).await,
            Self::Events(events) => events.run(ctx).await,
            Self::History(history) => history.run(ctx).await,
            Self::Watch(watch) => watch.run(ctx).await,
            Self::Graph(graph) => graph.run(ctx).await,
            Self::Explain(explain) => explain.run(ctx).await,
            Self::Pause(pause) => pause.pause(ctx).await,
            Self::Resume(resume) => resume.resume(ctx).await,
            Self::Cancel(cancel) => cancel.run(ctx).await,
            Self::Signal(signal) => signal.run(ctx).await,
            Self::Rollback(rollback) => rollback.run(ctx).await,
        }
    }
}
