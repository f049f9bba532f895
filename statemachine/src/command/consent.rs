//! The consent that a command gives to destroy stateful objects.

use crate::id::InstanceId;

/// Maximum number of instances in an [`Approval`], so that applying one log entry stays fast. The
/// proposer splits a longer list over several `Approve` commands.
pub const MAX_APPROVALS_PER_ENTRY: usize = 1_000;

/// The deletions and replacements that a stack change consents to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Consent {
    /// Everything that follows from the change, until the stack converges. Used for a submission
    /// without a plan, and for a rollback.
    #[default]
    Submission,
    /// The resources that the change removes, and the listed instances.
    Plan {
        approval: Approval,
        /// Instances to replace even if their provider requires no replacement.
        replace: Vec<InstanceId>,
    },
    /// Only the resources that the change removes. Used when a signal resizes a group.
    Removals,
    /// Nothing, unless the stack or resource allows destructive repairs.
    Withheld,
}

/// An operator's decision about specific objects. Unused approvals expire when the stack converges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Approval {
    /// Instances that may be deleted or replaced.
    pub destroy: Vec<InstanceId>,
    /// Instances whose suspended drift repair may continue. This does not permit a replacement.
    pub repair: Vec<InstanceId>,
}

/// A [`Consent`] without its lists, which is stored with a change that is applied in batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsentScope {
    /// See [`Consent::Submission`].
    #[default]
    Submission,
    /// See [`Consent::Plan`].
    Plan,
    /// See [`Consent::Removals`].
    Removals,
    /// See [`Consent::Withheld`].
    Withheld,
}

impl Consent {
    /// Returns the kind of consent, without its lists.
    pub fn scope(&self) -> ConsentScope {
        match self {
            Consent::Submission => ConsentScope::Submission,
            Consent::Plan { .. } => ConsentScope::Plan,
            Consent::Removals => ConsentScope::Removals,
            Consent::Withheld => ConsentScope::Withheld,
        }
    }
}
