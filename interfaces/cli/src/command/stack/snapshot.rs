//! `anneal stack snapshot …`: what a stack declares at one moment, kept for going back to.

use std::time::Duration;

use anneal_client::v1;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::verb::{Verb, converged};
use super::{Named, Reading};
use crate::call::Call;
use crate::cli::{CallLimit, Wait};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::follow::{Change, follow_if_asked};
use crate::output::listing::Listing;
use crate::output::text;
use crate::refusal::failure;

/// What to do with snapshots.
#[derive(Debug, Subcommand)]
pub(crate) enum Snapshot {
    /// Keep what a stack declares now: its template, parameters, environment and files
    Take(Take),
    /// List the snapshots of a stack
    List(List),
    /// Go back to what a snapshot keeps
    Restore(Restore),
    /// Forget a snapshot
    Delete(Delete),
}

/// Takes one.
#[derive(Debug, Args)]
#[command(
    after_help = "Data on servers and volumes is not part of it. The stack remembers every revision since its oldest snapshot."
)]
pub(crate) struct Take {
    #[command(flatten)]
    named: Named,

    /// What to call it
    #[arg(long, value_name = "NAME", default_value = "")]
    name: String,

    #[command(flatten)]
    limit: CallLimit,
}

/// Lists them.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    reading: Reading,
}

/// Goes back to one.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    named: Named,

    /// Its id, as `stack snapshot list` shows it
    id: String,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    limit: CallLimit,
}

/// Forgets one.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    named: Named,

    /// Its id, as `stack snapshot list` shows it
    id: String,

    #[command(flatten)]
    limit: CallLimit,
}

impl Snapshot {
    /// The limit of one call, if given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Take(take) => take.limit.timeout,
            Self::List(list) => list.reading.limit.timeout,
            Self::Restore(restore) => restore.limit.timeout,
            Self::Delete(delete) => delete.limit.timeout,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Take(take) => take.run(call).await,
            Self::List(list) => list.run(call).await,
            Self::Restore(restore) => restore.run(call).await,
            Self::Delete(delete) => delete.run(call).await,
        }
    }
}

impl Take {
    async fn run(self, call: &Call) -> Outcome {
        noted(call, &self.named, "kept", async |client, request, stack| {
            client.take_snapshot(request, stack, &self.name).await
        })
        .await
    }
}

impl Delete {
    async fn run(self, call: &Call) -> Outcome {
        let words = "as it was; the snapshot is gone";
        noted(call, &self.named, words, async |client, request, stack| {
            client.delete_snapshot(request, stack, &self.id).await
        })
        .await
    }
}

/// A change of which nothing follows.
async fn noted(
    call: &Call,
    named: &Named,
    words: &'static str,
    ask: impl AsyncFnOnce(
        &anneal_client::Client,
        &anneal_client::RequestId,
        &anneal_client::StackName,
    ) -> Result<v1::ChangeReply, anneal_client::Error>,
) -> Outcome {
    let stack = call.stack(&named.stack);
    let wait = Wait::default();
    let session = call.open_to_change(&wait).await?;
    let outcome = async {
        let request = anneal_client::RequestId::fresh();
        let reply = ask(&session.client, &request, &stack).await;
        let change = Change::of(&stack, reply.map_err(failure)?, words);
        follow_if_asked(call, &session, change, wait.patience()).await
    }
    .await;
    session.close().await;
    outcome
}

impl Restore {
    async fn run(self, call: &Call) -> Outcome {
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "going back",
            goal: converged,
            deletes: false,
        }
        .run(call, async |client, request, stack| {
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

/// A snapshot as JSON.
#[derive(Debug, Serialize)]
struct Shown {
    id: String,
    name: String,
    revision: u64,
    time: String,
}

impl From<v1::Snapshot> for Shown {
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
    async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let stack = call.stack(&self.named.stack);
            let snapshots = client.snapshots(&stack, self.reading.read()).await;
            let mut listing = Listing::open(call.form(), COLUMNS);
            listing.page(snapshots.map_err(failure)?, row, Shown::from)?;
            listing.close("no snapshots")
        })
        .await
    }
}
