//! Keeps the apply of a partial plan from acting on the resources that the plan leaves out, because
//! of `-target`, `-exclude`, `-refresh-only` or a deferral.
//!
//! An earlier apply may have left work for such a *retained* resource. A resource without an object
//! is no longer declared, which is the `ConfigurationPlanner`'s job. This module takes the other
//! resources back to their applied definitions. The next plan that covers a resource declares the
//! resource again, and shows the remaining work.

use std::collections::{BTreeSet, HashMap, HashSet};

use crate::submission::{StackReader as _, SubmitError, restore_resource};
use anneal_statemachine::{
    StateMachine,
    command::{Definition, Difference},
    digest::{Digest, definition_digest},
    id::{InstanceId, StackId, Text},
    row::{ObservedState, Role},
};
use anneal_store::replica::Replica;

use super::{StoredInstance, StoredStack};

/// Adds the definitions of the `retained` resources that have pending work, or that depend on a
/// removed resource, to `difference`.
pub(super) fn withdraw_pending_work(
    replica: &Replica,
    stack: &StoredStack,
    retained: &BTreeSet<String>,
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    let removed: HashSet<&Text> = difference.remove.iter().collect();
    let survives = |name: &Text| stack.declared.contains(&**name) && !removed.contains(name);
    let instances = stack.instances.iter();
    let pending = instances.filter(|it| !it.is_deposed && !it.is_settled);
    let pending: HashMap<&str, u64> = pending.map(|it| (&*it.name, it.id)).collect();
    let renamed = difference.set.iter().filter_map(|set| {
        let old = set.definition.as_ref()?.policy.moved_from.clone()?;
        Some((old, set.name.clone()))
    });
    let renamed: HashMap<Text, Text> = renamed.collect();
    let has_all_references = |digest: Digest| {
        replica.read(|state| {
            let mut references = state.definition(digest).into_iter().flat_map(|it| it.1);
            references.all(|reference| survives(&reference.resource))
        })
    };
    for name in retained.iter().map(|name| Text::from(name.as_str())) {
        let desired = replica.desired(StackId(stack.id), &name);
        let Some(mut desired) = desired.filter(|_| survives(&name)) else {
            continue;
        };
        let pending = pending.get(&*name).map(|id| InstanceId(*id));
        if pending.is_none()
            && desired.depends_on.iter().all(survives)
            && (removed.is_empty() || desired.definition.is_none_or(has_all_references))
        {
            continue;
        }
        if let Some((digest, required)) = pending.and_then(|id| replica.read(|it| applied(it, id)))
        {
            desired.definition = Some(digest);
            desired.extras.edit(|extras| extras.depends_on = required);
        }
        let mut set = restore_resource(replica, name, desired)?;
        if let Some(definition) = &mut set.definition {
            definition.policy.moved_from = None;
            // The object must still be deleted before a dependency that only changes its name.
            let referenced = definition.references.iter().map(|it| &it.resource);
            let required = definition.depends_on.iter().chain(referenced);
            let moved = BTreeSet::from_iter(required.filter_map(|old| renamed.get(old).cloned()));
            definition.depends_on.retain(survives);
            definition.depends_on.extend(moved);
            retain_references(definition, survives);
        }
        difference.set.push(set);
    }
    Ok(())
}

/// Returns the definition that was last applied to an instance, and the resources that its object
/// uses without a reference. Returns `None` while the outcome of an action is open.
pub(super) fn applied(state: &StateMachine, id: InstanceId) -> Option<(Digest, Box<[Text]>)> {
    let row = state.instance(id)?.row;
    if row.assignment.is_some() || row.observed == ObservedState::Unknown {
        return None;
    }
    let owner = |id: &InstanceId| state.resource(state.instance(*id)?.row.resource);
    let owners = row.requires.iter().filter_map(owner);
    let mut names: BTreeSet<&Text> = owners.map(|resource| resource.name).collect();
    for reference in state.definition(row.definition)?.1 {
        names.remove(&reference.resource);
    }
    Some((row.definition, names.into_iter().cloned().collect()))
}

/// Drops the references to resources that leave the stack, such as a dependency whose replacement
/// could not be created. The definition can then no longer be evaluated, which is harmless because
/// the plan skips its instance.
pub(super) fn retain_references(definition: &mut Definition, survives: impl Fn(&Text) -> bool) {
    let references = &mut definition.references;
    if references.iter().all(|it| survives(&it.resource)) {
        return;
    }
    // References are stored by digest, and the digest covers only the body. Trailing whitespace
    // gives each selection of references its own digest, without changing the body's meaning.
    let selection = references.iter().map(|it| survives(&it.resource));
    let padding = selection.map(|is_kept| if is_kept { b' ' } else { b'\n' });
    definition.body = definition.body.iter().copied().chain(padding).collect();
    definition.digest = definition_digest(&definition.type_name, &definition.body);
    references.retain(|it| survives(&it.resource));
}

/// Returns whether the instance awaits a replacement that stops if a plan leaves the resource out.
pub(super) fn can_withdraw_replacement(state: &StateMachine, stored: &StoredInstance) -> bool {
    let Some(row) = state.instance(InstanceId(stored.id)).map(|it| it.row) else {
        return false;
    };
    if row.is_restorable_by_plan() && row.assignment.is_none() {
        return !stored.is_tainted;
    }
    if row.role == Role::Current {
        return !row.delete_begun && row.assignment.is_none();
    }
    let desired = state.resource(row.resource).and_then(|it| it.desired);
    row.is_restorable() && desired.is_some_and(|it| it.definition != Some(row.definition))
}
