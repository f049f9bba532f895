//! `anneal stack …`: the verbs on whole stacks.

pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod list;
pub(crate) mod preview;
pub(crate) mod show;
pub(crate) mod snapshot;
pub(crate) mod submit;
mod tfstate;
mod to_tfstate;
pub(crate) mod verb;

use std::time::Duration;

use anneal_client::Read;
use clap::{Args, Subcommand};

use crate::call::Call;
use crate::cli::CallLimit;
use crate::exit::Outcome;
use crate::limits::TemplateLimits;

/// What to do with a stack.
#[derive(Debug, Subcommand)]
pub(crate) enum Stack {
    /// Create a stack; refused if it exists
    Create(submit::Create),
    /// Replace a stack's template; refused if there is no such stack
    Update(submit::Update),
    /// Set or remove single resources, without the rest of the template
    Patch(submit::Patch),
    /// Show what an update would do, and change nothing
    Preview(preview::Preview),
    /// Take over objects that exist already: one, or all that a state file of Terraform has
    Import(import::Import),
    /// Create a stack around the objects of an exported one
    Adopt(submit::Adopt),
    /// Write a stack down as Heat exports it, with the ids of its objects
    Export(show::Export),
    /// Delete a stack and what it made
    Delete(verb::Delete),
    /// Forget a stack, and leave what it made where it is
    #[command(
        after_help = "What the stack has made stays where it is, and nobody looks after it any more. To have it managed again, here or \
elsewhere, write it down before: `anneal stack export`, then `anneal stack adopt`."
    )]
    Abandon(verb::Delete),
    /// Read every resource now, and show what is not as desired
    Check(verb::Check),
    /// List the stacks of the namespace
    List(list::List),
    /// Show a stack, or its template
    Show(show::Show),
    /// List the resources of a stack
    Resources(list::Resources),
    /// Show the outputs of a stack, or one of them
    Outputs(show::Outputs),
    /// List what happened to a stack
    Events(events::Events),
    /// List the revisions of a stack: when, by whom, and which one is current
    History(history::History),
    /// Show what happens to a stack, as it happens
    Watch(events::Watch),
    /// Show the graph of a stack, in DOT (or JSON)
    Graph(show::Graph),
    /// Say why a stack is not further than it is
    Explain(show::Explain),
    /// Start nothing new; what runs finishes
    Pause(verb::Plain),
    /// Go on after a pause, or wake the servers of a suspended stack
    Resume(verb::Plain),
    /// Suspend the servers of a stack; everything else stays as it is
    Suspend(verb::Plain),
    /// Interrupt what the stack is doing: pause it, or go back
    Cancel(verb::Cancel),
    /// Go back to the last settled revision, or to a given one
    Rollback(verb::Rollback),
    /// Keep what a stack declares now, and go back to it later
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
}

/// The stack meant.
#[derive(Debug, Clone, Args)]
pub(crate) struct Named {
    /// Name of the stack
    #[arg(value_name = "STACK")]
    pub(crate) stack: String,
}

/// How to read.
#[derive(Debug, Clone, Args)]
pub(crate) struct Reading {
    #[command(flatten)]
    pub(crate) limit: CallLimit,

    /// Read the asked member's copy as it is; it may be behind
    #[arg(long)]
    pub(crate) local: bool,

    /// Show hidden parameters, random strings and what is computed from them
    #[arg(long)]
    pub(crate) show_secrets: bool,
}

impl Reading {
    /// The same in the client's words.
    pub(crate) fn read(&self) -> Read {
        Read {
            local: self.local,
            show_secrets: self.show_secrets,
        }
    }
}

impl Stack {
    /// The limit of one call, if given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Create(_) | Self::Update(_) | Self::Adopt(_) => None,
            Self::Export(export) => export.reading.limit.timeout,
            Self::Abandon(abandon) => abandon.limit.timeout,
            Self::Suspend(suspend) => suspend.limit.timeout,
            Self::Snapshot(snapshot) => snapshot.call_timeout(),
            Self::Patch(patch) => patch.limit.timeout,
            Self::Preview(preview) => preview.limit.timeout,
            Self::Import(import) => import.limit.timeout,
            Self::Delete(delete) => delete.limit.timeout,
            Self::Check(check) => check.limit.timeout,
            Self::List(list) => list.reading.limit.timeout,
            Self::Show(show) => show.reading.limit.timeout,
            Self::Resources(resources) => resources.reading.limit.timeout,
            Self::Outputs(outputs) => outputs.reading.limit.timeout,
            Self::Events(events) => events.reading.limit.timeout,
            Self::History(history) => history.reading.limit.timeout,
            Self::Watch(watch) => watch.limit.timeout,
            Self::Graph(graph) => graph.reading.limit.timeout,
            Self::Explain(explain) => explain.reading.limit.timeout,
            Self::Pause(pause) => pause.limit.timeout,
            Self::Resume(resume) => resume.limit.timeout,
            Self::Cancel(cancel) => cancel.limit.timeout,
            Self::Rollback(rollback) => rollback.limit.timeout,
        }
    }

    /// The bounds of the template that it submits, if it does.
    pub(crate) fn template_limits(&self) -> Option<TemplateLimits> {
        match self {
            Self::Create(create) => Some(create.document.inputs.limits),
            Self::Update(update) => Some(update.inputs.limits),
            Self::Adopt(adopt) => Some(adopt.inputs.limits),
            Self::Patch(patch) => Some(patch.inputs.limits),
            Self::Preview(preview) => Some(preview.document.inputs.limits),
            Self::Import(import) => Some(import.moving.inputs.limits),
            _ => None,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Create(create) => create.run(call).await,
            Self::Update(update) => update.run(call).await,
            Self::Patch(patch) => patch.run(call).await,
            Self::Preview(preview) => preview.run(call).await,
            Self::Import(import) => import.run(call).await,
            Self::Adopt(adopt) => adopt.run(call).await,
            Self::Export(export) => export.run(call).await,
            Self::Delete(delete) => delete.run(call).await,
            Self::Abandon(abandon) => abandon.abandon(call).await,
            Self::Suspend(suspend) => suspend.suspend(call).await,
            Self::Snapshot(snapshot) => snapshot.run(call).await,
            Self::Check(check) => check.run(call).await,
            Self::List(list) => list.run(call).await,
            Self::Show(show) => show.run(call).await,
            Self::Resources(resources) => resources.run(call).await,
            Self::Outputs(outputs) => outputs.run(call).await,
            Self::Events(events) => events.run(call).await,
            Self::History(history) => history.run(call).await,
            Self::Watch(watch) => watch.run(call).await,
            Self::Graph(graph) => graph.run(call).await,
            Self::Explain(explain) => explain.run(call).await,
            Self::Pause(pause) => pause.pause(call).await,
            Self::Resume(resume) => resume.resume(call).await,
            Self::Cancel(cancel) => cancel.run(call).await,
            Self::Rollback(rollback) => rollback.run(call).await,
        }
    }
}
