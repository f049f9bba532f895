//! The phase of a resource (`waiting`, `ready` and so on), and the stack's counts of them.

use crate::context::ApplyContext;
use crate::id::ResourceId;
use crate::outcome::WaitReason;
use crate::rules::Standing;
use crate::rules::make::make_standing;
use crate::state::phase::Phase;
use crate::state::{Slot, State};

impl ApplyContext<'_> {
    /// Keeps the stack's counts per phase.
    pub(crate) fn count_phase(&mut self, id: ResourceId) {
        let phase = phase_of(self.state, id);
        let resource = self.state.resource_mut(id);
        let before = std::mem::replace(&mut resource.phase, phase);
        if before == phase {
            return;
        }
        let stack = resource.row.stack;
        let counts = &mut self.state.stack_mut(stack).counts;
        if let Some(before) = before {
            *counts.of_mut(before) -= 1;
        }
        if let Some(phase) = phase {
            *counts.of_mut(phase) += 1;
        }
        self.stack_moved(stack);
    }
}

/// It has failed for good, and what its attempt left behind is still to be deleted, which mends nothing.
pub(crate) fn failed_leaving(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let failed = resource
        .trouble
        .as_ref()
        .is_some_and(|trouble| trouble.failed);
    let left = resource.current.filter(|current| {
        let row = &state.instance(*current).row;
        !row.is_unknown() && row.flight().is_none() && !state.wanted(*current)
    });
    failed && left.is_some()
}

/// It can't be made as desired, and nothing runs or is in doubt on the way back to what was there before.
pub(crate) fn is_put_back(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let moves = resource.current.is_some_and(|current| {
        let row = &state.instance(current).row;
        row.flight().is_some() || row.is_unknown()
    });
    resource.put_back().is_some() && !moves
}

/// The phase that the resource is counted in.
pub(crate) fn phase_of(state: &State, id: ResourceId) -> Option<Phase> {
    let resource = state.resource(id);
    let current = resource.current.map(|current| state.instance(current));
    if resource.definition().is_none() {
        let something = current.is_some() || resource.has_deposed();
        return something.then_some(Phase::Unwanted);
    }
    if is_put_back(state, id) {
        return Some(Phase::Failed);
    }
    if resource.settled {
        return Some(Phase::Settled);
    }
    let ready = |slot: Slot| matches!(slot, Slot::Ready(..));
    if let Some(current) = current {
        if current.row.flight().is_some() {
            return Some(Phase::InFlight);
        }
        if failed_leaving(state, id) {
            return Some(Phase::Failed);
        }
        if ready(current.slot) || ready(resource.slot) {
            return Some(Phase::Ready);
        }
        if current.row.is_unknown() && (current.row.on_hold || !current.row.traits.can_look) {
            return Some(Phase::OnHold);
        }
        if current
            .trouble
            .as_ref()
            .is_some_and(|trouble| trouble.failed)
        {
            return Some(Phase::Failed);
        }
    }
    if ready(resource.slot) {
        return Some(Phase::Ready);
    }
    let failed = matches!(
        make_standing(state, id, |_| false),
        Standing::Waits(WaitReason::Failed { .. } | WaitReason::HostsDiffer(..))
            | Standing::Later(_, _, WaitReason::Failed { .. })
    );
    Some(if failed {
        Phase::Failed
    } else {
        Phase::Waiting
    })
}
