//! The consent that a command gives to destroy stateful objects.

use crate::command::PlannedStep;
use crate::id::{InstanceId, Text};

/// Maximum number of instances in an [`Approval`], so that applying one log entry stays fast. The
/// proposer splits a longer list over several `Approve` commands.
pub const MAX_APPROVALS_PER_ENTRY: usize = 1_000;

/// Maximum number of instances in [`PlannedActions`], which are applied in a single log entry.
pub const MAX_PLANNED_ACTIONS: usize = 5_000;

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
    /// Like [`Consent::Plan`], for a plan that also dictates actions. The plan has already checked
    /// the protection of the resources that the change removes.
    Actions(Box<PlannedActions>),
    /// Only the resources that the change removes. Used when a signal resizes a group.
    Removals,
    /// Nothing, unless the stack or resource allows destructive repairs.
    Withheld,
}

/// The actions of a reviewed plan that do not follow from the changed definitions alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedActions {
    /// Instances that may be deleted or replaced.
    pub destroy: Vec<InstanceId>,
    /// Instances to replace because of their new values. The next plan cancels such a replacement
    /// if the replacement has not started and that plan does not list the instance again.
    pub replace: Vec<InstanceId>,
    /// Instances to replace on request, which later plans do not cancel.
    pub taint: Vec<InstanceId>,
    /// Instances to update even if their fingerprints are unchanged, whatever the drift policy.
    pub update: Vec<InstanceId>,
    /// Instances to put back into use, because their deletion has not succeeded and the plan has
    /// found their objects.
    pub restore: Vec<InstanceId>,
    /// Instances that the plan does not cover. Until the next plan, a change of their inputs causes
    /// no update.
    pub skip: Vec<InstanceId>,
    /// The order of the actions. The next revision discards this order.
    pub order: Vec<PlannedStep>,
    /// Instances whose objects no longer exist. Resources that are still declared are recreated.
    pub vanished: Vec<InstanceId>,
    /// Instances to remove from the state without deleting their objects.
    pub forget: Vec<InstanceId>,
    /// The host to which all resources of the stack move, because their host has left the cluster.
    /// A definition cannot specify the host of a removed resource that still awaits deletion.
    pub host: Option<Text>,
}

impl PlannedActions {
    /// Returns the total length of the lists that cause an action.
    pub fn count(&self) -> usize {
        let lists = [
            &self.destroy,
            &self.replace,
            &self.taint,
            &self.update,
            &self.restore,
            &self.vanished,
            &self.forget,
        ];
        lists.into_iter().map(Vec::len).sum()
    }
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
    /// Returns the actions that the change dictates, if any.
    pub fn actions(&self) -> Option<&PlannedActions> {
        match self {
            Consent::Actions(actions) => Some(actions),
            _ => None,
        }
    }

    /// Returns the kind of consent, without its lists.
    pub fn scope(&self) -> ConsentScope {
        match self {
            Consent::Submission => ConsentScope::Submission,
            Consent::Plan { .. } | Consent::Actions(_) => ConsentScope::Plan,
            Consent::Removals => ConsentScope::Removals,
            Consent::Withheld => ConsentScope::Withheld,
        }
    }
}
