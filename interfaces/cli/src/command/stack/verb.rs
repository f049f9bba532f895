//! Stack commands that take no document, such as `delete`, `check`, `pause`, `resume` and
//! `cancel`.

use anneal_client::{
    Client, Error, Goal, Read, RequestId, StackName, Submission, SubmitOptions, v1,
};
use anneal_operations::apply::delete::{delete, warn_of_kept_data};
use anneal_operations::follow::{
    CommittedChange, finish_with_goal, note_unfinished_work, resume_hint, wait_quietly,
    watch_before_delete,
};
use anneal_operations::plan::request::PlanRequest;
use anneal_operations::select::configuration::find_stack;
use anneal_operations::session::Session as _;
use clap::Args;

use super::preview::confirm_destruction;
use super::{StackArgs, exports};
use crate::cli::{OutputFormat, RequestTimeout, WaitArgs, WaitMode};
use crate::client_error::failure;
use crate::confirm::{self, Confirmation};
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{DRIFT_DETECTED, FAILURE, Failure, Outcome};
use crate::flags::change::BaseRevision;
use crate::notes::note_held_actions;
use crate::output::{self, Out, held, json, table, text};

/// Arguments of `anneal stack delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the stack
    pub(super) stack: String,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Delete {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let (stack, wait_mode) = (ctx.stack(&self.stack), self.wait.mode());
        let session = ctx.open_to_change(&self.wait).await?;
        let outcome = delete(
            &ctx.operations(),
            &session,
            &stack,
            self.base.base_revision,
            wait_mode,
        )
        .await;
        session.close().await;
        outcome
    }
}

/// Arguments of `anneal stack abandon`.
#[derive(Debug, Args)]
pub(crate) struct Abandon {
    #[command(flatten)]
    pub(super) target: Delete,

    #[command(flatten)]
    confirmation: Confirmation,
}

impl Abandon {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let Delete {
            stack, wait, base, ..
        } = &self.target;
        let operation = StackOperation {
            stack,
            wait,
            verb: "being abandoned",
            goal: |_| Goal::Deleted,
            deletes: true,
        };
        let session = ctx.open_to_change(wait).await?;
        let outcome = async {
            let (client, stack) = (&session.client, ctx.stack(stack));
            // The request to abandon the stack reports a missing stack.
            if let Some(status) = find_stack(client, &stack).await? {
                self.confirm(&session, &stack, &status).await?;
            }
            let send = async |client: &Client, request: &RequestId, stack: &StackName| {
                let deletion = client.abandon_stack(request, stack, base.base_revision);
                warn_of_kept_data(&ctx.operations(), client, stack, None, deletion).await
            };
            operation.run_in(ctx, &session, send).await
        }
        .await;
        session.close().await;
        outcome
    }

    /// Asks a person. A script may go on unless the stack's latest state or its generated secrets
    /// would be lost.
    async fn confirm(&self, session: &Session, stack: &StackName, status: &v1::Stack) -> Outcome {
        let name = &stack.name;
        let will_ask = !self.confirmation.yes && confirm::is_attended();
        if let Some(publication) =
            (status.publication.as_ref()).filter(|it| it.status != "published")
            && !exports::has_receipt(&session.client, status).await
        {
            let fact = format!(
                "the latest state of {stack} is not in its backend (publication: {}), and an \
                 abandoned stack publishes nothing",
                text::printable(&publication.status)
            );
            let advice = format!(
                "wait until the state is published, or first run: anneal stack export {name} \
                 --tfstate FILE --show-secrets"
            );
            if !may_hold_only_record(status, publication) {
                output::warn(&fact);
            } else if will_ask {
                output::warn(&format!("{fact}\n  {advice}"));
            } else {
                let message = format!("{fact}; nothing was changed");
                return Err(Failure::with_hint(message, advice));
            }
        }
        if self.confirmation.yes {
            return Ok(());
        }
        if let Some(loss) = exports::lost_secrets(&session.client, stack, status).await {
            let advice =
                format!("to keep them, first run: anneal stack export {name} --show-secrets");
            if !will_ask {
                return Err(Failure::with_hint(
                    format!("{loss}; nothing was changed"),
                    format!("{advice}\n  to discard them, pass --yes"),
                ));
            }
            output::warn(&format!("{loss}\n  {advice}"));
        }
        if !will_ask {
            return Ok(());
        }
        let question = format!("Stop managing stack {stack}, and keep its objects?");
        self.confirmation.require(session, &question).await
    }
}

/// Returns whether `stack` may have objects that the state in its backend lacks.
fn may_hold_only_record(stack: &v1::Stack, publication: &v1::Publication) -> bool {
    let has_resources = stack.counts.as_ref().is_none_or(|counts| counts.total > 0);
    match publication.status.as_str() {
        // Abandoning the stack is the way to choose the state that someone else has written.
        "published" | "conflict" => false,
        // The stack keeps the lock from before its first action until it has written the state.
        "locked" => false,
        // An earlier write may have failed, even if the stack is only deleting objects now.
        "waiting" if !publication.problem.is_empty() => has_resources,
        // A deletion adds no object, and an earlier `abandon` has already been accepted.
        "waiting" | "pending" => has_resources && stack.status != "deleting",
        _ => has_resources,
    }
}

/// Arguments of `anneal stack pause`, `suspend` and `resume`.
#[derive(Debug, Args)]
pub(crate) struct StackActionArgs {
    #[command(flatten)]
    pub(super) target: StackArgs,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl StackActionArgs {
    pub(crate) async fn pause(self, ctx: &CliContext) -> Outcome {
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: "paused",
            goal: |_| Goal::Quiet,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            client.pause(request, stack).await
        })
        .await
    }

    pub(crate) async fn suspend(self, ctx: &CliContext) -> Outcome {
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: "being suspended",
            goal: converged,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            client.suspend(request, stack).await
        })
        .await
    }

    pub(crate) async fn resume(self, ctx: &CliContext) -> Outcome {
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: "resumed",
            goal: converged,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            client.resume(request, stack).await
        })
        .await
    }
}

/// Arguments of `anneal stack signal`.
#[derive(Debug, Args)]
pub(crate) struct Signal {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Signal name. The signal is stored until the flow waits for this name
    #[arg(value_name = "SIGNAL", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    signal: String,

    /// Signal payload, which can be any JSON value
    #[arg(long, value_name = "JSON", default_value = "null", value_parser = str::parse::<serde_json::Value>)]
    data: serde_json::Value,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Signal {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: "signalled",
            goal: converged,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            client
                .signal_stack(request, stack, &self.signal, &self.data)
                .await
        })
        .await
    }
}

/// Arguments of `anneal stack cancel`.
#[derive(Debug, Args)]
pub(crate) struct Cancel {
    #[command(flatten)]
    pub(super) target: StackArgs,

    #[arg(long, hide = true)]
    rollback: bool,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Cancel {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let rollback = self.rollback;
        if rollback {
            let name = &self.target.stack;
            let submission = Submission::rollback(ctx.stack(name));
            let request = PlanRequest::new(submission, SubmitOptions::default());
            let way_out = format!("to proceed, run: anneal stack rollback {name} --yes");
            confirm_destruction(ctx, request, &way_out).await?;
        }
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: if rollback { "rolling back" } else { "paused" },
            goal: if rollback { converged } else { |_| Goal::Quiet },
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            client.cancel(request, stack, rollback).await
        })
        .await
    }
}

/// The shared implementation of simple stack commands, such as `pause` and `resume`. Sends a single
/// request and, with `--wait`, waits until the stack reaches `goal`.
pub(super) struct StackOperation<'a> {
    pub(super) stack: &'a str,
    pub(super) wait: &'a WaitArgs,
    pub(super) verb: &'static str,
    pub(super) goal: fn(&v1::ChangeReply) -> Goal,
    pub(super) deletes: bool,
}

impl StackOperation<'_> {
    pub(super) async fn run(
        self,
        ctx: &CliContext,
        send: impl AsyncFnOnce(&Client, &RequestId, &StackName) -> Result<v1::ChangeReply, Error>,
    ) -> Outcome {
        let session = ctx.open_to_change(self.wait).await?;
        let outcome = self.run_in(ctx, &session, send).await;
        session.close().await;
        outcome
    }

    async fn run_in(
        self,
        ctx: &CliContext,
        session: &Session,
        send: impl AsyncFnOnce(&Client, &RequestId, &StackName) -> Result<v1::ChangeReply, Error>,
    ) -> Outcome {
        let stack = ctx.stack(self.stack);
        let watch = if self.deletes {
            watch_before_delete(&session.client, &stack, self.wait.mode()).await?
        } else {
            None
        };
        let reply = send(&session.client, &RequestId::fresh(), &stack).await;
        let reply = reply.map_err(failure)?;
        let goal = (self.goal)(&reply);
        let change = CommittedChange::from_reply(&stack, reply, self.verb).with_watch(watch);
        finish_with_goal(&ctx.operations(), session, change, goal, self.wait.mode()).await
    }
}

/// Arguments of `anneal stack check`.
#[derive(Debug, Args)]
#[command(
    after_help = "Drift is repaired or only reported, depending on the stack's --drift policy. \
        With --wait, the command waits for the repair to complete. Exits with code 1 if a \
        resource could not be read. With local state, a stack that has unfinished work is not \
        repaired, and --wait exits with code 4.\n\nWith --report-only, drift is neither recorded nor \
        repaired, regardless of the policy. The command then exits with code 6 if drift is \
        detected or an action is held for approval."
)]
pub(crate) struct Check {
    #[command(flatten)]
    pub(super) target: StackArgs,

    #[command(flatten)]
    wait: WaitArgs,

    /// Only report drift, without repairing it. Implies --detailed-exitcode
    #[arg(long, conflicts_with = "wait")]
    report_only: bool,

    /// Exit with code 6 if drift is detected
    #[arg(long)]
    detailed_exitcode: bool,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Check {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let purpose = if self.report_only {
            Purpose::ReadObjects
        } else {
            Purpose::ChangeThenExecute
        };
        let session = ctx.open(purpose).await?;
        let outcome = self.check_and_wait(ctx, &session).await;
        session.close().await;
        outcome
    }

    async fn check_and_wait(&self, ctx: &CliContext, session: &Session) -> Outcome {
        let stack = ctx.stack(&self.target.stack);
        let interrupted = interrupted_stack(session, &stack).await?;
        if !self.report_only && interrupted.is_none() {
            session.start_executing();
        }
        let checked = async {
            if self.report_only {
                session.client.detect_drift(&stack).await
            } else {
                session.client.check(&RequestId::fresh(), &stack).await
            }
        };
        let reply = session.unless_interrupted(checked).await?;
        let reply = reply.map_err(failure)?;
        let mut out = Out::new();
        let index = reply.index;
        let has_read_failures = !reply.failures.is_empty();
        let may_repair = !self.report_only && !reply.drifts.is_empty();
        let signals_drift = self.detailed_exitcode || self.report_only;
        // The drift check skips a resource whose action is waiting for an operator's approval. Such
        // a resource still differs from the template, so count it as drifted.
        let held = held_actions(&session.client, &stack).await?;
        let has_drift = signals_drift && !(reply.drifts.is_empty() && held.is_empty());
        let has_held_actions = !held.is_empty();
        match ctx.format() {
            OutputFormat::Table if has_held_actions => out.line(&format!(
                "{}\n{}, {} held for approval",
                held::render(&stack, &held),
                table::check(&reply).trim_end(),
                held.len()
            ))?,
            OutputFormat::Table => out.text(&table::check(&reply))?,
            OutputFormat::Json => out.json(&json::Check::from(reply).with_held(held))?,
        }
        out.finish()?;
        if has_held_actions {
            note_held_actions(&stack);
        }
        if self.report_only {
            let is_unrecorded = has_drift && !session.is_embedded();
            note_report_limits(&session.client, &stack, is_unrecorded).await;
        }
        match interrupted {
            Some(current) => self.report_interrupted_work(ctx, &stack, &current)?,
            None if self.wait.mode() != WaitMode::UntilCommitted => {
                self.wait_for_repair(ctx, session, &stack, index).await?;
                // A provider may find only during the repair that it must replace the object.
                if !has_held_actions && !held_actions(&session.client, &stack).await?.is_empty() {
                    note_held_actions(&stack);
                }
            }
            None if may_repair => {
                note_unfinished_work(&ctx.operations(), session, &stack, REPAIRED).await
            }
            None => {}
        }
        // Fail without an error message, because the output already lists the resources that could
        // not be read.
        match (has_read_failures, has_drift) {
            (true, _) => Err(Failure::Silent(FAILURE)),
            (false, true) => Err(Failure::Silent(DRIFT_DETECTED)),
            (false, false) => Ok(()),
        }
    }

    /// Explains that the check repairs nothing, because a repair would resume the stack's
    /// unfinished work too. Fails with `--wait`, because the stack will not converge.
    fn report_interrupted_work(
        &self,
        ctx: &CliContext,
        stack: &StackName,
        current: &v1::Stack,
    ) -> Outcome {
        let message = format!(
            "stack {stack} has unfinished work, so this check only reports drift and starts no \
             action\n  {}",
            resume_hint(&ctx.operations(), stack, current)
        );
        if self.wait.mode() != WaitMode::UntilCommitted {
            return Err(Failure::GaveUp(message));
        }
        output::note(&format!("note: {message}"));
        Ok(())
    }

    /// Waits for the repair of the drift that was recorded at log index `index`.
    async fn wait_for_repair(
        &self,
        ctx: &CliContext,
        session: &Session,
        stack: &StackName,
        index: u64,
    ) -> Outcome {
        let recorded = v1::ChangeReply {
            index,
            changed: true,
            ..Default::default()
        };
        let mut change = CommittedChange::from_reply(stack, recorded, "checked");
        change.refresh_external = false;
        wait_quietly(
            &ctx.operations(),
            session,
            change,
            REPAIRED,
            self.wait.mode(),
        )
        .await
    }
}

/// The goal of a drift repair: the stack has converged, at whichever revision is current.
const REPAIRED: Goal = Goal::Converged { revision: 0 };

/// Returns the stack if it is in local state and has unfinished work that no process is executing.
async fn interrupted_stack(session: &Session, stack: &StackName) -> Outcome<Option<v1::Stack>> {
    if !session.is_embedded() {
        return Ok(None);
    }
    let current = session.client.show_stack(stack, Read::default()).await;
    let current = current.map_err(failure)?;
    let is_running = !session.owns_member() && current.counts.unwrap_or_default().in_flight > 0;
    Ok((current.status != "converged" && !is_running).then_some(current))
}

/// Lists the stack's actions that are waiting for an operator's approval.
///
/// Calls `list_held` only if the stack reports such actions.
async fn held_actions(client: &Client, stack: &StackName) -> Outcome<Vec<v1::HeldAction>> {
    let current = client.show_stack(stack, Read::default()).await;
    match current.map_err(failure)?.held {
        0 => Ok(Vec::new()),
        _ => client.list_held(stack).await.map_err(failure),
    }
}

/// Prints notes about the limits of a drift check.
///
/// The check skips resources that still have pending work. A note points this out, because "no
/// drift" would otherwise suggest that the stack is up to date.
///
/// `--report-only` does not store the drift that it finds. For a Terraform configuration, a note
/// explains that a later plan needs `-refresh=true` to see that drift.
async fn note_report_limits(client: &Client, stack: &StackName, has_unrecorded_drift: bool) {
    let Ok(current) = client.show_stack(stack, Read::default()).await else {
        return;
    };
    if has_unrecorded_drift && !current.language.is_empty() {
        output::note(
            "note: `anneal plan` and `anneal apply` will not see this drift unless you pass \
             -refresh=true, because --report-only does not update the state",
        );
    }
    let counts = current.counts.unwrap_or_default();
    // Checks keep reading an object that they have found missing, although it is not settled.
    let read = counts.settled + current.missing.min(current.drifted);
    if let unsettled @ 1.. = counts.total.saturating_sub(read) {
        output::note(&format!(
            "note: the drift check skipped {} with pending actions; to list the actions, run \
             `anneal plan --stack {}`",
            text::pluralize(unsettled, "resource"),
            stack.name
        ));
    }
}

pub(super) fn converged(reply: &v1::ChangeReply) -> Goal {
    Goal::Converged {
        revision: reply.revision,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unwritten_state_with_objects_stops_an_abandon() {
        let stops = |status: &str, publication: &str, total| {
            let stack = v1::Stack {
                status: status.to_owned(),
                counts: Some(v1::Counts {
                    total,
                    ..Default::default()
                }),
                ..Default::default()
            };
            let publication = v1::Publication {
                status: publication.to_owned(),
                ..Default::default()
            };
            may_hold_only_record(&stack, &publication)
        };
        for publication in ["waiting", "pending", "failed", "of a later release"] {
            assert!(stops("converged", publication, 1), "{publication}");
            assert!(!stops("converged", publication, 0), "{publication}");
        }
        for publication in ["published", "conflict", "locked"] {
            assert!(!stops("converged", publication, 1), "{publication}");
        }
        assert!(!stops("deleting", "pending", 1));
        assert!(stops("deleting", "failed", 1));
    }

    #[test]
    fn unfinished_change_after_a_failed_write_stops_an_abandon() {
        let publication = v1::Publication {
            status: "waiting".to_owned(),
            problem: "the backend answered 503".to_owned(),
            ..Default::default()
        };
        for status in ["converging", "deleting"] {
            let stack = v1::Stack {
                status: status.to_owned(),
                ..Default::default()
            };
            assert!(may_hold_only_record(&stack, &publication), "{status}");
        }
    }
}
