//! Collects the data to commit when a plan is applied: approvals for the plan's destructive
//! actions, and the drift that planning observed. The planned repairs start only once that drift is
//! committed.

use anneal_statemachine::{
    StateMachine,
    command::{Approval, Definition, DeletionPolicy, DriftObservation, ObserveItem},
    id::{InstanceId, Text},
    view::InstanceView,
};

use super::{planned_change::PlannedChange, planner::Planner};

/// The approvals, forced replacements and drift observations that are committed along with a change
/// when its plan is applied.
#[derive(Debug, Default)]
pub(crate) struct PlanEffects {
    /// The actions that applying the plan approves: deleting or replacing stateful instances, and
    /// repairing drift. Resources that are removed from the template are not listed, because
    /// removing a resource already authorizes its deletion.
    pub(crate) approval: Approval,
    /// Obsolete instances whose deletion was approved earlier. A new plan must approve these
    /// deletions again. The instances are not hashed into the plan id, because the list shrinks
    /// while the stack converges.
    pub(crate) renewed: Vec<InstanceId>,
    /// Instances to replace at the operator's request.
    pub(crate) replace: Vec<InstanceId>,
    /// Drift observations to commit before the change, for objects that the change does not
    /// otherwise affect. If they were committed later, the stack could converge in between, and the
    /// approvals would expire before the repairs start.
    pub(crate) observed_before: Vec<ObserveItem>,
    /// Drift observations to commit after the change. If committed earlier, they could start a
    /// repair under the previous definition or drift policy.
    pub(crate) observed_after: Vec<ObserveItem>,
}

/// An instance that may have an object.
struct ExistingInstance {
    id: InstanceId,
    is_stateful: bool,
    /// Whether the instance may be deleted without approval because it is left over from a failed
    /// create.
    is_exempt: bool,
    is_held: bool,
    is_being_deleted: bool,
    /// Whether `deletion_policy: retain` keeps the object.
    can_be_retained: bool,
}

impl Planner<'_> {
    /// Collects the effects of the planned changes, and records on each change whether the object
    /// is stateful and how many replaced instances are deleted.
    pub(super) fn collect_effects(&mut self) -> PlanEffects {
        let mut effects = PlanEffects::default();
        let mut planned = std::mem::take(&mut self.planned);
        for (name, (change, _)) in &mut planned {
            if change.instance.is_some() || change.action != "unchanged" {
                self.add_approvals(name, change, &mut effects);
                self.add_observation(change, &mut effects);
            }
        }
        self.planned = planned;
        effects
    }

    fn add_approvals(&self, name: &Text, change: &mut PlannedChange, effects: &mut PlanEffects) {
        let is_retained = self.policy(name).deletion == DeletionPolicy::Retain;
        let is_removed_now = change.action == "delete" && !change.was_removed_earlier;
        for instance in self.existing_instances(name) {
            if Some(instance.id) == change.restored {
                continue;
            }
            let is_current = Some(instance.id) == change.instance;
            let is_displaced = change.restored.is_some() || instance.is_being_deleted;
            let is_kept = is_retained && instance.can_be_retained;
            if change.action != "delete" && (!is_current || is_displaced) && !is_kept {
                change.delete_replaced += u64::from(!instance.is_exempt);
            }
            let is_destroyed = !is_current
                || change.restored.is_some()
                || change.may_be_replaced
                || change.may_be_deleted
                || matches!(change.action, "replace" | "delete");
            change.stateful |= instance.is_stateful
                && match is_destroyed {
                    true => !is_kept,
                    false => is_current,
                };
            let is_replaced = change.action == "replace" || change.may_be_replaced;
            if is_kept && is_current && is_replaced && instance.is_stateful {
                change.add_reason("the old object is retained and will no longer be managed");
            }
            if is_current && change.is_forced {
                effects.replace.push(instance.id);
            }
            if !is_destroyed || !instance.is_stateful || instance.is_exempt || is_removed_now {
                continue;
            }
            match instance.is_held || (is_current && !change.was_removed_earlier) {
                true => effects.approval.destroy.push(instance.id),
                false => effects.renewed.push(instance.id),
            }
        }
    }

    fn add_observation(&self, change: &PlannedChange, effects: &mut PlanEffects) {
        let (Some(id), Some(live)) = (change.instance, &self.live) else {
            return;
        };
        if change.repairs_drift {
            effects.approval.repair.push(id);
        }
        let Some(item) = live.observations.item(id) else {
            return;
        };
        match (&item.observation, change.is_only_repair) {
            (DriftObservation::InSync, _) | (_, true) => effects.observed_before.push(item.clone()),
            (_, false) => effects.observed_after.push(item.clone()),
        }
    }

    fn existing_instances(&self, name: &Text) -> Vec<ExistingInstance> {
        let Some(stack) = self.stack() else {
            return Vec::new();
        };
        self.replica().read(|state| {
            let id = state.resource_named(stack, self.stored_name(name));
            let Some(resource) = id.and_then(|id| state.resource(id)) else {
                return Vec::new();
            };
            let all = resource
                .current
                .into_iter()
                .chain(state.deposed(resource.id));
            all.filter(|instance| instance.row.may_exist())
                .map(|instance| ExistingInstance {
                    id: instance.id,
                    is_stateful: is_stateful(state, instance, self.declared(name)),
                    is_exempt: instance.row.tainted || instance.row.consent.failed_create,
                    is_held: state.hold_reason(instance.id).is_some(),
                    is_being_deleted: instance.row.delete_begun,
                    can_be_retained: !instance.row.tainted,
                })
                .collect()
        })
    }
}

/// Returns whether the instance is stateful once the resource has the `declared` definition. Errs
/// towards `true`, because an unnecessary approval is harmless.
fn is_stateful(
    state: &StateMachine,
    instance: InstanceView<'_>,
    declared: Option<&Definition>,
) -> bool {
    let Some(declared) = declared else {
        return state.is_stateful(instance.id);
    };
    let traits = instance.row.traits;
    !traits.is_reference() && declared.policy.stateful.unwrap_or(traits.is_stateful())
}
