//! `anneal stack delete|check|pause|resume|cancel|rollback`: changes that need no document.

use anneal_client::{Client, Error, Goal, RequestId, StackName, v1};
use clap::Args;

use super::Named;
use crate::call::{Call, Session};
use crate::cli::{CallLimit, Form, Patience, Wait};
use crate::command::change::Base;
use crate::embedded::Purpose;
use crate::exit::{DIFFERED, Failure, Outcome, REFUSED};
use crate::follow::{Change, conclude, watch_it_go};
use crate::output::{Out, json, table};
use crate::refusal::failure;

/// What delete and abandon take.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    base: Base,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

impl Delete {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let base = self.base.base_revision;
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "being deleted",
            goal: |_| Goal::Deleted,
            deletes: true,
        }
        .run(call, async |client, request, stack| {
            client.delete_stack(request, stack, base).await
        })
        .await
    }

    pub(crate) async fn abandon(self, call: &Call) -> Outcome {
        let base = self.base.base_revision;
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "being forgotten",
            goal: |_| Goal::Deleted,
            deletes: true,
        }
        .run(call, async |client, request, stack| {
            client.abandon_stack(request, stack, base).await
        })
        .await
    }
}

/// What pause, suspend and resume take.
#[derive(Debug, Args)]
pub(crate) struct Plain {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

impl Plain {
    pub(crate) async fn pause(self, call: &Call) -> Outcome {
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "paused",
            goal: |_| Goal::Quiet,
            deletes: false,
        }
        .run(call, async |client, request, stack| {
            client.pause(request, stack).await
        })
        .await
    }

    pub(crate) async fn suspend(self, call: &Call) -> Outcome {
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "being suspended",
            goal: converged,
            deletes: false,
        }
        .run(call, async |client, request, stack| {
            client.suspend(request, stack).await
        })
        .await
    }

    pub(crate) async fn resume(self, call: &Call) -> Outcome {
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "resumed",
            goal: converged,
            deletes: false,
        }
        .run(call, async |client, request, stack| {
            client.resume(request, stack).await
        })
        .await
    }
}

/// Interrupts a stack.
#[derive(Debug, Args)]
pub(crate) struct Cancel {
    #[command(flatten)]
    named: Named,

    /// Go back to the last settled revision instead of pausing
    #[arg(long)]
    rollback: bool,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

impl Cancel {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let rollback = self.rollback;
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: if rollback { "going back" } else { "paused" },
            goal: if rollback { converged } else { |_| Goal::Quiet },
            deletes: false,
        }
        .run(call, async |client, request, stack| {
            client.cancel(request, stack, rollback).await
        })
        .await
    }
}

/// Goes back.
#[derive(Debug, Args)]
pub(crate) struct Rollback {
    #[command(flatten)]
    named: Named,

    /// To this revision instead of the last settled one
    #[arg(long, value_name = "N")]
    to: Option<u64>,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    base: Base,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

impl Rollback {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        Verb {
            named: &self.named,
            wait: &self.wait,
            words: "going back",
            goal: converged,
            deletes: false,
        }
        .run(call, async |client, request, stack| {
            client
                .rollback(request, stack, self.to, self.base.base_revision)
                .await
        })
        .await
    }
}

/// What all of them do: ask, then follow if that was asked for.
pub(super) struct Verb<'a> {
    pub(super) named: &'a Named,
    pub(super) wait: &'a Wait,
    pub(super) words: &'static str,
    pub(super) goal: fn(&v1::ChangeReply) -> Goal,
    pub(super) deletes: bool,
}

impl Verb<'_> {
    pub(super) async fn run(
        self,
        call: &Call,
        ask: impl AsyncFnOnce(&Client, &RequestId, &StackName) -> Result<v1::ChangeReply, Error>,
    ) -> Outcome {
        let stack = call.stack(&self.named.stack);
        let session = call.open_to_change(self.wait).await?;
        let outcome = async {
            let since = match self.deletes {
                true => watch_it_go(&session.client, &stack, self.wait.patience()).await?,
                false => None,
            };
            let reply = ask(&session.client, &RequestId::fresh(), &stack)
                .await
                .map_err(failure)?;
            let goal = (self.goal)(&reply);
            let change = Change::of(&stack, reply, self.words).with(since);
            conclude(call, &session, change, goal, self.wait.patience()).await
        }
        .await;
        session.close().await;
        outcome
    }
}

/// Reads everything now.
#[derive(Debug, Args)]
#[command(
    after_help = "Differences are healed or only reported, as the stack's --drift says; with --wait, this follows \
the healing to its end. Exits with 1 if something could not be read."
)]
pub(crate) struct Check {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    wait: Wait,

    /// Exit with 6 if something was not as it should be
    #[arg(long)]
    detailed_exitcode: bool,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

impl Check {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        // Somebody has to read the resources, so an embedded member is an engine too.
        let session = call.open(Purpose::Act).await?;
        let outcome = self.ask(call, &session).await;
        session.close().await;
        outcome
    }

    async fn ask(&self, call: &Call, session: &Session) -> Outcome {
        let stack = call.stack(&self.named.stack);
        let request = RequestId::fresh();
        let checked = session.client.check(&request, &stack);
        let reply = session.unless_interrupted(checked).await?;
        let reply = reply.map_err(failure)?;
        let mut out = Out::new();
        let index = reply.index;
        let unread = !reply.failures.is_empty();
        let differed = self.detailed_exitcode && !reply.drifts.is_empty();
        match call.form() {
            Form::Table => out.text(&table::check(&reply))?,
            Form::Json => out.json(&json::Check::from(reply))?,
        }
        out.done()?;
        let healed = match self.wait.patience() {
            Patience::Committed => Ok(()),
            patience => {
                let change = Change {
                    stack: &stack,
                    id: 0,
                    revision: 0,
                    index,
                    changed: true,
                    verb: "checked",
                    looks: false,
                    since: None,
                };
                let goal = Goal::Converged { revision: 0 };
                crate::follow::quietly(call, session, change, goal, patience).await
            }
        };
        healed?;
        // What could not be read is listed in the answer.
        match (unread, differed) {
            (true, _) => Err(Failure::Silent(REFUSED)),
            (false, true) => Err(Failure::Silent(DIFFERED)),
            (false, false) => Ok(()),
        }
    }
}

pub(super) fn converged(reply: &v1::ChangeReply) -> Goal {
    Goal::Converged {
        revision: reply.revision,
    }
}
