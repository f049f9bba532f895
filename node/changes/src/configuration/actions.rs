//! Converts a Terraform plan to explicit actions on instances, such as forced replacements. The
//! state machine receives these actions together with the changed definitions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::submission::{StackReader as _, SubmitError};
use anneal_statemachine::{
    StateMachine,
    command::{
        ConfigurationSteps, Definition, DeletionPolicy, Difference, Directive, PlannedStep,
        ReplacementPolicy, StepActions,
    },
    id::{InstanceId, StackId},
};
use anneal_store::replica::Replica;

use super::{
    ConfigurationPlan, InstanceAction, PlannedInstance, RecordedDrift, StoredInstance, StoredStack,
    blocks, edits, order, records::Records, retained, type_change,
};

/// Maximum number of actions in a plan's `order` steps, and of instances in its `skip` list. Both
/// must fit in a single log entry and in the stack's database row.
const MAX_ORDERED_ACTIONS: usize = 100_000;

/// Maximum number of dependencies between the steps of a plan. The dependencies take space both in
/// the log entry and in the stack's database row.
const MAX_STEP_DEPENDENCIES: usize = 200_000;

/// The work that the state machine cannot infer from the changed definitions.
#[derive(Default)]
pub(super) struct ExplicitWork {
    pub(super) directives: Vec<(InstanceId, Directive)>,
    pub(super) steps: ConfigurationSteps,
}

/// Lists the work that `difference` does not imply, such as a forced replacement. `stack` must
/// include the `records`.
pub(super) fn explicit_work(
    replica: &Replica,
    stack: &StoredStack,
    records: &Records<'_>,
    plan: &ConfigurationPlan,
    difference: &Difference,
) -> ExplicitWork {
    let set = difference.set.iter();
    let set = set.filter_map(|it| Some((&*it.name, it.definition.as_ref()?)));
    let set: HashMap<&str, &Definition> = set.collect();
    let removed: HashSet<&str> = difference.remove.iter().map(|name| &**name).collect();
    let mut directives = Vec::new();
    let mut forgotten = HashSet::new();
    let mut created_first = HashSet::new();
    let tainted = stack.instances.iter().filter(|stored| stored.is_tainted);
    let tainted: HashMap<u64, &str> = tainted.map(|stored| (stored.id, &*stored.name)).collect();
    for planned in &plan.instances {
        let Some(id) = planned.instance.map(InstanceId) else {
            continue;
        };
        let name = planned.name.as_str();
        let new = set.get(name).copied();
        let creates_first = creates_first(replica, StackId(stack.id), name, new);
        created_first.extend(creates_first.then_some(id));
        if planned.clears_taint {
            directives.push((id, Directive::Unmark));
        }
        let directive = match planned.action {
            _ if planned.drift == Some(RecordedDrift::Vanished) => Directive::Recreate,
            _ if !plan.refreshed.is_empty() => continue,
            InstanceAction::Forget => {
                forgotten.insert(name);
                continue;
            }
            // A tainted object stays under its old name, where the new `destroy = false` would not
            // apply.
            InstanceAction::Replace { .. }
                if new.is_some_and(retains)
                    && tainted.get(&id.0).is_some_and(|old| *old != name) =>
            {
                Directive::Forget
            }
            InstanceAction::Replace { is_forced: true } => Directive::Taint,
            // Submit a create-before-destroy replacement as an update, with permission to delete
            // the old object. The provider will respond that the update requires a replacement.
            // Unlike a forced replacement, this leaves the old object usable if the create fails
            // and the user reverts the change.
            InstanceAction::Replace { .. } if creates_first => Directive::Update,
            InstanceAction::Replace { .. } => Directive::Replace,
            // A definition other than the applied one causes an update by itself.
            InstanceAction::Update if new.is_some_and(|new| !is_applied(replica, id, new)) => {
                continue;
            }
            InstanceAction::Update => Directive::Update,
            // The object needs no change. Schedule an update anyway: it leaves the object untouched,
            // and stores the refreshed or upgraded attributes for the dependents to read.
            InstanceAction::Unchanged if planned.drift.is_some() || planned.is_outdated => {
                Directive::Update
            }
            _ => continue,
        };
        directives.push((id, directive));
    }
    // An object that was replaced with `destroy = false` is kept, even if this plan lifts the setting.
    let is_kept = |stored: &StoredInstance| {
        stored.is_deposed && stored.is_retained && !plan.postponed.contains(&stored.id)
    };
    let forget = stack.instances.iter().filter(|stored| {
        forgotten.contains(&*stored.name) || is_kept(stored) || plan.gone.contains(&stored.id)
    });
    directives.extend(forget.map(|it| (InstanceId(it.id), Directive::Forget)));
    let is_declared = |name: &str| {
        set.contains_key(name) || (stack.declared.contains(name) && !removed.contains(name))
    };
    let restored = restored(replica, stack, plan, is_declared);
    directives.extend(restored.into_iter().map(|id| (id, Directive::Restore)));
    let mut steps = ConfigurationSteps {
        skip: skipped(replica, stack, plan, &set),
        host: plan.new_host.as_deref().map(Into::into),
        ..ConfigurationSteps::default()
    };
    (steps.skip).extend(plan.postponed.iter().copied().map(InstanceId));
    if plan.edit.is_some() {
        steps.skip.extend(edits::touched(stack, plan, difference));
    }
    if !plan.blocks.by_name.is_empty() {
        let mut blocks = blocks::collect(replica, stack, records, plan, &removed, &created_first);
        let change = type_change::Change {
            replica,
            stack: StackId(stack.id),
            records,
            plan,
            set: &set,
            is_declared: &is_declared,
        };
        type_change::mark(&change, &mut blocks);
        blocks.extend(postconditions(stack, plan, is_declared));
        steps.order = order_within_limits(blocks);
    }
    ExplicitWork { directives, steps }
}

/// Returns the postconditions of each changing block, as a dependent of that block. An object with
/// `create_before_destroy` thus stays until its successor and its dependents have passed theirs.
fn postconditions(
    stack: &StoredStack,
    plan: &ConfigurationPlan,
    is_declared: impl Fn(&str) -> bool,
) -> Vec<order::Block> {
    let deposed = stack.instances.iter().filter(|stored| stored.is_deposed);
    let planned = plan.instances.iter().map(|planned| &planned.name);
    let mut checks = BTreeMap::<usize, BTreeSet<String>>::new();
    for name in planned.chain(deposed.map(|stored| &stored.name)) {
        let check = format!("{name}:postcondition");
        if let Some(block) = plan
            .blocks
            .by_name
            .get(name)
            .filter(|_| is_declared(&check))
        {
            checks.entry(*block).or_default().insert(check);
        }
    }
    let blocks = checks.into_iter().map(|(block, names)| order::Block {
        dependencies: [block].into(),
        successors_used: (plan.blocks.successors_used.get(&block).cloned()).unwrap_or_default(),
        applied: names.iter().map(|name| name.as_str().into()).collect(),
        ..order::Block::default()
    });
    let (successors, removals) = (&plan.blocks.successors_read, &plan.blocks.removals_read);
    let reads = BTreeSet::from_iter(successors.keys().chain(removals.keys()));
    let reads = reads.into_iter().map(|name| {
        let names = [name.clone(), format!("{name}:postcondition")];
        let declared = names.iter().filter(|name| is_declared(name));
        order::Block {
            successors_used: successors.get(name).cloned().unwrap_or_default(),
            removals_read: removals.get(name).cloned().unwrap_or_default(),
            applied: declared.map(|name| name.as_str().into()).collect(),
            ..order::Block::default()
        }
    });
    blocks.chain(reads).collect()
}

/// Returns the instances that are being deleted, although the new plan keeps their objects or leaves
/// their resources out. These deletions must be cancelled.
fn restored(
    replica: &Replica,
    stack: &StoredStack,
    plan: &ConfigurationPlan,
    is_declared: impl Fn(&str) -> bool,
) -> Vec<InstanceId> {
    let planned = plan.instances.iter();
    let planned: HashMap<u64, _> = planned.filter_map(|it| Some((it.instance?, it))).collect();
    let is_used = |stored: &&StoredInstance| match planned.get(&stored.id) {
        Some(planned) => !ends_instance(planned),
        None => plan.retained.contains(&stored.name) || is_declared(&stored.name),
    };
    let is_restorable = |id: &InstanceId| {
        replica.read(|state| {
            (state.instance(*id)).is_some_and(|it| it.row.is_restorable_by_plan())
                || is_interrupted_removal(state, *id)
        })
    };
    let instances = stack.instances.iter();
    let unsettled = instances.filter(|it| !(it.is_settled || it.is_deposed || it.is_tainted));
    let used = unsettled.filter(is_used).map(|it| InstanceId(it.id));
    used.filter(is_restorable).collect()
}

/// Returns whether the instance's resource was removed, and a plan can cancel its deletion although
/// the outcome of the last call is unknown.
pub(super) fn is_interrupted_removal(state: &StateMachine, id: InstanceId) -> bool {
    let interrupted = (state.instance(id)).filter(|view| view.row.has_interrupted_deletion());
    let resource = interrupted.and_then(|view| state.resource(view.row.resource));
    resource.is_some_and(|resource| resource.desired.is_none())
}

/// Returns the instances that must not be updated because a partial plan, such as a targeted plan,
/// leaves them out.
///
/// The state machine normally updates an instance whenever a dependency's values change. The result
/// therefore lists the excluded dependents of the planned instances and of data sources, which are
/// evaluated again for every revision. The result also lists the excluded instances that have
/// pending work, whose drift is only recorded, whose definition is in `set` because a dependency
/// is removed, or that an earlier partial plan skipped.
fn skipped(
    replica: &Replica,
    stack: &StoredStack,
    plan: &ConfigurationPlan,
    set: &HashMap<&str, &Definition>,
) -> Vec<InstanceId> {
    if plan.retained.is_empty() {
        return Vec::new();
    }
    let refreshed = plan.refreshed.iter();
    let mut affected: HashSet<_> = refreshed.map(|read| InstanceId(read.instance)).collect();
    replica.read(|state| {
        let stack = state.stack(StackId(stack.id));
        let earlier = stack.and_then(|stack| stack.row.consent.plan.as_ref());
        affected.extend(earlier.into_iter().flat_map(|plan| &plan.skipped).copied());
    });
    for id in plan.instances.iter().filter_map(|it| it.instance) {
        replica.read(|state| affected.extend(state.dependent_instances(InstanceId(id))));
    }
    let instances = stack.instances.iter();
    let retained = instances.filter(|it| plan.retained.contains(&it.name));
    for stored in stack
        .instances
        .iter()
        .filter(|it| it.type_name.starts_with("data."))
    {
        let id = InstanceId(stored.id);
        replica.read(|state| affected.extend(state.dependent_instances(id).chain([id])));
    }
    let is_pending = |stored: &StoredInstance| {
        (!stored.is_settled || set.contains_key(&*stored.name)) && !stored.is_deposed
    };
    let skipped = retained.filter(|it| is_pending(it) || affected.contains(&InstanceId(it.id)));
    skipped.map(|it| InstanceId(it.id)).collect()
}

fn ends_instance(planned: &PlannedInstance) -> bool {
    matches!(
        planned.action,
        InstanceAction::Delete | InstanceAction::Forget
    ) || planned.drift == Some(RecordedDrift::Vanished)
}

fn retains(definition: &Definition) -> bool {
    definition.policy.deletion == DeletionPolicy::Retain
}

/// Orders the actions of `blocks`. If the steps are too large for the log, creates do not wait for
/// the deletions of their type, as in OpenTofu.
fn order_within_limits(mut blocks: Vec<order::Block>) -> Vec<PlannedStep> {
    let steps = order::steps(blocks.clone());
    let (ordered, waits) = order_size(&steps);
    if ordered <= MAX_ORDERED_ACTIONS && waits <= MAX_STEP_DEPENDENCIES {
        return steps;
    }
    for block in &mut blocks {
        block.creates = 0;
        block.frees_names = false;
        block.takes_names = false;
    }
    order::steps(blocks)
}

/// Returns the number of actions in `steps`, and of dependencies between them.
fn order_size(steps: &[PlannedStep]) -> (usize, usize) {
    let ordered = steps.iter().map(|step| match &step.actions {
        StepActions::DeleteFirst(ids) | StepActions::DeleteLast(ids) => ids.len(),
        StepActions::Apply(names) => names.len(),
    });
    let waits = steps.iter().map(|step| step.after.len());
    (ordered.sum(), waits.sum())
}

/// Rejects steps that do not fit in one log entry.
pub(super) fn check_size(steps: &ConfigurationSteps) -> Result<(), SubmitError> {
    let (ordered, waits) = order_size(&steps.order);
    let excess = if ordered > MAX_ORDERED_ACTIONS {
        format!(
            "the plan has more than {MAX_ORDERED_ACTIONS} actions whose order depends on a \
             deletion"
        )
    } else if waits > MAX_STEP_DEPENDENCIES {
        format!(
            "the plan has more than {MAX_STEP_DEPENDENCIES} dependencies between the resources \
             that it changes"
        )
    } else if steps.skip.len() > MAX_ORDERED_ACTIONS {
        return Err(SubmitError::Argument(format!(
            "more than {MAX_ORDERED_ACTIONS} resources depend on the changed objects but are left \
             out of the plan: add them with -target, or plan without -target"
        )));
    } else {
        return Ok(());
    };
    Err(SubmitError::Argument(format!(
        "{excess}: apply the configuration in parts with -target"
    )))
}

/// Returns whether `definition` was the last one applied to the instance, perhaps under another name.
fn is_applied(replica: &Replica, id: InstanceId, definition: &Definition) -> bool {
    replica
        .read(|state| (state.instance(id)).is_some_and(|it| it.row.definition == definition.digest))
}

/// Returns whether a replacement of `name` is created before the old object is deleted.
fn creates_first(replica: &Replica, stack: StackId, name: &str, new: Option<&Definition>) -> bool {
    let old = replica.desired(stack, name);
    let old_policy = old.as_ref().and_then(|old| old.policy.as_deref());
    let policy = new.map(|new| &new.policy).or(old_policy);
    policy.is_some_and(|it| it.replacement == ReplacementPolicy::CreateFirst)
}

/// Rejects a targeted plan that would continue a deletion outside its targets, or that would wait
/// forever for a postponed deletion.
pub(super) fn check_unfinished_deletions_are_targeted(
    replica: &Replica,
    stack: &StoredStack,
    plan: &ConfigurationPlan,
    difference: &Difference,
) -> Result<(), SubmitError> {
    let planned: HashSet<u64> = plan.instances.iter().filter_map(|it| it.instance).collect();
    let set = difference.set.iter().filter(|it| it.definition.is_some());
    let set: HashSet<&str> = set.map(|it| &*it.name).collect();
    let is_targeted = |name: &str| {
        !plan.retained.contains(name) && (set.contains(name) || stack.declared.contains(name))
    };
    let destroyed = (plan.instances.iter()).filter(|it| {
        matches!(
            it.action,
            InstanceAction::Delete | InstanceAction::Replace { .. }
        )
    });
    let destroyed: HashSet<u64> = destroyed.filter_map(|it| it.instance).collect();
    let uses_destroyed = |state: &StateMachine, id| {
        let instance = state.instance(InstanceId(id));
        instance.is_some_and(|it| it.row.requires.iter().any(|id| destroyed.contains(&id.0)))
    };
    let omitted = stack.instances.iter().find(|it| {
        if plan.postponed.contains(&it.id) {
            return replica.read(|state| uses_destroyed(state, it.id));
        }
        it.awaits_deletion
            && !(it.is_deposed || planned.contains(&it.id) || is_targeted(&it.name))
            && replica.read(|state| {
                let is_withdrawn = plan.retained.contains(&it.name)
                    && retained::can_withdraw_replacement(state, it);
                !is_withdrawn && state.is_stateful(InstanceId(it.id))
            })
    });
    match omitted {
        Some(instance) => Err(SubmitError::Argument(format!(
            "the plan omits {}, which an earlier apply is still deleting: include the address in \
             the plan, or plan without -target, -exclude and -refresh-only",
            instance.name
        ))),
        None => Ok(()),
    }
}

/// Guards against unreviewed data loss. Fails if `difference` would delete a stateful object, but
/// the plan does not list that deletion.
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
    let listed: HashSet<u64> = instances
        .iter()
        .filter(|it| ends_instance(it))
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the group and the prerequisites of each step that replaces `count` objects of a block.
    fn replace(count: usize) -> Vec<(u32, Vec<u32>)> {
        let block = order::Block {
            applied: (0..count).map(|at| at.to_string().into()).collect(),
            creates: count,
            replaced: (0..count as u64).map(InstanceId).collect(),
            ..order::Block::default()
        };
        let steps = order_within_limits(vec![block]).into_iter();
        steps.map(|step| (step.group, step.after)).collect()
    }

    #[test]
    fn read_follows_a_removal_unless_an_object_uses_the_removed_instance() {
        for (is_used_by_object, expected) in [(false, vec![vec![], vec![0]]), (true, vec![])] {
            let removing = order::Block {
                removed: vec![InstanceId(1)],
                is_in_use: true,
                is_used_by_object,
                ..order::Block::default()
            };
            let read = order::Block {
                applied: vec!["data.archive_file.zip".into()],
                removals_read: [0].into(),
                ..order::Block::default()
            };
            let steps = order_within_limits(vec![removing, read]).into_iter();
            assert_eq!(Vec::from_iter(steps.map(|step| step.after)), expected);
        }
    }

    #[test]
    fn creates_follow_the_deletions_of_their_type_unless_the_plan_is_too_large() {
        assert_eq!(replace(2), [(1, vec![]), (1, vec![])]);
        assert_eq!(replace(1), []);
        assert_eq!(replace(MAX_ORDERED_ACTIONS), []);
    }
}
