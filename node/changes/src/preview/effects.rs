//! Collects the extra data that is committed when a plan is applied.
//!
//! Approvals allow the plan's destructive actions to run. Drift found during planning is committed
//! too, because a repair starts only after its drift is recorded.

use anneal_statemachine::{
    StateMachine,
    command::{
        Approval, Definition, DeletionPolicy, DriftObservation, ObserveItem, PlanItem, PlannedStep,
    },
    id::{InstanceId, Text},
    view::InstanceView,
};

use super::{
    planned_change::{PlannedChange, UNPROVEN_LEFTOVER},
    planner::Planner,
};

/// The approvals, forced replacements and drift observations that are committed along with a change
/// when its plan is applied.
#[derive(Debug, Default)]
pub(crate) struct PlanEffects {
    /// The plan as its revision keeps it.
    pub(crate) recorded: Option<anneal_proto::v1::RecordedPlan>,
    /// The permits and directives of the plan. The lists of instances in the other fields only go
    /// into the plan id.
    pub(crate) items: Vec<PlanItem>,
    /// Whether the items of a stack's deletion carry edited `delete` commands.
    pub(crate) edits_deletes: bool,
    /// The steps that delay the deletion of replaced objects.
    pub(crate) order: Vec<PlannedStep>,
    /// The stateful instances that may be deleted although their resources stay.
    replaced: Vec<(Text, InstanceId)>,
    /// The actions that the user approves by applying the plan: deleting or replacing stateful
    /// instances, and repairing drift. Resources removed from the template are not listed, because
    /// the removal already authorizes their deletion.
    pub(crate) approval: Approval,
    /// The stateful instances of the resources that this change removes.
    pub(crate) removed: Vec<InstanceId>,
    /// The stateful resources that this change removes, and that have no object yet.
    pub(crate) absent: Vec<Text>,
    /// Instances to replace at the operator's request.
    pub(crate) replace: Vec<InstanceId>,
    /// Drift to record before the change is committed, for objects that the plan repairs but does
    /// not otherwise change.
    ///
    /// The order matters because approvals expire when the stack converges. With the drift not yet
    /// recorded, the stack could converge at once, and the repairs would lose their approvals.
    pub(crate) observed_before: Vec<ObserveItem>,
    /// Drift found during planning that must be recorded after the change is committed. Recording
    /// it earlier could start a repair that uses the old definition or drift policy.
    pub(crate) observed_after: Vec<ObserveItem>,
}

/// An instance whose real-world object exists or may exist.
struct ExistingInstance {
    id: InstanceId,
    is_stateful: bool,
    /// Whether the instance may be deleted without approval because it is left over from a failed
    /// create.
    is_exempt: bool,
    /// Whether such a leftover may have existed before its create, so that the plan must show it.
    is_unproven: bool,
    is_held: bool,
    is_being_deleted: bool,
    /// Whether `deletion_policy: retain` keeps the object.
    can_be_retained: bool,
}

impl Planner<'_> {
    /// Collects the approvals and drift observations to commit if the plan is applied. Also fills
    /// in two details of each planned change: whether the object is stateful, and the number of
    /// replaced instances to delete.
    ///
    /// If the stack `is_converging`, it may create an object before the plan is applied. A removed
    /// resource then counts as stateful even without an object.
    pub(super) fn collect_effects(&mut self, is_converging: bool) -> PlanEffects {
        let mut effects = PlanEffects::default();
        let mut planned = std::mem::take(&mut self.planned);
        for (name, (change, _)) in &mut planned {
            if change.instance.is_some() || change.action != "unchanged" || change.may_be_deleted {
                self.add_approvals(name, change, &mut effects);
                if self.would_delete_new_object(name, change) {
                    effects.absent.push(name.clone());
                    change.stateful = is_converging;
                }
                self.add_observation(change, &mut effects);
                effects.items.extend(self.plan_item(name, change));
            }
        }
        self.planned = planned;
        effects.order = self.order_replaced(&effects.replaced);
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
                change.delete_replaced += u64::from(!instance.is_exempt || instance.is_unproven);
            }
            if change.action == "delete" && is_current && instance.is_unproven {
                UNPROVEN_LEFTOVER.clone_into(&mut change.reason);
            }
            let is_destroyed = !is_current
                || change.restored.is_some()
                || change.may_be_replaced
                || change.may_be_deleted
                || matches!(change.action, "replace" | "delete");
            change.stateful |=
                instance.is_stateful && if is_destroyed { !is_kept } else { is_current };
            let is_replaced = change.action == "replace" || change.may_be_replaced;
            if is_kept && is_current && is_replaced && instance.is_stateful {
                change.add_reason("the old object is retained and will no longer be managed");
            }
            if is_current && change.is_forced {
                effects.replace.push(instance.id);
            }
            if !is_destroyed || !instance.is_stateful || instance.is_exempt {
                continue;
            }
            if change.action != "delete" && !is_kept {
                effects.replaced.push((name.clone(), instance.id));
            }
            if is_removed_now {
                effects.removed.push(instance.id)
            } else if instance.is_held || (is_current && !change.was_removed_earlier) {
                // A deletion that an earlier plan approved may finish at any time, so it stays out
                // of the plan id.
                effects.approval.destroy.push(instance.id)
            }
        }
    }

    /// Returns whether `change` removes a resource that has no stateful object, but may still get
    /// such an object from its stored definition.
    fn would_delete_new_object(&self, name: &Text, change: &PlannedChange) -> bool {
        if change.action != "delete" || change.stateful {
            return false;
        }
        let policy = self.policy(name);
        let traits = self.replica().read(|state| {
            let desired = state.declared(self.stack()?, name)?;
            desired.definition.map(|_| desired.traits)
        });
        let is_stateful = traits.is_some_and(|traits| {
            !traits.is_reference() && policy.stateful.unwrap_or(traits.is_stateful())
        });
        is_stateful && !policy.read_only && policy.deletion == DeletionPolicy::Delete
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
            let keeps_tainted = state
                .stack(stack)
                .is_some_and(|stack| stack.row.semantics().retains_tainted);
            let all = resource
                .current
                .into_iter()
                .chain(state.deposed(resource.id));
            all.filter(|instance| instance.row.may_exist())
                .map(|instance| ExistingInstance {
                    id: instance.id,
                    is_stateful: is_stateful(state, instance, self.declared(name)),
                    is_exempt: instance.row.tainted || instance.row.consent.failed_create,
                    is_unproven: instance.row.consent.is_unproven,
                    is_held: state.hold_reason(instance.id).is_some(),
                    is_being_deleted: instance.row.delete_begun,
                    can_be_retained: keeps_tainted || !instance.row.tainted,
                })
                .collect()
        })
    }
}

/// Returns whether the instance counts as stateful under its new definition `declared`, so that
/// deleting the instance needs approval. Errs towards `true`, because an unnecessary approval is
/// harmless.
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
