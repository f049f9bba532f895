//! Finds actions that are assigned to an engine but still queued, so that users see them as
//! waiting.
//!
//! An engine runs a chunk (a batch of assignments) one action at a time. The convergence rules
//! treat the whole chunk as running, because if the engine dies, any of its actions may have
//! started.

use crate::StateMachine;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::outcome::WaitReason;
use crate::row::Action;
use crate::view::{Phase, PhaseCounts};

impl StateMachine {
    /// An engine runs a batch of assigned actions one at a time. If the instance's action is still
    /// waiting for its turn, returns a wait reason that names the resource ahead of it.
    pub fn queued_behind(&self, id: InstanceId) -> Option<WaitReason> {
        let state = &self.state;
        let row = &state.instances.get(&id)?.row;
        let flight = row.in_flight()?;
        let (number, position) = flight.chunk.filter(|(_, position)| *position > 0)?;
        let earlier_step = |other: InstanceId| {
            let row = &state.instances.get(&other)?.row;
            let other = row.in_flight().filter(|it| it.token == flight.token)?;
            let is_earlier = other
                .chunk
                .is_some_and(|it| it.0 == number && it.1 < position);
            is_earlier.then(|| state.resource(row.resource).row.name.clone())
        };
        match (flight.action, state.resource(row.resource).unsettled) {
            (Action::Delete, _) => {
                let first = state.requirers_of(id).find_map(earlier_step)?;
                Some(WaitReason::StillRequired { first })
            }
            (_, 0) => None,
            (_, count) => {
                let first = row.requires.iter().copied().find_map(earlier_step)?;
                Some(WaitReason::Requires { first, count })
            }
        }
    }

    /// Returns how far the resource's actions have got. A resource whose action is assigned but
    /// still queued behind another action is `Waiting` instead of `InFlight`.
    pub fn action_phase(&self, id: ResourceId, phase: Phase) -> Phase {
        let queued = || self.queued_behind(self.state.resources.get(&id)?.current?);
        if phase == Phase::InFlight && queued().is_some() {
            Phase::Waiting
        } else {
            phase
        }
    }

    /// Counts a stack's resources by [displayed phase](Self::displayed_phase).
    pub fn displayed_counts(&self, stack: StackId) -> PhaseCounts {
        let state = &self.state;
        let mut counts = self
            .stack(stack)
            .map(|it| it.counts_with_missing())
            .unwrap_or_default();
        if counts.in_flight == 0 {
            return counts;
        }
        let assigned = state.engines.values().flat_map(|engine| &engine.assigned);
        for id in assigned.filter(|id| self.queued_behind(**id).is_some()) {
            let resource = state.resource(state.instance(*id).row.resource);
            if resource.row.stack == stack
                && resource.current == Some(*id)
                && resource.phase == Some(Phase::InFlight)
            {
                counts.in_flight -= 1;
                counts.waiting += 1;
            }
        }
        counts
    }
}
