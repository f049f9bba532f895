//! Limits the replacements of objects that engines import, by adopting each in place of its create.
//!
//! Release 0.4.0 imported a whole state file in this way, and a stack may still hold such an import.

use std::collections::BTreeSet;

use anneal_tf_modules::address::ConfigResource;
use anneal_tf_plan::{Action, ActionReason, PlannedChanges, ResourceChange};
use anneal_tf_syntax::Diagnostic;

use crate::stored::Stored;

/// Resource types without an external object, which can be deleted before their dependents.
const STATE_ONLY_TYPES: [&str; 2] = ["null_resource", "terraform_data"];

/// Refuses the replacements of imported objects that the apply cannot perform as planned.
///
/// The plan cannot attach directives or ordering to an instance that does not exist yet. The engine
/// replaces an imported object only when its provider asks for that, and before it has imported the
/// object's dependents. `is_recorded` selects the objects that the plan records itself, which have no
/// such limits.
pub(crate) fn check_replacements(
    plan: &PlannedChanges,
    stored: &Stored<'_>,
    is_recorded: impl Fn(&ResourceChange) -> bool,
) -> Result<(), Diagnostic> {
    let has_state = |change: &ResourceChange| {
        let name = change.address.to_resource_name();
        change.import_id.is_none() && stored.unfinished_import(&name).is_some()
    };
    let replaced = || {
        let changes = plan.resources.iter();
        changes.filter(|change| change.action.is_replace() && !is_recorded(change))
    };
    let blocks: BTreeSet<_> = replaced()
        .filter(|change| has_state(change))
        .map(|change| change.address.config_resource())
        .collect();
    let mut needed: BTreeSet<&ConfigResource> = BTreeSet::new();
    let mut pending = Vec::from_iter(&blocks);
    while let Some(block) = pending.pop() {
        let direct = plan
            .dependencies
            .get(block)
            .into_iter()
            .flat_map(|all| all.iter());
        pending.extend(direct.filter(|dependency| needed.insert(dependency)));
    }
    for change in replaced() {
        let is_state_file = has_state(change);
        let type_name = &change.address.resource.type_name;
        let previous = change.previous_address.as_ref();
        let is_converted = previous.is_some_and(|old| old.resource.type_name != *type_name);
        let reason = if !is_state_file && change.import_id.is_none() && !is_converted {
            continue;
        } else if !is_state_file {
            "the plan also replaces the object"
        } else if change.reason != Some(ActionReason::ReplaceBecauseCannotUpdate) {
            "-replace or `replace_triggered_by` also replaces the object"
        } else if change.action == Action::DeleteThenCreate
            && !STATE_ONLY_TYPES.contains(&&**type_name)
            && needed.contains(&change.address.config_resource())
        {
            "the plan also replaces the object and an object that depends on it"
        } else if change.action == Action::CreateThenDelete
            && !STATE_ONLY_TYPES.contains(&&**type_name)
            && (plan.dependencies.values())
                .any(|all| all.contains(&change.address.config_resource()))
        {
            "the plan also replaces the object, which must outlive the update of a dependent"
        } else if !STATE_ONLY_TYPES.contains(&&**type_name) && follows_rename(plan, change) {
            "the plan also replaces the object, and renames an object that it depends on"
        } else {
            continue;
        };
        let summary = format!("cannot import {}: {reason}", change.address);
        return Err(Diagnostic::error(summary).with_detail(
            "Import the object without the cause of its replacement, and replace it in a later \
             apply.",
        ));
    }
    Ok(())
}

/// Returns whether `change` copies a string that the update of a dependency changes. That update
/// precedes the import, after which the provider may no longer find the object.
fn follows_rename(plan: &PlannedChanges, change: &ResourceChange) -> bool {
    let Some(dependencies) = plan.dependencies.get(&change.address.config_resource()) else {
        return false;
    };
    let own = BTreeSet::from_iter(changed_strings(change));
    let updates = plan.resources.iter().filter(|other| {
        other.action == Action::Update
            && !STATE_ONLY_TYPES.contains(&&*other.address.resource.type_name)
            && dependencies.contains(&other.address.config_resource())
    });
    updates
        .flat_map(changed_strings)
        .any(|strings| own.contains(&strings))
}

/// Returns the old and the new value of each string attribute that changes to a known value.
fn changed_strings(change: &ResourceChange) -> impl Iterator<Item = (&str, &str)> {
    change.before.entries().iter().filter_map(|(name, old)| {
        let (old, new) = (old.as_str()?, change.after.get(name)?.as_str()?);
        (old != new).then_some((old, new))
    })
}
