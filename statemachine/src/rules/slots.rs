//! What the dispatcher may read without scanning: each piece of work in its stack's lists. Knows nothing of who reads
//! them.

use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::outcome::WaitReason;
use crate::row::Action;
use crate::rules::Standing;
use crate::rules::look::look_standing;
use crate::rules::make::make_standing;
use crate::rules::placement::{instance_host, required_host};
use crate::rules::unmake::delete_standing;
use crate::state::Slot;
use crate::state::displacement::may_make_way;
use crate::state::resource::Job;
use crate::state::work::Work;

impl ApplyContext<'_> {
    /// Lists what can be done for the resource and its instances.
    pub(crate) fn place_work(&mut self, id: ResourceId) {
        let instances: Vec<_> = self.state.instances_of(id).collect();
        for instance in instances {
            self.judge_way(instance);
            let unwanted = !self.state.wanted(instance);
            self.count_unwanted(instance, unwanted);
            self.place_instance(instance);
        }
        let standing = make_standing(self.state, id, |_| false);
        let slot = self.slot_of_make(id, &standing);
        let resource = self.state.resource_mut(id);
        let before = std::mem::replace(&mut resource.slot, slot);
        let stack = resource.row.stack;
        self.move_slot(stack, before, slot, |_| Work::Make(id));
    }

    fn place_instance(&mut self, id: InstanceId) {
        let look = look_standing(self.state, id);
        let standing = match look {
            Standing::Nothing => delete_standing(self.state, id, |_| false),
            other => other,
        };
        let slot = self.slot_of_instance(id, &standing);
        self.set_instance_slot(id, slot);
    }

    pub(crate) fn clear_slot_of_instance(&mut self, id: InstanceId) {
        self.set_instance_slot(id, Slot::None);
    }

    fn set_instance_slot(&mut self, id: InstanceId, slot: Slot) {
        let instance = self.state.instance_mut(id);
        let before = std::mem::replace(&mut instance.slot, slot);
        if before == slot {
            return;
        }
        let (owner, requires) = (instance.row.resource, instance.row.requires.clone());
        let stack = self.state.resource(owner).row.stack;
        self.move_slot(stack, before, slot, |job| match job {
            Job::Look => Work::Look(id),
            _ => Work::Delete(id),
        });
        if before.is_awaited() == slot.is_awaited() {
            return;
        }
        for required in requires {
            if self.state.instances.contains_key(&required) && may_make_way(self.state, required) {
                let owner = self.state.instance(required).row.resource;
                self.enqueue(owner);
            }
        }
    }

    fn slot_of_make(&mut self, id: ResourceId, standing: &Standing) -> Slot {
        let resource = self.state.resource(id);
        let Some(definition) = resource.definition().filter(|_| starts(standing)) else {
            return Slot::None;
        };
        let stack = resource.row.stack;
        let host = required_host(self.state, id).ok().flatten();
        let lane = self.lane(stack, definition, host.as_ref());
        slot(standing, Job::Make, lane)
    }

    fn slot_of_instance(&mut self, id: InstanceId, standing: &Standing) -> Slot {
        if !starts(standing) {
            return Slot::None;
        }
        let row = &self.state.instance(id).row;
        let stack = self.state.resource(row.resource).row.stack;
        let definition = row.definition;
        let host = instance_host(self.state, id);
        let lane = self.lane(stack, definition, host.as_ref());
        let job = match standing {
            Standing::Now(Action::Look) | Standing::Later(Action::Look, ..) => Job::Look,
            _ => Job::Delete,
        };
        slot(standing, job, lane)
    }

    fn lane(&mut self, stack: StackId, definition: Digest, host: Option<&Text>) -> u32 {
        let known = self.state.catalogue.definition(definition);
        let type_name = known.type_name.clone();
        self.state.stack_mut(stack).lane(&type_name, host)
    }

    fn move_slot(&mut self, id: StackId, before: Slot, after: Slot, work: impl Fn(Job) -> Work) {
        if before == after {
            return;
        }
        let stack = self.state.stack_mut(id);
        let last = stack.unlist(before, &work);
        let first = stack.list(after, &work);
        let (is_idle, has_later) = (stack.is_idle(), !stack.later.is_empty());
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
        match is_idle {
            true => self.state.active.remove(&id),
            false => self.state.active.insert(id),
        };
        match has_later {
            true => self.state.timed_work.insert(id),
            false => self.state.timed_work.remove(&id),
        };
        self.stack_moved(id);
    }
}

/// It may start, now or later.
fn starts(standing: &Standing) -> bool {
    matches!(standing, Standing::Now(_) | Standing::Later(..))
}

fn slot(standing: &Standing, job: Job, lane: u32) -> Slot {
    match standing {
        Standing::Now(_) => Slot::Ready(job, lane),
        Standing::Later(_, from_ms, WaitReason::Failed { .. }) => Slot::Behind(job, *from_ms, lane),
        Standing::Later(_, from_ms, _) => Slot::Later(job, *from_ms, lane),
        Standing::Waits(_) | Standing::Nothing => Slot::None,
    }
}
