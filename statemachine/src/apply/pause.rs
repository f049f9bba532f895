//! The whole cluster is paused, by a person or because it begins anew, and goes on.

use crate::command::Existing;
use crate::context::ApplyContext;
use crate::id::{EngineRef, InstanceId, ResourceId, StackId};
use crate::outcome::Outcome;
use crate::row::Deadline;

impl ApplyContext<'_> {
    /// Timeouts stand still meanwhile. What runs comes to its end.
    pub(crate) fn pause_cluster(&mut self, paused: bool) -> Outcome {
        if self.state.cluster.paused == paused {
            return Outcome::Taken;
        }
        self.touch_cluster();
        self.state.cluster.paused = paused;
        if paused {
            let timed: Vec<StackId> = self.state.timed.iter().copied().collect();
            timed.into_iter().for_each(|id| self.hold_timeout(id));
            return Outcome::Taken;
        }
        let stacks = self.state.stacks.iter();
        let stand = stacks.filter(|(_, stack)| {
            !stack.row.paused && matches!(stack.row.deadline, Some(Deadline::Left(_)))
        });
        let stand: Vec<StackId> = stand.map(|(id, _)| *id).collect();
        stand.into_iter().for_each(|id| self.resume_timeout(id));
        Outcome::Taken
    }

    /// Whoever acted for the cluster before may have done more than is known here, and under larger ids. So nothing is done
    /// before a person has seen what there is, and no id is given twice.
    pub(crate) fn begin_anew(&mut self) -> Outcome {
        let engines = self.state.engines.iter();
        let live = engines.filter(|(_, engine)| !engine.expired());
        let live: Vec<EngineRef> = live
            .map(|(member, engine)| EngineRef {
                member: *member,
                incarnation: engine.row.incarnation,
            })
            .collect();
        for engine in live {
            self.expire_engine(engine);
        }
        self.distrust_hosts();
        self.take_over_what_was_made();
        let index = self.index;
        let cluster = &mut self.state.cluster;
        cluster.last_resource = cluster.last_resource.max(index);
        cluster.last_instance = cluster.last_instance.max(index);
        cluster.last_member = cluster.last_member.max(index);
        // Those were other members.
        cluster.drained.clear();
        self.touch_cluster();
        self.pause_cluster(true)
    }

    /// A host drops the answer to a call once its cluster has the result, and the cluster before may have come that far. So a host
    /// that knows nothing of a call no longer proves that it was never made.
    fn distrust_hosts(&mut self) {
        let all = self.state.instances.iter();
        let told = all.filter(|(_, instance)| instance.row.told_on().is_some());
        let told: Vec<InstanceId> = told.map(|(id, _)| id).collect();
        told.into_iter().for_each(|id| self.untie_call(id));
    }

    /// What was to be made may be there by now: then it is taken over, and not made twice.
    fn take_over_what_was_made(&mut self) {
        let is_unmade = |id: ResourceId| {
            let resource = self.state.resource(id);
            let current = resource.current.map(|current| self.state.instance(current));
            let is_none = current.is_none_or(|it| it.row.is_absent() && it.row.flight().is_none());
            let has_outside = !resource.traits().derived_id && resource.row.import.is_none();
            // Nothing marks the objects of programs: what has the name of one that could not be made is somebody else's.
            let was_refused = resource.traits().outlives_engine && resource.trouble.is_some();
            resource.definition().is_some() && has_outside && is_none && !was_refused
        };
        let all = self.state.resources.iter().map(|(id, _)| id);
        let unmade: Vec<ResourceId> = all.filter(|id| is_unmade(*id)).collect();
        for id in unmade {
            let left = Some(Box::new(Existing::default()));
            self.state.resource_mut(id).row.import = left;
            self.touch_resource(id);
            self.enqueue(id);
        }
    }
}
