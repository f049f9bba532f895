//! Tells whether objects match their declaration, which is independent of the result of the last
//! change. No query here scans a stack.
//!
//! The rules count a resource as settled if they have no work for it, even if its object is gone.
//! Users see such a resource as on hold, because only an operator can have the object recreated.
//! Conversely, the rules count a held repair as unfinished work, while users see it as drift.

use crate::StateMachine;
use crate::command::StackAction;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::level::Feature;
use crate::row::{LastAction, StackActionResult, StackRow};
use crate::rules::drift::stack_heals;
use crate::rules::stalled_repair::is_repair_stalled;
use crate::view::{Phase, PhaseCounts, StackView, Status};

/// What is known about the objects of a stack or a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncStatus {
    /// A drift check has succeeded, no drift is recorded, and no change is pending.
    InSync,
    /// An object differs from its declaration or is unhealthy, and is not being repaired.
    Drifted,
    /// An object is gone, and is not being recreated.
    Missing,
    /// No drift is recorded, but no drift check confirms that there is none.
    NotChecked,
}

impl SyncStatus {
    pub const ALL: [Self; 4] = [Self::InSync, Self::Drifted, Self::Missing, Self::NotChecked];

    /// Returns the name that the API and the metrics use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::InSync => "in_sync",
            Self::Drifted => "drifted",
            Self::Missing => "missing",
            Self::NotChecked => "not_checked",
        }
    }

    /// Returns the most serious status that applies.
    fn of(is_missing: bool, has_drifted: bool, is_checked: bool) -> Self {
        match (is_missing, has_drifted, is_checked) {
            (true, ..) => Self::Missing,
            (_, true, _) => Self::Drifted,
            (.., true) => Self::InSync,
            _ => Self::NotChecked,
        }
    }
}

/// Returns whether a drift check has read the stack's objects, and later checks still can.
fn is_verified(row: &StackRow) -> bool {
    row.verification.verified_ms > 0
        && row.verification.unreadable == 0
        && !row.options.lacks_check_credentials
}

impl StackView<'_> {
    /// Returns `counts`, with the settled resources whose objects are missing counted as on hold.
    pub fn counts_with_missing(&self) -> PhaseCounts {
        PhaseCounts {
            settled: self.counts.settled - self.missing.settled,
            on_hold: self.counts.on_hold + self.missing.settled,
            ..self.counts
        }
    }
}

impl StateMachine {
    /// Returns whether the stack's drift policy is `heal`, which also recreates stateful objects.
    pub fn heals(&self, stack: &StackRow) -> bool {
        stack_heals(&self.state, stack)
    }

    /// Returns the sync status of a stack.
    pub fn stack_sync(&self, stack: &StackView<'_>) -> SyncStatus {
        // Drift checks skip resources with pending work, and cannot reach a lost host.
        let is_checked = is_verified(stack.row)
            && stack.counts.settled == stack.counts.total()
            && stack.lost_host.is_none();
        let has_drifted = stack.drifted > 0 || self.held_repairs(stack).next().is_some();
        SyncStatus::of(stack.missing.total > 0, has_drifted, is_checked)
    }

    /// Returns the status to show to users, which is the result of the last change. Unlike
    /// [`StackView::status`], this status stays `Converged` while only held repairs remain.
    pub fn displayed_status(&self, stack: &StackView<'_>) -> Status {
        // A request that changes no definition starts no revision, but can still end in a hold.
        let has_succeeded = |last: LastAction| {
            last.action == StackAction::Check || last.result == Some(StackActionResult::Complete)
        };
        let has_only_held_repairs = stack.status == Status::Failed
            && stack.row.last_action.is_none_or(has_succeeded)
            && stack.blocker.is_none()
            && stack.lost_host.is_none()
            && stack.unwanted == 0
            && stack.counts.failed == 0
            && stack.counts.ready == 0
            && stack.counts.on_hold > 0
            && stack.counts.on_hold == self.held_repairs(stack).count() as u64;
        if has_only_held_repairs {
            Status::Converged
        } else {
            stack.status
        }
    }

    /// Returns whether a drift check should read the instance although its resource is not settled,
    /// because finding the object intact would end a failed or held repair.
    pub fn is_repair_stalled(&self, id: InstanceId) -> bool {
        self.state.instances.contains_key(&id) && is_repair_stalled(&self.state, id)
    }

    fn held_repairs(&self, stack: &StackView<'_>) -> impl Iterator<Item = InstanceId> {
        let held = self.state.stack(stack.id).held.iter().copied();
        held.filter(|id| self.has_held_repair(*id))
    }

    /// Returns whether the instance is on hold although its revision was complete, so that only
    /// drift of the object or of a dependency can be the cause.
    fn has_held_repair(&self, id: InstanceId) -> bool {
        let row = &self.state.instance(id).row;
        let resource = self.state.resource(row.resource);
        resource.phase == Some(Phase::OnHold)
            && row.is_current()
            && row.is_present()
            && row.consent.hold.is_some()
            && self.state.stack(resource.row.stack).row.has_gone_live()
            && self.state.has(Feature::StalledRepairs)
    }

    /// Returns the phase to show to users. Like [`Self::action_phase`], but a resource whose object
    /// is missing is never `Settled`.
    pub fn displayed_phase(&self, id: ResourceId, phase: Phase) -> Phase {
        if phase == Phase::Settled && self.state.missing.contains_key(&id) {
            Phase::OnHold
        } else {
            self.action_phase(id, phase)
        }
    }

    /// Returns the sync status of a resource, or `None` if the resource has no object yet.
    pub fn resource_sync(&self, id: ResourceId) -> Option<SyncStatus> {
        let state = &self.state;
        let resource = state.resources.get(&id)?;
        let current = resource.current?;
        let row = &state.instance(current).row;
        let has_drifted = row.has_drifted() || self.has_held_repair(current);
        let is_checked = is_verified(&state.stack(resource.row.stack).row)
            && resource.phase == Some(Phase::Settled)
            && row.traits.can_probe;
        let is_missing = state.missing.contains_key(&id);
        (is_missing || row.is_present())
            .then(|| SyncStatus::of(is_missing, has_drifted, is_checked))
    }

    /// Iterates over the resources of a stack that have drift or a mark on an instance.
    pub fn drifted_resources(&self, stack: StackId) -> impl Iterator<Item = ResourceId> {
        let stack = self.state.stacks.get(&stack).into_iter();
        let instances = stack.flat_map(|stack| &stack.drifted);
        instances.map(|id| self.state.instance(*id).row.resource)
    }
}
