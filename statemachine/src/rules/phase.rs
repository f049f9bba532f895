//! Computes the phase of a resource (`waiting`, `ready` and so on) and maintains the stack's
//! per-phase counts.

use crate::context::ApplyContext;
use crate::id::ResourceId;
use crate::outcome::WaitReason;
use crate::readiness::Readiness;
use crate::rules::create_update::apply_readiness;
use crate::rules::hold::hold_reason;
use crate::state::phase::Phase;
use crate::state::{Slot, State};

impl ApplyContext<'_> {
    /// Recomputes the resource's phase and updates the stack's counts.
    pub(crate) fn update_phase(&mut self, id: ResourceId) {
        let phase = phase_of(self.state, id);
        let resource = self.state.resource_mut(id);
        let before = std::mem::replace(&mut resource.phase, phase);
        let stack = resource.row.stack;
        self.state.index_missing(id);
        if before == phase {
            return;
        }
        let counts = &mut self.state.stack_mut(stack).counts;
        if let Some(before) = before {
            *counts.count_mut(before) -= 1;
        }
        if let Some(phase) = phase {
            *counts.count_mut(phase) += 1;
        }
        self.schedule_stack_check(stack);
    }
}

/// Returns whether the resource has failed and left an instance that must be cleaned up, as after a
/// partial create. The pending cleanup does not stop the resource from counting as failed.
pub(crate) fn failed_with_leftover(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let failed = resource
        .retry_state
        .as_ref()
        .is_some_and(|retry_state| retry_state.failed);
    let leftover = resource.current.filter(|current| {
        let row = &state.instance(*current).row;
        !row.is_unknown() && row.in_flight().is_none() && !state.wanted(*current)
    });
    failed && leftover.is_some()
}

/// Returns whether the resource has fallen back to its previous definition after a failed
/// replacement. Returns `false` while the resource has a running action or an action with an
/// unknown outcome.
pub(crate) fn is_idle_in_fallback(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let is_busy = resource.current.is_some_and(|current| {
        let row = &state.instance(current).row;
        row.in_flight().is_some() || row.is_unknown()
    });
    resource.fallback().is_some() && !is_busy
}

/// Returns the resource's phase, or `None` if the resource has no definition and no instances.
pub(crate) fn phase_of(state: &State, id: ResourceId) -> Option<Phase> {
    let resource = state.resource(id);
    let current = resource.current.map(|current| state.instance(current));
    if resource.definition().is_none() {
        let has_instances = current.is_some() || resource.has_deposed();
        return has_instances.then_some(Phase::Unwanted);
    }
    if is_idle_in_fallback(state, id) {
        return Some(Phase::Failed);
    }
    if resource.settled {
        return Some(Phase::Settled);
    }
    let ready = |slot: Slot| matches!(slot, Slot::Ready(..));
    if let Some(current) = current {
        if current.row.in_flight().is_some() {
            return Some(Phase::InFlight);
        }
        if failed_with_leftover(state, id) {
            return Some(Phase::Failed);
        }
        if ready(current.slot) || ready(resource.slot) {
            return Some(Phase::Ready);
        }
        // Do not show a replacement as waiting for approval while its dependencies are still
        // changing. Their final values may make the replacement unnecessary.
        let is_held = |id| {
            (resource.unsettled == 0 || !state.wanted(id))
                && hold_reason(state, id).is_some_and(|reason| reason.is_blocking())
        };
        if resource.current.is_some_and(is_held)
            || (current.row.is_unknown() && (current.row.on_hold || !current.row.traits.can_probe))
        {
            return Some(Phase::OnHold);
        }
        if current
            .retry_state
            .as_ref()
            .is_some_and(|retry_state| retry_state.failed)
        {
            return Some(Phase::Failed);
        }
    }
    if ready(resource.slot) {
        return Some(Phase::Ready);
    }
    // Skip `apply_readiness` if the resource cannot have failed. A resource that is waiting for a
    // dependency runs no action that could fail, except for a probe of an `Unknown` instance.
    let may_have_failed = resource.unsettled == 0 || current.is_some_and(|it| it.row.is_unknown());
    let failed = may_have_failed
        && matches!(
            apply_readiness(state, id, |_| false),
            Readiness::Blocked(WaitReason::Failed { .. } | WaitReason::HostsDiffer(..))
                | Readiness::Later(_, _, WaitReason::Failed { .. })
        );
    Some(if failed {
        Phase::Failed
    } else {
        Phase::Waiting
    })
}
