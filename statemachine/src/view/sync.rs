//! Tells whether objects match their declaration, which is independent of the result of the last
//! change. No query here scans a stack.
//!
//! The rules count a resource as settled if they have no work for it, even if its object is gone.
//! Users see such a resource as on hold, because only an operator can have the object recreated.

use crate::StateMachine;
use crate::id::{ResourceId, StackId};
use crate::row::StackRow;
use crate::view::{Phase, PhaseCounts, StackView};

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
    pub fn sync(&self) -> SyncStatus {
        // Drift checks skip resources with pending work, and cannot reach a lost host.
        let is_checked = is_verified(self.row)
            && self.counts.settled == self.counts.total()
            && self.lost_host.is_none();
        SyncStatus::of(self.missing.total > 0, self.drifted > 0, is_checked)
    }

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
        let row = &state.instance(resource.current?).row;
        let is_checked = is_verified(&state.stack(resource.row.stack).row)
            && resource.phase == Some(Phase::Settled)
            && row.traits.can_probe;
        let is_missing = state.missing.contains_key(&id);
        (is_missing || row.is_present())
            .then(|| SyncStatus::of(is_missing, row.has_drifted(), is_checked))
    }

    /// Iterates over the resources of a stack that have drift or a mark on an instance.
    pub fn drifted_resources(&self, stack: StackId) -> impl Iterator<Item = ResourceId> {
        let stack = self.state.stacks.get(&stack).into_iter();
        let instances = stack.flat_map(|stack| &stack.drifted);
        instances.map(|id| self.state.instance(*id).row.resource)
    }
}
