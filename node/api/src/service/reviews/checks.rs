//! Evaluates the `check` blocks of an applied review, and stores the result in the review.
//!
//! The leader does so, because whoever applies a review may not wait, and does not have its source.
//! The review keeps its source while the result is pending, so a new leader can take over.

use std::time::Duration;

use anneal_proto::v1::{self, CheckOutcome};
use anneal_statemachine::{StateMachine, id::StackId, view::Status as StackStatus};
use futures_util::future::join_all;
use tokio::{
    sync::broadcast::error::RecvError,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

use super::{
    bundle::Parts,
    out_of_date::{describe, one_line},
    plan,
    store::Entry,
    unstored_inputs::UnstoredInputs,
};
use crate::service::Api;

/// How long the leader waits for the apply, and meanwhile keeps the passed credentials in memory.
const APPLY_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// An evaluation is abandoned after this time, because nobody else would interrupt it.
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Maximum number of evaluations, if a member is unavailable or the stack changes meanwhile.
const MAX_ATTEMPTS: u32 = 5;
/// Delay before an evaluation, or the write of its result, is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Maximum number of failures that a review lists. Every member keeps them in memory.
const MAX_PROBLEMS: usize = 10;

struct Evaluation {
    outcome: CheckOutcome,
    problems: Vec<String>,
}

impl Evaluation {
    fn impossible(reason: &str) -> Self {
        Self {
            outcome: CheckOutcome::NotEvaluated,
            problems: vec![one_line(reason)],
        }
    }

    fn of(summary: &v1::PreviewSummary) -> Self {
        let line = |warning: &v1::Problem| {
            let detail = warning.arguments.get("detail");
            let detail = detail.map(|it| format!(": {it}")).unwrap_or_default();
            one_line(&format!("{}: {}{detail}", warning.field, warning.message))
        };
        let mut problems = Vec::from_iter(summary.warnings.iter().take(MAX_PROBLEMS).map(line));
        if summary.warnings.len() > MAX_PROBLEMS {
            problems.push("to see the further failures, run `anneal plan`".to_owned());
        }
        Self {
            outcome: summary.checks(),
            problems,
        }
    }
}

/// Evaluates the checks that an earlier leader has left pending. Must run on the leader, and never
/// returns.
pub(super) async fn resume(api: &Api) {
    let entries =
        (api.replica).read(|state| Entry::select(state, None, |_, it| it.awaits_checks()));
    join_all(
        entries
            .into_iter()
            .map(|entry| api.check_review(entry, None)),
    )
    .await;
    std::future::pending::<()>().await;
}

/// Returns the result of the apply that has created the revision in `applied`, or `None` while that
/// apply continues.
fn apply_result(
    state: &StateMachine,
    applied: &v1::SubmitReply,
) -> Option<Result<(), &'static str>> {
    let stack = state.stack(StackId(applied.stack_id));
    let Some(stack) = stack.filter(|it| it.row.revision.0 <= applied.revision) else {
        return Some(Err("the stack has changed since the apply"));
    };
    match stack.status {
        StackStatus::Converged => Some(Ok(())),
        StackStatus::Paused if !state.is_applying(stack.id) => Some(Ok(())),
        StackStatus::Converging | StackStatus::Paused => None,
        StackStatus::Failed => Some(Err("the apply has failed")),
        StackStatus::Deleting | StackStatus::Deleted => Some(Err("the stack is being deleted")),
    }
}

/// Returns whether the leader evaluates `check` blocks after it has applied `plan`.
pub(super) fn are_pending(plan: Option<&v1::ReviewedPlan>) -> bool {
    let summary = plan.and_then(|it| it.summary.as_ref());
    summary.is_some_and(|it| it.checks() == CheckOutcome::Pending)
}

impl Api {
    /// Evaluates the checks of `entry` in the background, for as long as this member leads.
    pub(super) fn start_checks(&self, entry: Entry, inputs: UnstoredInputs) {
        let api = self.clone();
        let mut view = api.replica.leadership();
        let leadership = view.borrow().leading().cloned();
        tokio::spawn(async move {
            let deposed = async {
                let has_ended = view
                    .wait_for(|it| it.leading().is_none() || it.leading() != leadership.as_ref());
                drop(has_ended.await);
            };
            tokio::select! {
                biased;
                () = deposed => {}
                () = api.stop.cancelled() => {}
                () = Box::pin(api.check_review(entry, Some(inputs))) => {}
            }
        });
    }

    /// `inputs` is `None` if another leader has applied the review.
    async fn check_review(&self, entry: Entry, inputs: Option<UnstoredInputs>) {
        let evaluation = if inputs.is_none() && entry.stored.has_unstored_inputs {
            Evaluation::impossible(
                "the credentials or variables of the apply were lost with the leader",
            )
        } else {
            self.evaluate_after_apply(&entry, &inputs.unwrap_or_default())
                .await
        };
        let v1::Review { namespace, id, .. } = &entry.review;
        // The review may have been rewritten, or its checks concluded, in the meantime.
        while let Some(mut entry) = self.replica.read(|state| Entry::find(state, namespace, id))
            && entry.awaits_checks()
        {
            entry.review.set_checks(evaluation.outcome);
            entry.review.check_problems.clone_from(&evaluation.problems);
            let Err(error) = self.update_review(&mut entry, None).await else {
                return;
            };
            anneal_telemetry::warn!(%id, %error, "cannot store the result of the review's checks");
            sleep(RETRY_DELAY).await;
        }
    }

    async fn evaluate_after_apply(&self, entry: &Entry, inputs: &UnstoredInputs) -> Evaluation {
        let applied = entry.stored.applied.clone().unwrap_or_default();
        let mut attempt = 1;
        loop {
            let waited = timeout(APPLY_TIMEOUT, self.wait_for_apply(&applied)).await;
            if let Err(reason) = waited.unwrap_or(Err("the apply has not finished within a day")) {
                return Evaluation::impossible(reason);
            }
            let evaluation = timeout(EVALUATION_TIMEOUT, Box::pin(self.evaluate(entry, inputs)));
            let error = match evaluation.await {
                Ok(Ok(evaluation)) => return evaluation,
                Ok(Err(error)) => error,
                Err(_) => return Evaluation::impossible("the evaluation has timed out"),
            };
            let may_pass = matches!(error.code(), Code::Unavailable | Code::Aborted);
            if !may_pass || attempt == MAX_ATTEMPTS {
                return Evaluation::impossible(&describe(&error));
            }
            attempt += 1;
            sleep(RETRY_DELAY).await;
        }
    }

    async fn wait_for_apply(&self, applied: &v1::SubmitReply) -> Result<(), &'static str> {
        let mut changes = self.replica.changes();
        loop {
            if let Some(result) = self.replica.read(|state| apply_result(state, applied)) {
                return result;
            }
            if let Err(RecvError::Closed) = changes.recv().await {
                // The member is stopping, and leaves the checks to the next leader.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Secrets are masked in both the result and the error.
    async fn evaluate(&self, entry: &Entry, inputs: &UnstoredInputs) -> Result<Evaluation, Status> {
        // A plan needs the leader's drift detection, which a new leader may not have started yet.
        drop(self.observer.clone().wait_for(Option::is_some).await);
        let content = self.stored_content(entry, Parts::All).await?;
        let submission = content.and_then(|it| it.submission);
        let submission = submission.ok_or_else(|| Status::internal("the review has no source"))?;
        let mut received = self.receive_whole(submission, entry.requested_by()).await?;
        inputs.add_to(&mut received)?;
        // The apply has imported any state file.
        received.exported.terraform_state = None;
        let header = &mut received.header;
        header.request_id = uuid::Uuid::now_v7().to_string();
        header.plan_id = None;
        header.set_verb(v1::Verb::Update);
        header.base_revision = entry.stored.applied.as_ref().map(|it| it.revision);
        header.is_for_viewers = true;
        let settings = header.configuration.get_or_insert_default();
        settings.evaluate_checks();
        // The code has been applied, and gets the credentials that its apply has passed.
        settings.is_part_of_apply = entry.stored.applied.is_some();
        let header = header.clone();
        let items = self.preview_one_stack(received).await;
        let redactor = self.plan_redactor(&header).await?;
        let items = items.map_err(|error| redactor.plan_error(&error))?;
        let summary = plan::collect(redactor.plan(items)).summary;
        Ok(Evaluation::of(&summary.unwrap_or_default()))
    }
}
