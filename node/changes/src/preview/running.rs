//! Plans the action that follows a create or update that is still running, or whose outcome is
//! unknown. The stored values of the instance do not reflect such an action yet.

use std::collections::BTreeSet;

use crate::submission::{StackReader as _, SubmitError};
use anneal_statemachine::{command::Definition, row::Action};

use super::{
    planned_change::{PlannedChange, ResourceInstances, unfinished_action},
    planned_values::PlannedValues,
    planner::Planner,
    resource::{changed_properties, evaluate},
};

impl Planner<'_> {
    /// Extends `change` so that it covers every outcome of the instance's unfinished action.
    pub(super) fn plan_after_unfinished_action(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let Some((_, row, _)) = &instances.current else {
            return Ok(());
        };
        let is_managed = !definition.policy.read_only && !definition.traits.is_reference();
        let Some(effect) = unfinished_action(row).filter(|_| is_managed) else {
            return Ok(());
        };
        let is_create = effect.action == Action::Create && !row.seen_present;
        if change.action == "take_back" || (is_create && definition.traits.derived_id) {
            return Ok(());
        }
        let running = self.replica().definition(effect.definition)?;
        let before = evaluate(self.evaluator, &running.body, &self.values())?.properties;
        let after = self.evaluate_update(definition, instances)?;
        let has_same_inputs = (self.referenced_changes(definition))
            .all(|source| matches!(source.action, "unchanged" | "create"));
        let changed = changed_properties(&before, &after);
        if effect.definition == definition.digest && (has_same_inputs || changed.is_empty()) {
            if is_create && change.action != "create" {
                *change = self.plan_create(definition, false, &PlannedValues::new(self))?;
                change
                    .add_reason("an earlier create has not finished; no second object is created");
            }
            return Ok(());
        }
        if is_create {
            // The provider cannot plan without a stored object. The earlier create may also fail,
            // so a create remains possible even if every change could be made in place.
            *change = PlannedChange::new("update");
            change.note_possible_replacement("an earlier create has not finished".to_owned());
        } else if matches!(change.action, "unchanged" | "update") && !change.may_be_replaced {
            let names = changed.iter().map(String::as_str).collect();
            change.forcing = self.forcing_if_changed(definition, instances, &after, &names)?;
            change.may_be_replaced = !change.forcing.is_empty();
            change.action = "update";
            change.attributes.get_or_insert_default();
            change.add_reason("an earlier update with other values has not finished");
        }
        let listed: BTreeSet<String> = change.properties.drain(..).collect();
        let (unlisted, values) = (&changed - &listed, (before, after));
        let (type_name, body) = (&running.type_name, &running.body);
        let shown =
            self.displayed_changes(definition, (type_name, body), &unlisted, values, Vec::new())?;
        change.changes.extend(shown);
        change.properties = (&changed | &listed).into_iter().collect();
        Ok(())
    }
}
