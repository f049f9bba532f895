//! Applies `ignore_changes` to a planned update. Mirrors the steps that an engine takes during the
//! real update.

use crate::submission::{StackReader as _, SubmitError};
use anneal_definition::PartlyEvaluated;
use anneal_provider_core::{AcceptRequest, Accepted, Prior, is_hosted};
use anneal_resource::{
    config::declared_config,
    ignore::{ignored_paths, keep_values},
};
use anneal_statemachine::{command::Definition, id::Text};
use tokio::runtime::Handle;

use super::{
    planned_change::ResourceInstances, planned_values::PlannedValues, planner::Planner,
    resource::evaluate,
};

impl Planner<'_> {
    /// Evaluates the properties that an update of the current instance would send.
    pub(super) fn evaluate_update(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
    ) -> Result<PartlyEvaluated, SubmitError> {
        let mut after = evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?;
        if let (Some((id, ..)), true) = (&instances.current, ignores_changes(definition))
            && let Some(applied) = self.applied_properties(*id)?
        {
            keep_values(
                &ignored_paths(Some(&definition.policy)),
                &applied,
                &mut after,
            );
        }
        Ok(after)
    }

    /// Returns whether the engine will skip the provider call for an update that only changes
    /// properties listed in `ignore_changes`. The call is still needed if the provider
    /// configuration has changed.
    pub(super) fn skips_ignored_update(
        &self,
        definition: &Definition,
        applied_body: &[u8],
    ) -> bool {
        let config = |body| declared_config(self.schema(&definition.type_name), body);
        ignores_changes(definition) && config(applied_body) == config(&definition.body)
    }

    /// Returns whether the change removes a path from `ignore_changes`. Removing a path causes an
    /// update even if no property has changed.
    pub(super) fn stops_ignoring(&self, name: &Text, definition: &Definition) -> bool {
        let stored = |stack| {
            self.replica()
                .desired(stack, self.stored_name(name))?
                .policy
                .clone()
        };
        let before = self.stack().and_then(stored).unwrap_or_default();
        let mut before = before.ignore_changes.iter();
        before.any(|path| !definition.policy.ignore_changes.contains(path))
    }

    /// Applies `ignore_changes` to a Terraform object: overwrites the ignored paths in `after` with
    /// the object's current values, so that the provider does not plan to revert them. Returns the
    /// state to plan from, if that state differs from `prior`.
    pub(super) fn accept_changes(
        &self,
        name: &Text,
        definition: &Definition,
        prior: Prior<'_>,
        after: &mut PartlyEvaluated,
    ) -> Option<Accepted> {
        let is_refreshed = self.refreshed.is_some() && is_hosted(&definition.type_name);
        if !is_refreshed || !ignores_changes(definition) {
            return None;
        }
        let paths = ignored_paths(Some(&definition.policy));
        let request = AcceptRequest {
            type_name: &definition.type_name,
            prior,
            properties: &after.properties,
            paths: &paths,
        };
        let call = self.call_provider(name, definition, async |it, ctx| {
            it.accept_changes(ctx, request).await
        });
        // If the call fails, the current values of the ignored properties stay unknown. The plan
        // may then show changes that the engine will not make.
        let accepted = Handle::current().block_on(call).ok()??;
        keep_values(&paths, &accepted.properties, after);
        Some(accepted)
    }
}

fn ignores_changes(definition: &Definition) -> bool {
    !definition.policy.ignore_changes.is_empty() && !definition.traits.is_reference()
}
