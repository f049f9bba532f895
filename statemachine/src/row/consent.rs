//! The stored data that determines whether a stateful object may be deleted or replaced. All values
//! stay empty until the cluster enables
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
    /// A user submitted the change without a plan. This consents to replacing both the changed
    /// resource and any dependents that the change affects.
    Submission = 1,
    /// The change comes from an applied plan, or is a removal caused by a scaling signal. Unlike
    /// with `Submission`, affected dependents do not inherit the consent.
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

/// A stack's consent state. Consent is recorded with a log index, and is compared with the indexes
/// here to decide whether it is still valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackConsent {
    /// The log index at which the stack last converged. Submissions and approvals up to this index
    /// no longer count as consent.
    ///
    /// Zero if the stack has not converged since the cluster began to require consent. Work that an
    /// earlier release started is then treated as if a user had submitted every resource.
    pub converged_at: u64,
    /// The log index of the last applied plan. Submissions and approvals from before this index no
    /// longer count as consent.
    pub planned_at: u64,
    /// The log index at which the stack last began to repair drift or to read a read-only resource
    /// again. Earlier approvals do not cover the resulting changes.
    pub drifted_at: u64,
    /// Recent disappearances of objects, with at most one entry per provider.
    pub vanished: Vec<VanishCount>,
    /// The last applied plan. Set only for a stack whose plans list explicit actions, as those of a
    /// Terraform configuration do.
    pub plan: Option<Arc<AppliedPlan>>,
}

/// The parts of a stack's last [`PlannedActions`](crate::command::PlannedActions) that are stored
/// because they stay in effect after the plan is committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPlan {
    /// The order in which the plan's actions must run. Cleared when the stack converges or gets a
    /// newer revision.
    pub order: Vec<PlannedStep>,
    /// The instances that were left out of the plan, sorted by id. They are not updated when a
    /// value that they reference changes.
    pub skipped: Vec<InstanceId>,
}

/// Counts how many objects of one provider have vanished since `since_ms`. Once the count reaches a
/// threshold, recreating the objects needs approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VanishCount {
    pub provider: Text,
    pub count: u32,
    /// When the current counting period started, in milliseconds on the state machine's clock.
    pub since_ms: u64,
}

/// Tracks how far a resource has processed the changes that no user requested, such as drift
/// repairs. Positions are log indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AutomaticChanges {
    /// The log index at which an unfinished automatic change, such as a drift repair, began on this
    /// resource. 0 if there is none. Changes inherited from dependencies are not recorded here.
    pub started_at: u64,
    /// The log index up to which the resource has applied automatic changes, including those of its
    /// dependencies. Approvals up to this index went unused and no longer permit a replacement.
    pub applied_through: u64,
    /// Set while the resource recreates a stateful object that was reported missing. If the report
    /// was wrong, the original object still exists, and cleaning up after a failed create could
    /// delete it.
    pub is_recreating: bool,
}

/// Counts consecutive drift repairs that did not last: after each repair, the next drift check
/// found drift again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairStreak {
    pub count: u32,
    /// When the last repair started or finished, in milliseconds on the state machine's clock.
    pub last_ms: u64,
}

/// The per-instance data used to decide whether the object and its dependents may be deleted or
/// replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceConsent {
    /// Why and when the instance's attribute values last changed. A dependent that must change as a
    /// result inherits this cause, and with it the consent.
    pub outputs_changed: Option<Cause>,
    pub extras: Sparse<ConsentExtras>,
}

/// The fields of an [`InstanceConsent`] that are usually unset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsentExtras {
    /// Log index at which the destruction of the object was approved, or 0.
    pub approved_at: u64,
    /// Set while there is consent to delete the object, for a deletion that no user requested
    /// directly: a dependency is being replaced, or an automatic revision removed the resource.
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

/// The reason why a replacement or drift repair is waiting for an operator's approval. A deletion
/// that waits for approval has no variant, because that state can be computed from other stored
/// data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The provider requires a replacement.
    Replacement {
        /// The resource's desired fingerprint when the provider requested the replacement. If the
        /// desired state changes, the hold is released.
        fingerprint: Digest,
        /// The provider's reason.
        reason: Text,
    },
    /// The object vanished together with many other objects of the same provider.
    MassVanish,
    /// The object drifted again after each of several consecutive repairs, so the next repair needs
    /// approval.
    RecurringDrift,
}
