//! Applies a plan: commits the change, the approvals for its destructive actions, and the drift
//! that was found during planning.

use std::collections::HashSet;

use crate::submission::SubmitError;
use anneal_proto::v1;
use anneal_statemachine::command::{
    CommandKind, Consent, Difference, DriftObservation, ObserveItem, PlanPermits,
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
        (kind, difference): (ChangeKind, Difference),
        effects: PlanEffects,
        limits_consent: bool,
    ) -> Result<SubmitOutcome, SubmitError> {
        if limits_consent {
            return self
                .propose_permits(context, (kind, difference), effects)
                .await;
        }
        self.commit_observations(&effects.observed_before).await?;
        let mut outcome = self.propose(context, kind, difference).await?;
        // Warn instead of failing, because the change itself is already committed.
        if let Err(error) = self.commit_observations(&effects.observed_after).await {
            outcome.warnings.push(v1::Problem {
                severity: "warning".to_owned(),
                message: format!(
                    "the change was accepted, but the drift that its plan found was not recorded \
                     ({error}); plan and apply again"
                ),
                code: anneal_definition::ProblemCode::PreviewIncomplete.to_string(),
                ..Default::default()
            });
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

    async fn commit_observations(&self, items: &[ObserveItem]) -> Result<(), SubmitError> {
        for batch in items.chunks(MAX_OBSERVATIONS_PER_ENTRY) {
            let items = batch.to_vec();
            self.commit_accepted(CommandKind::Observe { items }).await?;
        }
        Ok(())
    }
}
