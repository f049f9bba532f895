//! Maintains each stack's lists of ready and scheduled work, so that the dispatcher does not have
//! to scan resources.

use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::outcome::WaitReason;
use crate::permit::GrantUpdate;
use crate::readiness::Readiness;
use crate::row::Action;
use crate::rules::create_update::apply_readiness;
use crate::rules::delete::{delete_readiness, deletes_before_create};
use crate::rules::placement::{instance_host, required_host};
use crate::rules::probe::probe_readiness;
use crate::state::Slot;
use crate::state::resource::WorkKind;
use crate::state::schedule::ScheduleKey;
use crate::state::work::Work;

impl ApplyContext<'_> {
    /// Recomputes which actions of the resource and its instances can start now or at a later time.
    /// Updates the stack's work lists, from which the leader picks actions to assign.
    pub(crate) fn update_slots(&mut self, id: ResourceId) {
        let instances: Vec<_> = self.state.instances_of(id).collect();
        for instance in instances {
            self.update_cascade(instance);
            let unwanted =
                !self.state.wanted(instance) && !self.state.is_deletion_postponed(instance);
            self.count_unwanted(instance, unwanted);
            self.update_deletion_step(instance);
            self.update_grants(GrantUpdate::CascadeEvaluated(instance));
            self.update_held(instance);
            self.update_instance_slot(instance);
        }
        self.update_apply_step(id);
        let is_blocked = self.state.resource(id).unsettled > 0;
        let readiness = unless_blocked(is_blocked, || apply_readiness(self.state, id, |_| false));
        let slot = self.slot_of_apply(id, &readiness);
        let resource = self.state.resource_mut(id);
        let before = resource
            .activity
            .edit(|activity| std::mem::replace(&mut activity.slot, slot));
        let stack = resource.row.stack;
        self.move_slot(stack, before, slot, |_| Work::Apply(id));
    }

    fn update_instance_slot(&mut self, id: InstanceId) {
        let probe = probe_readiness(self.state, id);
        let readiness = match probe {
            Readiness::Idle => {
                let is_blocked = self.state.required_by.has_dependents(id)
                    && (self.state.instance(id).busy_requirers > 0
                        || !deletes_before_create(self.state, id));
                unless_blocked(is_blocked, || delete_readiness(self.state, id, |_| false))
            }
            other => other,
        };
        let slot = self.slot_of_instance(id, &readiness);
        self.set_instance_slot(id, slot);
    }

    pub(crate) fn clear_slot_of_instance(&mut self, id: InstanceId) {
        self.set_instance_slot(id, Slot::None);
    }

    fn set_instance_slot(&mut self, id: InstanceId, slot: Slot) {
        let instance = self.state.instance_mut(id);
        let before = instance
            .activity
            .edit(|activity| std::mem::replace(&mut activity.slot, slot));
        if before == slot {
            return;
        }
        let owner = instance.row.resource;
        let stack = self.state.resource(owner).row.stack;
        self.move_slot(stack, before, slot, |kind| match kind {
            WorkKind::Probe => Work::Probe(id),
            _ => Work::Delete(id),
        });
        if before.is_awaited() != slot.is_awaited() {
            self.wake_early_deletions(id);
        }
    }

    fn slot_of_apply(&mut self, id: ResourceId, readiness: &Readiness) -> Slot {
        let resource = self.state.resource(id);
        let Some(definition) = resource.definition().filter(|_| readiness.is_schedulable()) else {
            return Slot::None;
        };
        let stack = resource.row.stack;
        let host = required_host(self.state, id).ok().flatten();
        let lane = self.lane(stack, definition, host.as_ref());
        slot_for(readiness, WorkKind::Apply, lane)
    }

    fn slot_of_instance(&mut self, id: InstanceId, readiness: &Readiness) -> Slot {
        if !readiness.is_schedulable() {
            return Slot::None;
        }
        let row = &self.state.instance(id).row;
        let stack = self.state.resource(row.resource).row.stack;
        let definition = row.definition;
        let host = instance_host(self.state, id);
        let lane = self.lane(stack, definition, host.as_ref());
        let kind = match readiness {
            Readiness::Now(Action::Probe) | Readiness::Later(Action::Probe, ..) => WorkKind::Probe,
            _ => WorkKind::Delete,
        };
        slot_for(readiness, kind, lane)
    }

    fn lane(&mut self, stack: StackId, definition: Digest, host: Option<&Text>) -> u32 {
        let entry = self.state.catalogue.definition(definition);
        let type_name = entry.type_name.clone();
        self.state.stack_mut(stack).lane(&type_name, host)
    }

    fn move_slot(
        &mut self,
        id: StackId,
        before: Slot,
        after: Slot,
        work: impl Fn(WorkKind) -> Work,
    ) {
        if before == after {
            return;
        }
        let stack = self.state.stack_mut(id);
        let key_before = ScheduleKey::of(stack);
        let last = stack.remove_work(before, &work);
        let first = stack.add_work(after, &work);
        let key_after = ScheduleKey::of(stack);
        self.state.schedule.update(id, key_before, key_after);
        let waiting = &mut self.state.waiting;
        if let Some(type_name) = last
            && let Some(stacks) = waiting.get_mut(&type_name)
        {
            stacks.remove(&id);
            if stacks.is_empty() {
                waiting.remove(&type_name);
            }
        }
        if let Some(type_name) = first {
            waiting.entry(type_name).or_default().insert(id);
        }
        self.schedule_stack_check(id);
    }
}

/// Returns `Idle` if `is_blocked` is set, and otherwise calls `readiness`.
///
/// This is an optimization. For a blocked action, `readiness` would spend several cache misses on
/// finding the reason. The reason is not needed here, because `Idle` and `Blocked` actions both
/// stay unscheduled.
fn unless_blocked(is_blocked: bool, readiness: impl Fn() -> Readiness) -> Readiness {
    debug_assert!(!(is_blocked && readiness().is_schedulable()));
    if is_blocked {
        Readiness::Idle
    } else {
        readiness()
    }
}

fn slot_for(readiness: &Readiness, kind: WorkKind, lane: u32) -> Slot {
    match readiness {
        Readiness::Now(_) => Slot::Ready(kind, lane),
        Readiness::Later(_, from_ms, WaitReason::Failed { .. }) => {
            Slot::FailedRetry(kind, *from_ms, lane)
        }
        Readiness::Later(_, from_ms, _) => Slot::Later(kind, *from_ms, lane),
        Readiness::Blocked(_) | Readiness::Idle => Slot::None,
    }
}
