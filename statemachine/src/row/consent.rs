//! The persisted state from which consent is derived. All values are empty below
//! [`Feature::ConsentRequired`](crate::level::Feature::ConsentRequired).

use crate::command::PlannedStep;
use crate::digest::Digest;
use crate::id::{InstanceId, Text};
use crate::sparse::{SharedDefault, Sparse, sparse_fields};
use std::num::NonZeroU64;
use std::sync::Arc;

/// The kind of event that started a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A user submitted the change without a plan. The consent extends to affected dependents.
    Submission = 1,
    /// The change was listed explicitly. The consent does not extend to dependents.
    Plan = 2,
    /// Anneal started the change itself, for example to repair drift.
    Automatic = 3,
}

/// The origin of a change and the log index at which the change happened. Packed into one word,
/// because every resource and instance stores a cause.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Cause(NonZeroU64);

impl Cause {
    pub fn new(origin: Origin, index: u64) -> Cause {
        Cause(NonZeroU64::new(index << 2 | origin as u64).expect("every origin is nonzero"))
    }

    pub fn origin(self) -> Origin {
        match self.0.get() & 3 {
            1 => Origin::Submission,
            2 => Origin::Plan,
            _ => Origin::Automatic,
        }
    }

    pub fn index(self) -> u64 {
        self.0.get() >> 2
    }
}

impl std::fmt::Debug for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}@{}", self.origin(), self.index())
    }
}

/// The log indexes at which a stack's earlier consent expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackConsent {
    /// Causes and approvals up to this index have expired, because the stack converged.
    ///
    /// Zero if the stack has not been converged since the cluster began to require consent. Work
    /// that an earlier release started then counts as a submission of every resource.
    pub converged_at: u64,
    /// Index of the last applied plan, which ends earlier submissions' consent and approvals.
    pub planned_at: u64,
    /// Index of the last drift that is being repaired, or of the last reread of external data.
    pub drifted_at: u64,
    /// Recent disappearances of objects, with at most one entry per provider.
    pub vanished: Vec<VanishCount>,
    /// `None` unless plans dictate the stack's actions.
    pub plan: Option<Arc<AppliedPlan>>,
}

/// The parts of a stack's last [`PlannedActions`](crate::command::PlannedActions) that outlast the
/// log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPlan {
    /// Empty once the stack has converged, or has a newer revision.
    pub order: Vec<PlannedStep>,
    /// The instances that are not updated when their inputs change, sorted by id.
    pub skipped: Vec<InstanceId>,
}

/// The number of a provider's objects that vanished within a time window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VanishCount {
    pub provider: Text,
    pub count: u32,
    /// Start of the window, in milliseconds on the state machine's clock.
    pub since_ms: u64,
}

/// The progress of a resource with changes that no user asked for, as log indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AutomaticChanges {
    /// The start of an unfinished automatic change of the resource itself, or 0.
    pub started_at: u64,
    /// The resource has caught up with the automatic changes of its inputs up to this index, and
    /// has not needed the approvals up to this index.
    pub applied_through: u64,
    /// Set while the resource recreates a stateful object that was reported missing. The report may
    /// be wrong, so cleaning up a failed create could delete the original object.
    pub is_recreating: bool,
}

/// Consecutive drift repairs of a resource, each of which was undone by the next drift check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairStreak {
    pub count: u32,
    /// When the last repair started or finished, in milliseconds on the state machine's clock.
    pub last_ms: u64,
}

/// The consent state of an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceConsent {
    /// The cause of the last change to the instance's attribute values, which dependents inherit.
    pub outputs_changed: Option<Cause>,
    pub extras: Sparse<ConsentExtras>,
}

/// The fields of an [`InstanceConsent`] that are usually unset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsentExtras {
    /// Log index at which the destruction of the object was approved, or 0.
    pub approved_at: u64,
    /// Set while a cascade or an automatic removal has consent to delete the object.
    pub deletion_admitted: bool,
    /// Set if the create reported an unhealthy object, and the object has never been healthy.
    pub failed_create: bool,
    pub hold: Option<Box<Hold>>,
}

sparse_fields!(InstanceConsent.extras: ConsentExtras);

impl SharedDefault for ConsentExtras {
    #[inline]
    fn shared_default() -> &'static Self {
        const {
            &ConsentExtras {
                approved_at: 0,
                deletion_admitted: false,
                failed_create: false,
                hold: None,
            }
        }
    }
}

/// An action that was stopped until an operator approves. Held deletions are derived from the other
/// rows instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The provider requires a replacement.
    Replacement {
        /// The desired fingerprint for which the provider made that decision.
        fingerprint: Digest,
        /// The provider's reason.
        reason: Text,
    },
    /// The object vanished together with many other objects of the same provider.
    MassVanish,
    /// The drift returned after each of several repairs.
    RecurringDrift,
}
