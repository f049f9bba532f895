//! Plans the actions that a stack needs regardless of its template: retries, drift repairs, held
//! actions, and replacements that an operator requested.

use std::collections::{BTreeSet, HashSet};

use crate::submission::{SubmitError, property_path};
use anneal_definition::PartlyEvaluated;
use anneal_provider_core::is_hosted;
use anneal_resource::mask::MaskedDifference;
use anneal_statemachine::{
    command::{Definition, DriftPolicy},
    id::{InstanceId, Text},
    outcome::HoldReason,
    row::{InstanceRow, ObservedState, ReportedDrift},
};

use super::{
    actual::show_actual,
    observe::{Observations, drift_of},
    planned_change::{PlannedChange, ResourceInstances},
    planned_values::PlannedValues,
    planner::Planner,
    read_only::ResultCache,
    resource::evaluate,
};

const HEALTHY: ObservedState = ObservedState::Present { healthy: true };
const UNFINISHED: &str = "an earlier update or repair has not completed";
const DRIFT_UNDONE: &str = "the drift was undone, so the replacement that was waiting for approval \
    is no longer needed";

/// The inputs of a plan that come from neither the submitted change nor storage: objects and data
/// sources read during planning, and replacements that the operator requested.
pub(super) struct LiveState<'a> {
    pub(super) observations: Observations<'a>,
    pub(super) results: ResultCache,
    /// Resources to replace even if their definitions are unchanged.
    pub(super) forced: HashSet<Text>,
    /// The name prefix of the resources whose drift is repaired even if the stack only reports it.
    pub(super) converged: Option<&'a str>,
}

impl Planner<'_> {
    /// Returns the instance's drift, if any. Uses the observation from this plan's refresh if there
    /// is one, and otherwise the drift recorded in `row`.
    pub(super) fn drift(&self, id: InstanceId, row: &InstanceRow) -> Option<ReportedDrift> {
        match self.live.as_ref()?.observations.item(id) {
            Some(item) => drift_of(&item.observation),
            None => row.drift.filter(|drift| !drift.is_mark()),
        }
    }

    /// Returns whether drift is repaired under the policy that applies after the change.
    fn repairs_drift(&self, name: &str, definition: &Definition) -> bool {
        let policy = &definition.policy;
        let converged = self.live.as_ref().and_then(|live| live.converged);
        let default = if policy.read_only {
            DriftPolicy::Report
        } else if converged.is_some_and(|prefix| name.starts_with(prefix)) {
            DriftPolicy::Heal
        } else {
            self.options.drift
        };
        policy.drift.unwrap_or(default) == DriftPolicy::Heal
    }

    /// Returns whether the current instance needs an update for a reason other than changed
    /// properties, such as drift or `always_update`.
    pub(super) fn needs_update(
        &self,
        name: &Text,
        definition: &Definition,
        instances: &ResourceInstances,
    ) -> bool {
        let (Some((id, row, _)), Some(_)) = (&instances.current, &self.live) else {
            return false;
        };
        row.fingerprint.is_none()
            || row.observed != HEALTHY
            || definition.policy.always_update
            || self.stops_ignoring(name, definition)
            || (self.imported_ids.contains_key(name)
                && self.drift(*id, row) == Some(ReportedDrift::Vanished))
            || (self.drift(*id, row).is_some() && self.repairs_drift(name, definition))
    }

    /// Adds to `change` the actions that the resource needs even if its definition is unchanged,
    /// such as a drift repair or a retry.
    pub(super) fn plan_pending_work(
        &self,
        name: &Text,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let Some(live) = &self.live else {
            return Ok(());
        };
        if definition.policy.read_only {
            return self.plan_read_only(name, definition, instances, change);
        }
        let Some((id, row, _)) = &instances.current else {
            return Ok(());
        };
        let drift = self.drift(*id, row);
        if matches!(change.action, "unchanged" | "update") {
            let is_forced = live.forced.contains(name);
            let is_undone =
                !is_forced && self.is_held_drift_undone(definition, instances, change)?;
            match self.replacement_reason(name, definition, instances, is_forced) {
                Some(_) if is_undone => DRIFT_UNDONE.clone_into(&mut change.reason),
                Some(reason) => self.plan_certain_replacement(definition, reason, change)?,
                None if change.action == "unchanged" => {}
                None if drift.is_some() => self.plan_repair(name, definition, instances, change)?,
                None => self.plan_retry(definition, instances, change),
            }
        }
        if change.action == "replace" && drift.is_some() && !is_hosted(&definition.type_name) {
            let after = evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?;
            for difference in self.overwritten(*id, &after) {
                let path = property_path(&after.properties, &difference.path);
                if (change.properties.iter()).any(|it| path.top() == Some(it.as_str())) {
                    show_actual(
                        &mut change.changes,
                        &self.displayed_difference(difference, &after),
                    );
                }
            }
        }
        change.is_forced = live.forced.contains(name) && change.action == "replace";
        change.drifted |= drift.is_some();
        change.repairs_drift = drift.is_some() && self.repairs_drift(name, definition);
        if change.is_forced && (row.assignment.is_some() || row.observed == ObservedState::Unknown)
        {
            return Err(SubmitError::Argument(format!(
                "cannot replace {name} while its last action is still running or has an unknown \
                 outcome; run `anneal stack explain`, and try again"
            )));
        }
        change.is_only_repair = change.repairs_drift
            && !change.is_forced
            && !self.is_redefined(name, definition)
            && (self.referenced_changes(definition)).all(|it| it.action == "unchanged");
        // Record the loss of a re-declared object before the change. Otherwise the resource would
        // settle at once, and its dependents would receive the id of the missing object.
        change.is_only_repair |=
            change.repairs_drift && instances.awaits_deletion && self.vanished(*id).is_some();
        if let (Some(drift), "unchanged") = (drift, change.action) {
            change.reason = format!(
                "{}; the drift is only reported, not \
                repaired",
                describe(drift)
            );
        }
        Ok(())
    }

    /// Returns whether a replacement that awaits approval has become unnecessary. This happens if
    /// the replacement was meant to repair drift, and the drift has since disappeared.
    ///
    /// The next submission then tries an in-place update instead. If the provider still requires a
    /// replacement, approval is requested again.
    fn is_held_drift_undone(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &PlannedChange,
    ) -> Result<bool, SubmitError> {
        let (Some((id, row, _)), Some(live), Some(HoldReason::Replacement { .. })) =
            (&instances.current, &self.live, &instances.hold)
        else {
            return Ok(false);
        };
        // The second condition handles Terraform objects. They are refreshed while their update is
        // planned, so the result is in `change` instead of `observations`.
        let is_in_sync = live.observations.is_held_in_sync(*id)
            || (is_hosted(&definition.type_name) && change.plan_error.is_none() && !change.drifted);
        let changes_nothing = change.action == "update"
            && change.properties.is_empty()
            && !change.may_be_replaced
            && row.definition == definition.digest
            && !definition.policy.always_update;
        let is_healthy = row.observed == HEALTHY && !row.drift.is_some_and(ReportedDrift::is_mark);
        Ok(is_in_sync && changes_nothing && is_healthy && self.applied_properties(*id)?.is_some())
    }

    /// Returns the reason for replacing the object regardless of the provider's plan, for example
    /// because the object was marked unhealthy. Returns `None` if no such reason applies.
    fn replacement_reason(
        &self,
        name: &Text,
        definition: &Definition,
        instances: &ResourceInstances,
        is_forced: bool,
    ) -> Option<String> {
        let (_, row, _) = instances.current.as_ref()?;
        if is_forced {
            return Some("replacement requested".to_owned());
        }
        if row.drift.is_some_and(ReportedDrift::is_mark) {
            return Some("marked unhealthy".to_owned());
        }
        let Some(HoldReason::Replacement { reason, .. }) = &instances.hold else {
            return None;
        };
        // An earlier update found that the object must be replaced, and the replacement awaits
        // approval. Reuse that result, unless the definition or a referenced resource changes.
        let has_same_inputs = !self.is_redefined(name, definition)
            && (self.referenced_changes(definition)).all(|it| it.action == "unchanged");
        has_same_inputs.then(|| reason.to_string())
    }

    fn plan_certain_replacement(
        &self,
        definition: &Definition,
        reason: String,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        (change.action, change.reason) = ("replace", reason);
        change.may_be_replaced = false;
        let after = evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?;
        self.plan_replacement_attributes(definition, &after, change);
        self.mark_secret_attributes(definition, &after, change);
        Ok(())
    }

    /// Adjusts a planned update if the object has drifted. For example, a vanished object must be
    /// created again. An update always repairs drift, regardless of the drift policy.
    fn plan_repair(
        &self,
        name: &str,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let Some((id, row, _)) = &instances.current else {
            return Ok(());
        };
        let Some(drift) = self.drift(*id, row) else {
            return Ok(());
        };
        let lookup = PlannedValues::new(self);
        let mut reason = describe(drift).to_owned();
        let is_only_repaired =
            row.definition == definition.digest && self.repairs_drift(name, definition);
        match drift {
            // The object is gone, so plan a create.
            //
            // Exception: keep a "may be replaced" change unless it is purely a drift repair. That
            // update can start before the cluster records that the object is gone, so the provider
            // may still demand a replacement.
            ReportedDrift::Vanished if !change.may_be_replaced || is_only_repaired => {
                *change = self.plan_create(definition, false, &lookup)?;
            }
            // A missing fingerprint means that the last action on the object did not finish. That
            // action may have caused the apparent drift, so report the unfinished action as the
            // reason.
            ReportedDrift::Changed if row.fingerprint.is_none() => reason = UNFINISHED.to_owned(),
            ReportedDrift::Unhealthy => change.note_possible_replacement(reason.clone()),
            _ => {}
        }
        let after = evaluate(self.evaluator, &definition.body, &lookup)?;
        let differences = self.overwritten(*id, &after);
        let paths: Vec<_> = (differences.iter())
            .map(|it| property_path(&after.properties, &it.path))
            .collect();
        let drifted: BTreeSet<&str> = paths.iter().filter_map(|path| path.top()).collect();
        if !drifted.is_empty() && !change.may_be_replaced {
            change.forcing = self.forcing_if_changed(definition, instances, &after, &drifted)?;
            if !change.forcing.is_empty() {
                reason += ", and the provider may be unable to repair the drift in place";
                change.note_possible_replacement(reason.clone());
            }
        }
        let mut shown: BTreeSet<String> = change.properties.iter().cloned().collect();
        // The changes of a Terraform object already start from its refreshed state.
        let is_refreshed = |top| is_hosted(&definition.type_name) && shown.contains(top);
        for (difference, path) in differences.iter().zip(&paths) {
            if path.top().is_some_and(|top| !is_refreshed(top)) {
                show_actual(
                    &mut change.changes,
                    &self.displayed_difference(difference, &after),
                );
            }
        }
        shown.extend(drifted.into_iter().map(str::to_owned));
        change.properties = shown.into_iter().collect();
        if change.reason.is_empty() {
            change.reason = reason;
        }
        Ok(())
    }

    /// Returns the drift that applying `after` overwrites. A drifted value that the template now
    /// declares needs no repair.
    fn overwritten(&self, id: InstanceId, after: &PartlyEvaluated) -> Vec<&MaskedDifference> {
        let declared = serde_json::Value::from(after.properties.clone());
        let is_overwritten = |it: &&MaskedDifference| {
            let found = serde_json::from_str::<serde_json::Value>(&it.found);
            !found.is_ok_and(|found| declared.pointer(&it.path) == Some(&found))
        };
        let found = self
            .live
            .iter()
            .flat_map(|it| it.observations.differences(id));
        found.filter(is_overwritten).collect()
    }

    /// Records in `change` why the resource is updated, if the cause is an earlier failure or a
    /// policy.
    fn plan_retry(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) {
        let Some((_, row, _)) = &instances.current else {
            return;
        };
        let is_reverted = |name: &Text| {
            let planned = self.planned(name);
            planned.is_some_and(|(it, _)| it.action == "take_back")
        };
        match (&instances.hold, row.observed) {
            _ if change.may_be_replaced => {}
            (Some(HoldReason::Cascade(source)), _) if !is_reverted(source) => {
                change.note_possible_replacement(format!("{source} is being replaced"));
            }
            (_, ObservedState::Present { healthy: false }) => {
                change.note_possible_replacement(describe(ReportedDrift::Unhealthy).to_owned());
            }
            _ if !change.reason.is_empty() => {}
            _ if row.fingerprint.is_none() || row.observed != HEALTHY => {
                UNFINISHED.clone_into(&mut change.reason);
            }
            _ if definition.policy.always_update => {
                "this resource is updated on every apply, even if \
                 unchanged"
                    .clone_into(&mut change.reason);
            }
            _ => {}
        }
    }
}

fn describe(drift: ReportedDrift) -> &'static str {
    match drift {
        ReportedDrift::Vanished => "the object no longer exists",
        ReportedDrift::Changed => "the object was changed outside Anneal",
        _ => "the object is unhealthy",
    }
}
