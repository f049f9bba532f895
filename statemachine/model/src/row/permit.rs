//! The stored form of permits. All values stay empty until the cluster enables
//! [`Feature::Permits`](crate::level::Feature::Permits).

use crate::command::action_set::ActionSet;
use crate::id::{InstanceId, Revision};
use std::fmt;
use std::num::NonZeroU64;

/// The kind of request behind a [`Grant`]. Decides what the dependents of a changed object may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantSource {
    /// A submission without a plan. Dependents may be updated or replaced.
    Submission,
    /// An applied plan. Dependents may do only what the plan lists for them.
    Plan,
    /// A drift repair, a revision that the cluster created, or an operator's request for a single
    /// object. Dependents may be updated in place.
    Repair,
    /// A rollback without a plan. Dependents may be updated in place, and replaced if the failed
    /// revision created them.
    Rollback,
}

/// The actions that the log permits on a resource's object. Packed into one word, because every
/// resource stores a grant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Grant(NonZeroU64);

impl Grant {
    /// `index` is the log entry up to which the grant accounts for changes to the resource's inputs.
    pub fn new(source: GrantSource, actions: ActionSet, index: u64) -> Grant {
        let word = index << 9 | 1 << 8 | (source as u64) << 6 | u64::from(actions.0);
        Grant(NonZeroU64::new(word).expect("bit 8 is set"))
    }

    pub fn source(self) -> GrantSource {
        use GrantSource::{Plan, Repair, Rollback, Submission};
        [Submission, Plan, Repair, Rollback][(self.0.get() >> 6 & 3) as usize]
    }

    pub fn actions(self) -> ActionSet {
        ActionSet(self.0.get() as u8 & 63)
    }

    pub fn index(self) -> u64 {
        self.0.get() >> 9
    }

    pub fn allows(self, action: ActionSet) -> bool {
        self.actions().intersects(action)
    }

    /// Returns whether the grant belongs to an unfinished change of a declared resource.
    pub fn is_pending(self) -> bool {
        self.actions() - ActionSet::DELETE != ActionSet::NONE
    }

    pub fn with_actions(self, actions: ActionSet) -> Grant {
        Grant::new(self.source(), actions, self.index())
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?}{:?}@{}",
            self.source(),
            self.actions(),
            self.index()
        )
    }
}

/// The part of the permits that applies to a whole stack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StackPermits {
    /// The log index at which the stack last converged. Grants up to this index have expired.
    pub expired_at: u64,
    /// The revision that preceded the user's unfinished change. An automatic rollback returns to
    /// this revision.
    pub undo_to: Revision,
    /// The newest instance that existed before the user's unfinished change. A rollback without a
    /// plan may destroy only instances with a higher id.
    pub last_earlier_instance: InstanceId,
    /// Set if the latest change is a whole template without a plan, which permits another attempt
    /// at failed creates.
    pub renews_failed: bool,
    /// Set from a rollback without a plan until the user's next change.
    pub is_undoing: bool,
    /// Set once all resources of the latest revision have settled, while deletions remain.
    pub is_live: bool,
    /// Set if the user's unfinished change came through the Heat API.
    pub is_from_heat: bool,
    /// Set while all unfinished work has the unused permits of a submission. The next whole template
    /// then need not visit every resource.
    pub is_fully_permitted: bool,
}
