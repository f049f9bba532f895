//! Derives from a plan the actions that the state machine takes together with the difference.

use std::collections::{HashMap, HashSet};

use anneal_statemachine::{
    command::{Definition, Difference, MAX_PLANNED_ACTIONS, PlannedActions, ReplacementPolicy},
    id::{InstanceId, StackId},
};
use anneal_store::replica::Replica;

use super::{InstanceAction, PlannedInstance, RecordedDrift, StoredStack};
use crate::submit::{StackReader as _, SubmitError};

/// Returns the actions that `difference` alone would not cause or consent to.
///
/// # Errors
/// Returns an error if the actions do not fit in one log entry.
pub(super) fn planned_actions(
    replica: &Replica,
    stack: &StoredStack,
    instances: &[PlannedInstance],
    difference: &Difference,
) -> Result<PlannedActions, SubmitError> {
    let set = difference.set.iter();
    let set = set.filter_map(|it| Some((&*it.name, it.definition.as_ref()?)));
    let set: HashMap<&str, &Definition> = set.collect();
    let removed: HashSet<&str> = difference.remove.iter().map(|name| &**name).collect();
    let mut actions = PlannedActions::default();
    let mut forgotten = HashSet::new();
    let (mut deleted, mut deleted_first) = (HashSet::new(), Vec::new());
    for planned in instances {
        let Some(id) = planned.instance.map(InstanceId) else {
            continue;
        };
        let name = planned.name.as_str();
        let (is_redefined, creates_first) =
            compare(replica, StackId(stack.id), name, set.get(name).copied());
        match planned.action {
            _ if creates_first || planned.drift == Some(RecordedDrift::Vanished) => {}
            InstanceAction::Replace { .. } => deleted_first.push(id),
            InstanceAction::Delete if removed.contains(name) => drop(deleted.insert(id)),
            _ => {}
        }
        match planned.action {
            _ if planned.drift == Some(RecordedDrift::Vanished) => actions.vanished.push(id),
            InstanceAction::Forget => drop(forgotten.insert(name)),
            InstanceAction::Delete if !removed.contains(name) && stack.declared.contains(name) => {
                actions.destroy.push(id)
            }
            InstanceAction::Replace { is_forced: true } => actions.taint.push(id),
            // Leave the decision to the provider. The old object then stays usable if the create
            // fails and the change is reverted.
            InstanceAction::Replace { .. } if creates_first => {
                actions.destroy.push(id);
                actions.update.push(id);
            }
            InstanceAction::Replace { .. } => actions.replace.push(id),
            InstanceAction::Update if !is_redefined => actions.update.push(id),
            // The update writes nothing, but stores the refreshed attributes for the dependents.
            InstanceAction::Unchanged if planned.drift.is_some() => actions.update.push(id),
            _ => {}
        }
    }
    let forget = stack
        .instances
        .iter()
        .filter(|it| forgotten.contains(&*it.name));
    actions.forget.extend(forget.map(|it| InstanceId(it.id)));
    actions
        .taint
        .extend(removed_dependents(replica, deleted_first, deleted));
    if actions.count() > MAX_PLANNED_ACTIONS {
        return Err(SubmitError::Argument(format!(
            "the plan replaces, repairs or forgets more than {MAX_PLANNED_ACTIONS} objects: apply \
             it in parts with -target"
        )));
    }
    Ok(actions)
}

/// Returns the `deleted` instances that depend on the `replaced` instances, directly or through each
/// other. Tainting them makes the replacements wait for their deletion.
fn removed_dependents(
    replica: &Replica,
    mut replaced: Vec<InstanceId>,
    mut deleted: HashSet<InstanceId>,
) -> Vec<InstanceId> {
    let mut found = Vec::new();
    while let Some(id) = replaced.pop() {
        replica.read(|state| {
            let dependents = state
                .dependent_instances(id)
                .filter(|it| deleted.remove(it));
            // The state machine rejects a plan that taints a busy instance.
            let idle = dependents
                .filter_map(|it| state.instance(it))
                .filter(|it| it.row.is_restorable());
            for dependent in idle {
                found.push(dependent.id);
                replaced.push(dependent.id);
            }
        });
    }
    found
}

/// Returns whether the resource's body changes, and whether its replacement is created first.
fn compare(
    replica: &Replica,
    stack: StackId,
    name: &str,
    new: Option<&Definition>,
) -> (bool, bool) {
    let old = replica.desired(stack, name);
    let old_digest = old.as_ref().and_then(|old| old.definition);
    let old_policy = old.as_ref().and_then(|old| old.policy.as_deref());
    let policy = new.map(|new| &new.policy).or(old_policy);
    (
        new.is_some_and(|new| Some(new.digest) != old_digest),
        policy.is_some_and(|it| it.replacement == ReplacementPolicy::CreateFirst),
    )
}

/// Rejects a difference that would delete a stateful object whose deletion the plan does not show.
pub(super) fn check_deletions_are_planned(
    replica: &Replica,
    stack: &StoredStack,
    instances: &[PlannedInstance],
    difference: &Difference,
) -> Result<(), SubmitError> {
    let mut removed: HashSet<&str> = difference.remove.iter().map(|name| &**name).collect();
    for definition in difference
        .set
        .iter()
        .filter_map(|it| it.definition.as_ref())
    {
        if let Some(old) = &definition.policy.moved_from {
            removed.remove(&**old);
        }
    }
    let ends = |it: &&PlannedInstance| {
        matches!(it.action, InstanceAction::Delete | InstanceAction::Forget)
            || it.drift == Some(RecordedDrift::Vanished)
    };
    let listed: HashSet<u64> = instances
        .iter()
        .filter(ends)
        .filter_map(|it| it.instance)
        .collect();
    let unlisted = stack.instances.iter().find(|it| {
        removed.contains(&*it.name)
            && !it.is_deposed
            && !listed.contains(&it.id)
            && replica.read(|state| state.is_stateful(InstanceId(it.id)))
    });
    match unlisted {
        Some(instance) => Err(SubmitError::Argument(format!(
            "the change would delete {}, which the plan does not show; wait for the stack's \
             running operations to finish, and plan again",
            instance.name
        ))),
        None => Ok(()),
    }
}
