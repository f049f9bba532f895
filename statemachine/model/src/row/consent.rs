//! The stored data that determines whether a stateful object may be deleted or replaced. All values
//! stay empty until the cluster enables
//! [`Feature::ConsentRequired`](crate::level::Feature::ConsentRequired).

use crate::collections::{SharedDefault, Sparse, sparse_fields};
use crate::command::PlannedStep;
use crate::digest::Digest;
use crate::id::{InstanceId, Text};
use std::num::NonZeroU64;
use std::sync::Arc;

/// The kind of event that started a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A user submitted the change without a plan. This consents to replacing both the changed
    /// resource and any dependents that the change affects.
    Submission = 1,
    /// The change comes from an applied plan, or is a removal caused by a scaling signal. Unlike
    /// `Submission`, this origin does not permit destroying the resource's dependents.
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

/// Tracks when permission to delete or replace a stack's objects expires. Each submission or
/// approval has a log index, and the `*_at` fields are the cutoffs for that index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackConsent {
    /// The log index at which the stack last converged. Submissions and approvals up to this index
    /// have expired.
    ///
    /// Zero if the stack has not converged since the cluster was upgraded to require consent. All
    /// unfinished changes then count as submitted by a user.
    pub converged_at: u64,
    /// The log index of the last applied plan. Submissions and approvals from before this index no
    /// longer count as consent.
    pub planned_at: u64,
    /// The log index of the stack's latest drift repair or refresh of a read-only resource. An
    /// automatic change can use an approval only if the approval is at least this recent.
    ///
    /// Under permits, only a repair that starts during an unfinished plan is recorded.
    pub drifted_at: u64,
    /// The number of objects that were recently found missing, per provider.
    pub vanished: Vec<VanishCount>,
    /// The last applied plan. A template's plan is stored only if it orders actions.
    pub plan: Option<Arc<AppliedPlan>>,
}

/// The action order and the skipped instances of a stack's last plan. Unlike the rest of
/// [`PlannedActions`](crate::command::PlannedActions), these stay in effect after the plan is
/// committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPlan {
    /// The order in which the plan's actions must run. Cleared when the stack converges or gets a
    /// newer revision.
    pub order: Vec<PlannedStep>,
    /// The instances that were left out of the plan, sorted by id. They are not updated when a
    /// value that they reference changes.
    pub skipped: Vec<InstanceId>,
    /// Whether the stack is a template instead of a Terraform configuration.
    pub is_template: bool,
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

/// Tracks which of a resource's automatic changes, such as drift repairs, have finished. Each
/// change is identified by its log index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AutomaticChanges {
    /// The log index at which this resource began an automatic change, such as a drift repair, or 0
    /// if none is in progress. Not set if the resource merely receives new values from a repaired
    /// dependency.
    pub started_at: u64,
    /// The log index up to which the resource has finished all automatic changes, including those
    /// caused by dependencies.
    ///
    /// Unused approvals up to this index have expired, so they cannot permit a later, unrelated
    /// replacement.
    pub applied_through: u64,
    /// Set while the resource recreates a stateful object that was reported missing.
    ///
    /// Cleaning up after a failed create then needs consent. The original object may still exist,
    /// and the cleanup could delete it.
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
    /// Why and when the instance's attribute values last changed. Dependents inherit this cause,
    /// which determines whether replacing them needs approval.
    pub outputs_changed: Option<Cause>,
    pub extras: Sparse<ConsentExtras>,
}

/// The fields of an [`InstanceConsent`] that are usually unset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsentExtras {
    /// Log index at which the destruction of the object was approved, or 0.
    pub approved_at: u64,
    /// Whether an indirect deletion of the object is approved. A deletion is indirect if a
    /// dependency is being replaced, or if the cluster removed the resource automatically.
    pub deletion_admitted: bool,
    /// Set if the create reported an unhealthy object, and the object has never been healthy.
    pub failed_create: bool,
    /// Set if the object may be older than its instance: it was imported, or has the id of an
    /// object that was reported missing. Neither a rollback nor a cleanup destroys such an object.
    pub is_imported: bool,
    /// Set from the first attempt to recreate an object that was reported missing, until the object
    /// is found again.
    pub is_missing: bool,
    /// Set if the pending replacement was scheduled by a plan because of changed values.
    pub is_replaced_by_plan: bool,
    /// Set if a drift check has read other attributes than the stored attributes. Storing them would
    /// change the inputs of dependents, so that is left to the next plan, which reads the object.
    pub has_new_attributes: bool,
    /// Set if a Terraform plan has scheduled the replacement of an object that an operator tainted.
    /// The replacement overwrites the mark in `drift`, and the taint must survive a failure.
    pub was_marked: bool,
    /// Set for a tainted object that carries no proof of ownership. Only a plan or an approval that
    /// shows the object permits its deletion.
    pub is_unproven: bool,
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
                is_imported: false,
                is_missing: false,
                is_replaced_by_plan: false,
                has_new_attributes: false,
                was_marked: false,
                is_unproven: false,
                hold: None,
            }
        }
    }
}

/// The reason why an action is waiting for an operator's approval. A create or a deletion
/// that waits for approval has no variant, because that state can be computed from other stored
/// data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The provider requires a replacement.
    Replacement {
        /// Identifies the desired state for which the provider requested the replacement. If the
        /// desired state changes, the request for approval is withdrawn.
        fingerprint: Digest,
        /// The provider's reason.
        reason: Text,
    },
    /// The object vanished together with many other objects of the same provider.
    MassVanish,
    /// The object drifted again after each of several consecutive repairs, so the next repair needs
    /// approval.
    RecurringDrift,
    /// The repair would deploy a file that has changed since the object was applied.
    EditedFile { path: Text },
    /// The object is missing, and nothing permits recreating it.
    Missing,
    /// The provider would update the object, and nothing permits that.
    Update {
        /// Identifies the desired state, as for a replacement.
        fingerprint: Digest,
        /// The properties that would change.
        reason: Text,
    },
}
