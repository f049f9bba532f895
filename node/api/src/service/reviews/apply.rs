//! Applies an approved plan at most once.
//!
//! Before the plan is submitted, the review moves to the `applying` state and stores the request id
//! to use. From then on, the review cannot be rejected. An apply that is retried after a failover
//! reuses the stored id, so the state machine detects the duplicate.

use anneal_changes::submission::{AUTHOR_LIMIT, ReceivedSubmission, request_id};
use anneal_policy::Approval;
use anneal_proto::v1::{self, ReviewState};
use tonic::{Code, Status};

use super::{
    bundle::Parts,
    plan::{has_backend_precondition, is_stale},
    store::Entry,
    unstored_inputs::UnstoredInputs,
    wrong_state,
};
use crate::{
    access::identity::Identity,
    service::{Api, submissions::submit_reply},
    status::{status, to_status},
};

impl Api {
    pub(super) async fn apply_review(
        &self,
        message: v1::ApplyReviewRequest,
        caller: &Identity,
    ) -> Result<v1::SubmitReply, Status> {
        request_id(&message.request_id).map_err(to_status)?;
        let mut entry = self.find_review(&message.namespace, &message.id).await?;
        if entry.review.is_provisional && entry.is_waiting() {
            return Err(provisional(&entry.review));
        }
        let is_first_attempt = match entry.review.state() {
            ReviewState::Approved => true,
            ReviewState::Applying => false,
            ReviewState::Applied if entry.stored.last_request_id == message.request_id => {
                return Ok(entry.stored.applied.unwrap_or_default());
            }
            _ => return Err(wrong_state(&entry)),
        };
        if is_first_attempt {
            self.require_second_person(&entry, caller).await?;
            self.require_secret_roles(&entry, caller.grants(), "applying it")?;
            entry.stored.apply_request_id = uuid::Uuid::now_v7().to_string();
        }
        let content = self.review_content(&entry, Parts::All).await?;
        let content = content.unwrap_or_default();
        let has_checks = super::checks::are_pending(content.plan.as_ref());
        let mut received = self
            .reviewed_submission(&entry, content.submission, caller)
            .await?;
        if has_backend_precondition(&received.header) && !message.is_backend_precondition_checked {
            return Err(unchecked_precondition(&entry.review));
        }
        let inputs = UnstoredInputs::of(&message);
        inputs.add_to(&mut received)?;
        if let Some(settings) = &mut received.header.configuration {
            settings.set_caller_values(&message.caller_inputs);
        }
        // The review keeps the authorship of its planner, unless the caller adds to it.
        received.header.has_limited_author |= caller.is_limited && !inputs.is_empty();
        self.prepare_standing_reads(&received.header).await?;
        entry.stored.last_request_id = message.request_id;
        entry.review.set_state(ReviewState::Applying);
        self.update_review(&mut entry, is_first_attempt.then_some("apply_review"))
            .await?;

        let result = self.submit_as_leader(received, None).await;
        if let Ok(outcome) = &result {
            // If this fails, the review stays in the `applying` state, and the apply is repeated.
            let credentials = caller.credential.as_deref().into_iter();
            let credentials = Vec::from_iter(credentials.chain(&entry.stored.requester));
            self.grant_standing_reads(outcome, &credentials).await?;
        }
        let result = result.map(submit_reply);
        let Some(state) = state_after(result.as_ref().err(), is_first_attempt) else {
            return result;
        };
        if state == ReviewState::Stale {
            entry.mark_stale("its apply found that the plan no longer holds".to_owned());
        }
        entry.review.set_state(state);
        entry.stored.applied = result.as_ref().ok().map(|reply| v1::SubmitReply {
            warnings: Vec::new(),
            ..*reply
        });
        if has_checks && result.is_ok() {
            entry.review.set_checks(v1::CheckOutcome::Pending);
            entry.stored.has_unstored_inputs = !inputs.is_empty();
        }
        // Only log a failure. The review then stays in the `applying` state, and a repeated apply
        // is deduplicated by its request id.
        if let Err(error) = self.update_review(&mut entry, None).await {
            anneal_telemetry::warn!(id = %entry.review.id, %error, "cannot close the review");
        }
        if entry.awaits_checks() {
            self.start_checks(entry, inputs);
        }
        result
    }

    /// The cluster does not count as a person: an operator can cause its review by changing another
    /// stack. Where the policy requires two people, the `caller` therefore stands in for the requester.
    async fn require_second_person(&self, entry: &Entry, caller: &Identity) -> Result<(), Status> {
        let (review, approver) = (&entry.review, &entry.stored.approver);
        let are_two = !approver.is_empty() && !caller.key.is_empty() && caller.key != *approver;
        if !entry.is_from_cluster() || are_two {
            return Ok(());
        }
        match self.required_approval(&review.namespace).await? {
            Approval::None => return Ok(()),
            Approval::Destructive if !review.destructive => return Ok(()),
            Approval::Destructive | Approval::Always => {}
        }
        let v1::Review { id, namespace, .. } = review;
        let message = format!(
            "namespace {namespace} requires two authenticated people for this change, and the \
             cluster requested review {id}: ask an operator other than {} to run `anneal review \
             apply {id} --namespace {namespace}`",
            review.approved_by
        );
        Err(status(Code::PermissionDenied, "self_approval", &message))
    }

    async fn reviewed_submission(
        &self,
        entry: &Entry,
        submission: Option<v1::SubmitWhole>,
        caller: &Identity,
    ) -> Result<ReceivedSubmission, Status> {
        let submission = submission.ok_or_else(|| wrong_state(entry))?;
        let mut received = self.receive_whole(submission, &caller.name).await?;
        let v1::Review {
            planned_by,
            approved_by,
            ..
        } = &entry.review;
        let author = format!("planned by {planned_by}, approved by {approved_by}");
        let author = author.chars().filter(|it| !it.is_control());
        received.header.by = author.take(AUTHOR_LIMIT).collect();
        // The header has the roles of the requester, but someone else may read the reply.
        received.header.is_for_viewers |= received.header.configuration.is_some();
        received
            .header
            .request_id
            .clone_from(&entry.stored.apply_request_id);
        Ok(received)
    }
}

fn provisional(review: &v1::Review) -> Status {
    let v1::Review { id, key, .. } = review;
    let message = format!(
        "review {id} is provisional, because its plan uses outputs that other stacks have only \
         planned: run `anneal review apply --key {key:?}`, which applies those stacks and requests \
         the final review"
    );
    status(Code::FailedPrecondition, "plan_stale", &message)
}

fn unchecked_precondition(review: &v1::Review) -> Status {
    let v1::Review { id, namespace, .. } = review;
    let message = format!(
        "Terraform's state may have changed since the plan of review {id}: run \
         `anneal review apply {id} --namespace {namespace}` in the configuration's directory, which \
         reads that state again, or request a new review with --publish-state"
    );
    status(
        Code::FailedPrecondition,
        "backend_precondition_unchecked",
        &message,
    )
}

/// Returns the review's new state after its plan was submitted. Returns `None` if the outcome is
/// unknown, for example after an `Unavailable` error.
fn state_after(error: Option<&Status>, is_first_attempt: bool) -> Option<ReviewState> {
    match error {
        None => Some(ReviewState::Applied),
        Some(error) if is_stale(error) => Some(ReviewState::Stale),
        Some(error) if matches!(error.code(), Code::Unavailable | Code::Internal) => None,
        // This attempt changed nothing. If there was no earlier attempt, the approval is still
        // unused and can be restored. Otherwise the outcome is unknown, because an earlier attempt
        // may have committed the change.
        Some(_) => is_first_attempt.then_some(ReviewState::Approved),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn approval_is_restored_only_if_it_is_certainly_unused() {
        let (invalid, lost) = (Status::invalid_argument(""), Status::unavailable(""));
        assert_eq!(
            state_after(Some(&invalid), true),
            Some(ReviewState::Approved)
        );
        assert_eq!(state_after(Some(&invalid), false), None);
        assert_eq!(state_after(Some(&lost), true), None);
    }
}
