//! The rules for importing all objects of a Terraform state file.

use std::collections::BTreeSet;

use anneal_proto::v1;
use anneal_tf_modules::address::{ConfigResource, InstanceAddress, ResourceMode};
use anneal_tf_plan::{Action, ActionReason, Context, PlannedChanges, ResourceChange, State};
use anneal_tf_syntax::{Diagnostic, Diagnostics};

use crate::state_file;
use crate::stored::Stored;

/// Resource types without an external object, which can be deleted before their dependents.
const STATE_ONLY_TYPES: [&str; 2] = ["null_resource", "terraform_data"];

/// Returns the managed objects and the outputs of the state file.
pub(crate) fn read(
    bytes: &[u8],
    stored: &Stored<'_>,
    configuration: &v1::Configuration,
    context: Context<'_>,
) -> Result<State, Diagnostics> {
    if !stored.stack.instances.is_empty() {
        let error = Diagnostic::error("cannot import a state file into a stack that has objects")
            .with_detail(
                "To continue an earlier import, omit --import-state. Otherwise, import into a new \
             stack, or add `import` blocks for single objects.",
            );
        return Err(error.into());
    }
    if configuration.destroy || configuration.is_partial() {
        let error = Diagnostic::error("cannot import a state file with -destroy or a partial plan")
            .with_detail(
                "Import the whole state first, by running the command without -destroy, \
                -target, -exclude and -refresh-only.",
            );
        return Err(error.into());
    }
    let state = state_file::read(bytes, context)?;
    let tainted = state.resources.iter().filter(|(_, object)| object.tainted);
    let advice =
        "Replace the tainted object with `tofu apply`, or clear the taint with `tofu untaint`.";
    refuse(tainted.map(|it| it.0), "the object is tainted", advice)?;
    Ok(state)
}

/// Checks that the plan imports every object in the Terraform state file. Fails if an object is
/// missing from the configuration, or depends on values that are not known yet.
pub(crate) fn check_complete(plan: &PlannedChanges) -> Result<(), Diagnostics> {
    let deleted = plan
        .resources
        .iter()
        .filter(|it| it.action == Action::Delete);
    let advice = "Check that the state file belongs to this directory. If so, declare the resource \
                  again, or add a `removed` block with `destroy = false`.";
    let undeclared = deleted.map(|change| &change.address);
    refuse(undeclared, "the object is not in the configuration", advice)?;
    let objects = plan.prior_state.resources.keys();
    let managed = objects.filter(|it| it.resource.mode == ResourceMode::Managed);
    let advice = "Run `tofu apply` until the plan has no changes, and import the new state.";
    let deferred = managed.filter(|address| !plan.covers_instance(address));
    refuse(
        deferred,
        "the object depends on values that are not known yet",
        advice,
    )
}

/// Refuses the replacements of imported objects that the apply cannot perform as planned.
///
/// The plan cannot attach directives or ordering to an instance that does not exist yet. The engine
/// replaces an imported object only when its provider asks for that, and before it has imported the
/// object's dependents. `has_state` selects the objects that are imported from a state file, and
/// `has_permits` is set if the cluster can permit a replacement before the import.
pub(crate) fn check_replacements(
    plan: &PlannedChanges,
    has_state: impl Fn(&ResourceChange) -> bool,
    has_permits: bool,
) -> Result<(), Diagnostic> {
    let replaced = || (plan.resources.iter()).filter(|change| change.action.is_replace());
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
        } else if !is_state_file || !has_permits {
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

/// Refuses a plan that would create, update or replace an object.
pub(crate) fn check_unchanged(plan: &PlannedChanges) -> Result<(), Diagnostic> {
    let mut written = plan.resources.iter().filter(|change| writes(change));
    let Some(first) = written.next() else {
        return Ok(());
    };
    let others = match written.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let summary = format!("the import would change {}{others}", first.address);
    Err(Diagnostic::error(summary).with_detail(
        "Nothing was imported. Make the configuration match the state, or review the plan and \
         pass --accept-changes.",
    ))
}

/// Returns whether the change creates, updates or replaces an object. An update that only changes
/// which attributes are sensitive does not count, because the provider is not called.
fn writes(change: &ResourceChange) -> bool {
    match change.action {
        Action::Update => change.before.known_equals(&change.after) != Some(true),
        action => action == Action::Create || action.is_replace(),
    }
}

fn refuse<'a>(
    objects: impl Iterator<Item = &'a InstanceAddress>,
    reason: &str,
    advice: &'static str,
) -> Result<(), Diagnostics> {
    let errors = objects.map(|address| {
        Diagnostic::error(format!("cannot import {address}: {reason}")).with_detail(advice)
    });
    match errors.collect::<Diagnostics>() {
        errors if errors.is_empty() => Ok(()),
        errors => Err(errors),
    }
}
