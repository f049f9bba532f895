//! `anneal resource …`: single resources of a stack.

mod logs;
mod signal;

use std::time::Duration;

use anneal_client::v1::resolve_request::Verdict;
use anneal_client::{Client, Error, Read, RequestId, ResourceName, v1};
use clap::{Args, Subcommand};

use super::stack::{Reading, show};
use crate::call::Call;
use crate::cli::{CallLimit, Form, Wait};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::follow::{Change, follow_along, going};
use crate::output::progress::waiting_for;
use crate::output::{Out, json, table};
use crate::refusal::failure;

/// What to do with a resource.
#[derive(Debug, Subcommand)]
pub(crate) enum Resource {
    /// Show a resource: phase, reason, attributes, what it requires
    Show(Show),
    /// Say why a resource is not further than it is
    Explain(Explain),
    /// Show what the commands or the process of a resource have printed
    Logs(logs::Logs),
    /// Forget the failure of a resource, and try again now
    Retry(Retry),
    /// Stop the process of a resource and start it again, as it is
    Restart(Restart),
    /// Decide what became of a resource whose provider cannot look
    Resolve(Resolve),
    /// Tell a resource that something outside is done: what waits for that goes on
    Signal(signal::Signal),
    /// Show what a resource was signalled
    Metadata(signal::Metadata),
    /// Let a resource go on that waits at a hook
    ClearHook(signal::ClearHook),
    /// Say that the object of a resource is not well, so that it is replaced
    Mark(Mark),
}

/// The resource meant.
#[derive(Debug, Clone, Args)]
pub(crate) struct Named {
    /// Name of the stack
    stack: String,

    /// Name of the resource
    resource: String,
}

impl Named {
    fn name(&self, call: &Call) -> ResourceName {
        ResourceName::new(call.stack(&self.stack), &self.resource)
    }
}

/// Shows a resource.
#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    reading: Reading,
}

/// Explains a resource.
#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    reading: Reading,
}

/// Tries again.
#[derive(Debug, Args)]
pub(crate) struct Retry {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    limit: CallLimit,
}

/// Starts a process again.
#[derive(Debug, Args)]
#[command(
    after_help = "Returns once the process is healthy again. What refers to it goes on as it is. Only Anneal::Process has anything \
that runs; other objects are made again by `anneal resource retry` after a failure."
)]
pub(crate) struct Restart {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    limit: CallLimit,
}

/// Decides.
#[derive(Debug, Args)]
#[command(
    after_help = "A resource is on hold when its engine was lost in mid-action and its provider cannot find out \
what is there. Look yourself, then say what you found."
)]
pub(crate) struct Resolve {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    verdict: Found,

    /// The instance meant, when it is not the current one (`resource show` lists them)
    #[arg(long, value_name = "ID")]
    instance: Option<u64>,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    limit: CallLimit,
}

/// Marks.
#[derive(Debug, Args)]
#[command(
    after_help = "Where the stack heals drift, the object is replaced at once, else with the stack's next change. The old one goes \
first, unless the template says `replacement_policy: create_first`."
)]
pub(crate) struct Mark {
    #[command(flatten)]
    named: Named,

    /// It is well after all, and stays if it has not been replaced yet
    #[arg(long)]
    healthy: bool,

    /// Why, for whoever reads the events
    #[arg(long, value_name = "TEXT", default_value = "")]
    reason: String,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    limit: CallLimit,
}

/// What was found.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Found {
    /// Nothing is there; or what can't be deleted is to stay where it is
    #[arg(long)]
    absent: bool,

    /// It is there, under this physical id (or the one that is known)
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
    /// The limit of one call, if given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Show(show) => show.reading.limit.timeout,
            Self::Explain(explain) => explain.reading.limit.timeout,
            Self::Logs(logs) => logs.reading.limit.timeout,
            Self::Retry(retry) => retry.limit.timeout,
            Self::Restart(restart) => restart.limit.timeout,
            Self::Resolve(resolve) => resolve.limit.timeout,
            Self::Signal(signal) => signal.limit.timeout,
            Self::Metadata(metadata) => metadata.reading.limit.timeout,
            Self::ClearHook(clear) => clear.limit.timeout,
            Self::Mark(mark) => mark.limit.timeout,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Show(show) => show.run(call).await,
            Self::Explain(explain) => explain.run(call).await,
            Self::Logs(logs) => logs.run(call).await,
            Self::Retry(retry) => retry.run(call).await,
            Self::Restart(restart) => restart.run(call).await,
            Self::Resolve(resolve) => resolve.run(call).await,
            Self::Signal(signal) => signal.run(call).await,
            Self::Metadata(metadata) => metadata.run(call).await,
            Self::ClearHook(clear) => clear.run(call).await,
            Self::Mark(mark) => mark.run(call).await,
        }
    }
}

impl Show {
    async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let resource = client
                .show_resource(&self.named.name(call), self.reading.read())
                .await
                .map_err(failure)?;
            let secrets = self.reading.show_secrets;
            let mut out = Out::new();
            match call.form() {
                Form::Table => out.text(&table::resource(&resource, secrets))?,
                Form::Json => out.json(&json::ResourceDetail::new(resource, secrets))?,
            }
            out.done()
        })
        .await
    }
}

impl Explain {
    async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let stack = call.stack(&self.named.stack);
            let resource = Some(self.named.resource.as_str());
            show::explain(call, client, &stack, resource, &self.reading).await
        })
        .await
    }
}

/// Asks for a change about a resource, and follows its stack if that is wanted.
async fn ask(
    call: &Call,
    named: &Named,
    wait: &Wait,
    done: &'static str,
    ask: impl AsyncFnOnce(&Client, &RequestId, &ResourceName) -> Result<v1::ChangeReply, Error>,
) -> Outcome {
    let resource = named.name(call);
    let session = call.open_to_change(wait).await?;
    let outcome = async {
        let patience = wait.patience();
        let going = going(&session.client, &resource.stack, patience).await?;
        let reply = ask(&session.client, &RequestId::fresh(), &resource).await;
        let change = Change::of(&resource.stack, reply.map_err(failure)?, done);
        follow_along(call, &session, change, going, patience).await
    }
    .await;
    session.close().await;
    outcome
}

impl Retry {
    async fn run(self, call: &Call) -> Outcome {
        let (named, wait) = (&self.named, &self.wait);
        ask(
            call,
            named,
            wait,
            "tried again",
            async |client, request, resource| client.retry_resource(request, resource).await,
        )
        .await
    }
}

impl Restart {
    async fn run(self, call: &Call) -> Outcome {
        let resource = self.named.name(call);
        call.with(Purpose::Look, async |client| {
            let restarted = client.restart_resource(&resource);
            let what = format!("{} is being started again", self.named.resource);
            let restarted = waiting_for(&what, call.progress_interval(), restarted).await;
            restarted.map_err(failure)?;
            let mut out = Out::new();
            match call.form() {
                Form::Table => out.line(&format!("{} was started again", self.named.resource))?,
                // As after a retry.
                Form::Json => {
                    let stack = client.show_stack(&resource.stack, Read::default()).await;
                    out.stack(stack.map_err(failure)?, false)?;
                }
            }
            out.done()
        })
        .await
    }
}

impl Mark {
    async fn run(self, call: &Call) -> Outcome {
        let (named, wait) = (&self.named, &self.wait);
        ask(
            call,
            named,
            wait,
            "marked",
            async |client, request, resource| {
                let marked = client.mark_resource(request, resource, !self.healthy, &self.reason);
                marked.await
            },
        )
        .await
    }
}

impl Resolve {
    async fn run(self, call: &Call) -> Outcome {
        let (named, wait) = (&self.named, &self.wait);
        let verdict = match self.verdict.present {
            Some(physical_id) => Verdict::Present(physical_id),
            None => Verdict::Absent(true),
        };
        let instance = self.instance.unwrap_or(0);
        ask(
            call,
            named,
            wait,
            "resolved",
            async |client, request, resource| {
                let resolved = client.resolve_resource(request, resource, instance, verdict);
                resolved.await
            },
        )
        .await
    }
}
