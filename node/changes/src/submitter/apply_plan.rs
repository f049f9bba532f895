//! Applies a plan: commits the change, the approvals for its destructive actions, and the drift
//! that was found during planning.

use std::collections::HashSet;

use crate::submission::SubmitError;
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::{
        Approval, CommandKind, Consent, Difference, DriftObservation, MAX_APPROVALS_PER_ENTRY,
        ObserveItem, PlanPermits,
    },
    id::{InstanceId, RequestId, StackId},
    level::Feature,
};

use super::{ChangeContext, SubmitOutcome, Submitter, propose::ChangeKind};
use crate::preview::PlanEffects;

/// Maximum number of observations per log entry, as in a drift check.
const MAX_OBSERVATIONS_PER_ENTRY: usize = 256;

impl Submitter {
    /// Commits a planned change, along with the approvals and drift observations in `effects`. This
    /// can take several log entries.
    ///
    /// If `limits_consent` is set, only the deletions and replacements that the plan lists are
    /// approved.
    pub(super) async fn propose_planned(
        &self,
        context: &ChangeContext,
        (kind, mut difference): (ChangeKind, Difference),
        mut effects: PlanEffects,
        limits_consent: bool,
    ) -> Result<SubmitOutcome, SubmitError> {
        let level = self.replica.read(StateMachine::feature_level);
        if limits_consent && level >= Feature::Permits.since() {
            return self
                .propose_permits(context, (kind, difference), effects)
                .await;
        }
        let (mut approval, mut listed) = (Approval::default(), Approval::default());
        if limits_consent && level >= Feature::ConsentRequired.since() {
            approval = effects.approval;
            approval.destroy.append(&mut effects.renewed);
            listed.clone_from(&approval);
            difference.consent = Consent::Plan {
                approval: take_batch(&mut approval),
                replace: effects.replace,
            };
        }
        self.commit_observations(&effects.observed_before).await?;
        let mut outcome = self.propose(context, kind, difference).await?;
        let rest = self.commit_rest(outcome.stack, approval, &effects.observed_after, listed);
        match rest.await {
            Ok(index) => outcome.index = outcome.index.max(index),
            // Warn instead of failing, because the change itself is already committed. An action
            // whose approval was not recorded waits for an operator.
            Err(error) => outcome.warnings.push(v1::Problem {
                severity: "warning".to_owned(),
                message: format!(
                    "the change was accepted, but some planned actions or approvals were not \
                     recorded ({error}); plan and apply again, or run `anneal stack approve` if \
                     actions are waiting for approval"
                ),
                code: anneal_definition::ProblemCode::PreviewIncomplete.to_string(),
                ..Default::default()
            }),
        }
        Ok(outcome)
    }

    /// Commits a change together with its plan, which takes effect as a whole or not at all.
    async fn propose_permits(
        &self,
        context: &ChangeContext,
        (kind, mut difference): (ChangeKind, Difference),
        effects: PlanEffects,
    ) -> Result<SubmitOutcome, SubmitError> {
        let items = effects.items;
        let directed: HashSet<_> = items
            .iter()
            .filter_map(|it| Some(it.directive?.0))
            .collect();
        let is_undirected = |it: &ObserveItem| {
            it.observation == DriftObservation::InSync || !directed.contains(&it.instance)
        };
        let (mut before, mut after) = (effects.observed_before, effects.observed_after);
        before.retain(is_undirected);
        after.retain(is_undirected);
        difference.consent = Consent::Permits(Box::new(PlanPermits {
            items,
            configuration: None,
            template_order: effects.order,
            is_from_heat: difference.consent.is_from_heat(),
        }));
        self.commit_observations(&before).await?;
        let outcome = self.propose(context, kind, difference).await?;
        // The plan does not repair this drift. If recording fails, the next drift check finds it.
        if let Err(error) = self.commit_observations(&after).await {
            anneal_telemetry::warn!("drift that a plan found was not recorded: {error}");
        }
        Ok(outcome)
    }

    /// Commits the plan's approvals and drift observations, after the change itself has been
    /// committed. Returns the log index of the last approval, or 0 if none was committed.
    async fn commit_rest(
        &self,
        stack: StackId,
        approval: Approval,
        observations: &[ObserveItem],
        mut listed: Approval,
    ) -> Result<u64, SubmitError> {
        let index = self.commit_approval(stack, approval).await?;
        if observations.is_empty() {
            return Ok(index);
        }
        self.commit_observations(observations).await?;
        // Approve the plan's actions again. Committing the observed drift has invalidated the
        // approvals above, and may have left a repair waiting for approval. The user already saw
        // this drift in the plan.
        self.replica.read(|state| {
            listed.repair.retain(|id| {
                state
                    .hold_reason(*id)
                    .is_some_and(|it| !it.is_destructive())
            });
        });
        Ok(index.max(self.commit_approval(stack, listed).await?))
    }

    /// Commits `approval` in batches. Returns the index of the last entry, or 0.
    async fn commit_approval(
        &self,
        stack: StackId,
        mut approval: Approval,
    ) -> Result<u64, SubmitError> {
        let mut index = 0;
        while approval != Approval::default() {
            let command = CommandKind::Approve {
                request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
                stack,
                approval: take_batch(&mut approval),
            };
            index = self.commit_accepted(command).await?.index;
        }
        Ok(index)
    }

    async fn commit_observations(&self, items: &[ObserveItem]) -> Result<(), SubmitError> {
        for batch in items.chunks(MAX_OBSERVATIONS_PER_ENTRY) {
            let items = batch.to_vec();
            self.commit_accepted(CommandKind::Observe { items }).await?;
        }
        Ok(())
    }
}

/// Takes as many approvals as fit in one log entry, starting with drift repairs.
///
/// Approvals expire as soon as the stack converges, and a stack can count as converged until a
/// repair is approved. If the `destroy` approvals were committed first, they could expire
/// immediately.
fn take_batch(approval: &mut Approval) -> Approval {
    let take = |ids: &mut Vec<InstanceId>, limit: usize| -> Vec<InstanceId> {
        ids.drain(..ids.len().min(limit)).collect()
    };
    let repair = take(&mut approval.repair, MAX_APPROVALS_PER_ENTRY);
    let destroy = take(
        &mut approval.destroy,
        MAX_APPROVALS_PER_ENTRY - repair.len(),
    );
    Approval { destroy, repair }
}
