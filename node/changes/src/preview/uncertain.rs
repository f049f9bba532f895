//! Handles property values that are known only after apply. Such a value may force a replacement.
//! To avoid reporting replacements needlessly, this module also determines which values are certain
//! to stay the same.

use std::collections::BTreeSet;

use crate::submission::{SubmitError, property_path};
use anneal_definition::{KnownValue, Lookup as _, PartlyEvaluated};
use anneal_provider_core::{OnChange, PlannedAction, PropertyPath, Values, is_hosted};
use anneal_statemachine::command::{Definition, Reference, ReplacementPolicy};
use serde_json::Value as Json;

use super::{
    NESTED_TYPE,
    change::relative_pointer,
    planned_change::{PlannedChange, ResourceInstances},
    planned_values::PlannedValues,
    planner::Planner,
    resource::{evaluate, prior_state},
};

/// A dummy value that replaces an unknown property value in a request to a provider. The provider's
/// plan then shows whether changing that property would replace the object.
const DIFFERENT_VALUE: &str = "(known after apply)";

impl Planner<'_> {
    /// Sets `may_be_replaced` if the replacement of the object depends on an unknown value.
    pub(super) fn plan_possible_replacement(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        if change.has_unknown_values && matches!(change.action, "update" | "replace") {
            self.plan_unknown_properties(definition, instances, change)?;
        }
        if matches!(change.action, "unchanged" | "update") && self.may_cascade(definition) {
            change.note_possible_replacement(
                "this resource cannot be updated in place, and references an object that is \
                 replaced"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn plan_unknown_properties(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let sources: Vec<&PlannedChange> = self
            .unknown_references(definition)
            .filter_map(|reference| Some(&self.planned(&reference.resource)?.0))
            .collect();
        change.follows_replacement =
            (sources.iter()).any(|it| it.action == "replace" || it.follows_replacement);
        let after = self.evaluate_update(definition, instances)?;
        let unknown = after.unknown.iter();
        let unknown: Vec<_> = unknown
            .map(|pointer| property_path(&after.properties, pointer))
            .collect();
        if change.action == "replace" {
            // Some providers plan a replacement whenever a value is unknown, although the value may
            // turn out unchanged. If unknown values are the only cause, downgrade "replace" to "may
            // be replaced". Do not downgrade if a referenced object is being created or replaced.
            let is_unknown =
                |path: &PropertyPath| (unknown.iter()).any(|it| it.covers(path) || path.covers(it));
            let has_new_source =
                (sources.iter()).any(|it| matches!(it.action, "create" | "replace"));
            if has_new_source || change.forcing.is_empty() || !change.forcing.iter().all(is_unknown)
            {
                return Ok(());
            }
        } else {
            let names = unknown.iter().filter_map(PropertyPath::top).collect();
            change.forcing = self.forcing_if_changed(definition, instances, &after, &names)?;
            if change.forcing.is_empty() {
                return Ok(());
            }
        }
        let paths: Vec<String> = change.forcing.iter().map(PropertyPath::to_string).collect();
        change.note_possible_replacement(format!(
            "{} cannot be changed in place; {}",
            paths.join(", "),
            self.describe_unknown(definition)
        ));
        Ok(())
    }

    /// Returns the properties in `names` that would force a replacement if their values changed.
    /// Not needed for Terraform types, whose providers include this information in their plans.
    pub(super) fn forcing_if_changed(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        after: &PartlyEvaluated,
        names: &BTreeSet<&str>,
    ) -> Result<Vec<PropertyPath>, SubmitError> {
        let is_planned_locally =
            !is_hosted(&definition.type_name) && !definition.traits.is_reference();
        let Some((id, row, _)) = instances.current.as_ref().filter(|_| is_planned_locally) else {
            return Ok(Vec::new());
        };
        let with_effect = |effect: OnChange| -> Vec<PropertyPath> {
            let schema = self.schema(&definition.type_name);
            let declared = names.iter().filter_map(|name| schema?.property(name));
            let matching = declared.filter(|property| property.update == effect);
            matching
                .map(|it| PropertyPath::property(&it.name))
                .collect()
        };
        let immutable = with_effect(OnChange::Replace);
        if !immutable.is_empty() {
            return Ok(immutable);
        }
        // The schema alone cannot rule out a replacement, because the outcome can depend on other
        // properties, such as an update policy. To find out, set each property in `names` to a
        // dummy value and ask the provider to plan that update.
        let mut probe = PartlyEvaluated {
            unknown: Vec::new(),
            ..after.clone()
        };
        let different = |name: &&str| ((*name).to_owned(), Json::from(DIFFERENT_VALUE));
        probe.properties.extend(names.iter().map(different));
        let (before, private) = (self.applied_properties(*id)?, self.private(*id)?);
        let prior = prior_state(row, before.as_ref(), &private);
        Ok(match self.provider_plan(definition, Some(prior), &probe) {
            Ok((PlannedAction::Replace { because }, _)) => because,
            Ok(_) => Vec::new(),
            Err(_) => with_effect(OnChange::Depends),
        })
    }

    /// Returns whether the delete-before-create replacement of a dependency might also delete this
    /// object. That can happen even if none of the referenced values changes.
    fn may_cascade(&self, definition: &Definition) -> bool {
        let may_delete_first = |reference: &Reference| {
            let name = &reference.resource;
            self.planned(name).is_some_and(|(change, _)| {
                let is_replaced = match change.action {
                    "create" => !self.instances(name).deposed.is_empty(),
                    action => action == "replace" || change.may_be_replaced,
                };
                is_replaced && self.policy(name).replacement != ReplacementPolicy::CreateFirst
            })
        };
        definition.traits.replace_only && definition.references.iter().any(may_delete_first)
    }

    /// Fills in predictable attribute values that are missing from the provider's plan. Applies
    /// only to existing objects of non-Terraform types.
    pub(super) fn plan_known_values(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let is_managed = !is_hosted(&definition.type_name)
            && !definition.traits.is_reference()
            && !definition.policy.read_only;
        let current = instances.current.as_ref();
        let current = current.filter(|(.., type_name)| *type_name == definition.type_name);
        let (Some((id, ..)), Some(schema), true, "create" | "update" | "replace") = (
            current,
            self.schema(&definition.type_name),
            is_managed,
            change.action,
        ) else {
            return Ok(());
        };
        let after = if change.may_change_id() {
            evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?
        } else {
            self.evaluate_update(definition, instances)?
        };
        if *definition.type_name == *NESTED_TYPE {
            plan_nested_values(&after, change);
            self.mark_secret_attributes(definition, &after, change);
            return Ok(());
        }
        let before = self.applied_properties(*id)?.unwrap_or_default();
        // Some attributes mirror an immutable property of the same name, such as a file's `path`.
        // If that property is unchanged, the attribute is known to stay the same.
        let is_kept = |name: &&String| {
            let is_immutable = schema.property(name).map(|it| it.update) == Some(OnChange::Replace);
            let value = after.properties.get(*name).filter(|it| !it.is_null());
            is_immutable && is_known(&after, name) && value.is_some() && value == before.get(*name)
        };
        let attributes = schema.attributes.iter().map(|attribute| &attribute.name);
        change.kept_attributes = attributes.filter(is_kept).cloned().collect();
        Ok(())
    }

    fn unknown_references<'p>(
        &'p self,
        definition: &'p Definition,
    ) -> impl Iterator<Item = &'p Reference> {
        let lookup = PlannedValues::new(self);
        definition.references.iter().filter(move |reference| {
            let found = match &reference.attribute {
                Some(attribute) => lookup.attribute(&reference.resource, attribute),
                None => lookup.reference_id(&reference.resource),
            };
            found.is_none()
        })
    }

    /// Returns a message that lists the references whose values are unknown.
    pub(super) fn describe_unknown(&self, definition: &Definition) -> String {
        let names: Vec<String> = self
            .unknown_references(definition)
            .map(|reference| match &reference.attribute {
                Some(attribute) => format!("{attribute} of {}", reference.resource),
                None => format!("the id of {}", reference.resource),
            })
            .collect();
        if names.is_empty() {
            return "uses an output of another stack that is known after apply".to_owned();
        }
        format!("uses values known after apply: {}", names.join(", "))
    }
}

fn is_known(after: &PartlyEvaluated, property: &str) -> bool {
    let mut unknown = after.unknown.iter();
    unknown.all(|pointer| relative_pointer(pointer, property).is_none())
}

/// Predicts the outputs of a nested template or group, and whether its `get_resource` value may
/// change.
///
/// The compiler represents the template or group as a resource whose `attributes` property holds
/// the outputs. Each known output is copied to `change`, even if other outputs are unknown.
fn plan_nested_values(after: &PartlyEvaluated, change: &mut PlannedChange) {
    let unknown: Vec<&str> = (after.unknown.iter())
        .filter_map(|pointer| relative_pointer(pointer, "attributes"))
        .collect();
    let outputs = after.properties.get("attributes").and_then(Json::as_object);
    let known = outputs.into_iter().flatten().filter(|(name, _)| {
        (unknown.iter()).all(|pointer| relative_pointer(pointer, name).is_none())
    });
    let known: Values = known.map(|(name, it)| (name.clone(), it.clone())).collect();
    change.attributes = Some(known);
    change.id_may_change = change.properties.iter().any(|name| name == "reference_id");
    let id = after.properties.get("reference_id");
    if let Some(id) = id.filter(|id| change.id_may_change && id.is_string()) {
        let mut sensitive = after.sensitive.iter();
        change.reference_id = Some(KnownValue {
            value: id.clone(),
            sensitive: sensitive.any(|it| relative_pointer(it, "reference_id").is_some()),
        });
    }
}
