//! Specifies what a command permits Anneal to do to stateful objects.

use crate::command::{PlanPermits, PlannedStep};
use crate::id::{InstanceId, Text};
use crate::semantics::StackSemantics;

/// Maximum number of instances in an [`Approval`], so that applying one log entry stays fast. The
/// proposer splits a longer list over several `Approve` commands.
pub const MAX_APPROVALS_PER_ENTRY: usize = 1_000;

/// The actions that a stack change permits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Consent {
    /// Permits the actions that the change itself causes. Used for a patch and, below feature level
    /// 4, for every submission without a plan.
    Submission,
    /// Permits every action that is needed to reach a whole template, including the work that
    /// earlier changes left unfinished or held. Used for a submission without a plan.
    Template(Sender),
    /// Permits exactly the actions that a plan lists.
    Permits(Box<PlanPermits>),
    /// Permits in-place updates, and undoing the creates and deletes of the stack's unfinished
    /// change. Used for an automatic rollback, and for a rollback that names no revision.
    Rollback,
    /// A template's plan at feature level 2. Consents to deleting the resources that the change
    /// removes, and to deleting or replacing the instances listed here.
    Plan {
        approval: Approval,
        /// Instances to replace even if their provider requires no replacement.
        replace: Vec<InstanceId>,
    },
    /// A Terraform plan at feature level 2. Like [`Consent::Plan`], but the plan also lists actions
    /// to perform, such as forced updates.
    Actions(Box<PlannedActions>),
    /// Consents only to deleting the resources that the change removes. Used when a scaling signal
    /// resizes a group.
    Removals,
    /// No consent is given. Deleting or replacing a stateful object needs separate approval, unless
    /// the stack or resource sets `allow_destructive_repair`.
    Withheld,
}

/// Who submitted a whole template. Decides what a rollback of the submission undoes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// A user, whose submission starts a new change.
    User,
    /// A client of the Heat API. Such a client cannot approve a held action, so the rollback of its
    /// change counts as a whole template too.
    Heat,
    /// The program of a Python flow whose run is still open. The submission belongs to that run,
    /// unless the run has failed or was stopped.
    OpenFlow,
    /// A worker that expands a flow's `map` step. The submission always belongs to the current run,
    /// and permits only its own changes.
    FlowMap,
}

/// The actions that a reviewed plan lists explicitly, because the state machine could not derive
/// them by comparing the old and new definitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedActions {
    /// Instances that may be deleted or replaced.
    pub destroy: Vec<InstanceId>,
    /// Instances to replace because their new property values require a replacement. If the
    /// replacement has not started when the next plan is applied, that plan must list the instance
    /// again, or the replacement is cancelled.
    pub replace: Vec<InstanceId>,
    /// Instances whose replacement a user explicitly requested. Unlike those in `replace`, these
    /// replacements are not cancelled by a later plan.
    pub taint: Vec<InstanceId>,
    /// Instances to update even if their definitions and referenced values are unchanged. The
    /// update runs even if the drift policy is to report drift only.
    pub update: Vec<InstanceId>,
    /// Instances whose unfinished deletion is cancelled. The plan found that their objects still
    /// exist, and puts them back into use.
    pub restore: Vec<InstanceId>,
    /// Instances that were left out of the plan. Until the next plan is applied, they are not
    /// updated when a value that they reference changes.
    pub skip: Vec<InstanceId>,
    /// The order in which the plan's actions must run. The order applies only until the stack's
    /// next revision.
    pub order: Vec<PlannedStep>,
    /// Instances whose objects no longer exist. Resources that are still declared are recreated.
    pub vanished: Vec<InstanceId>,
    /// Instances to remove from the state without deleting their objects.
    pub forget: Vec<InstanceId>,
    /// Moves all resources of the stack to this host. Used when their previous host has left the
    /// cluster.
    ///
    /// Changing the host in each definition would miss the resources that were removed from the
    /// template. Those have no new definition, but still need a host to run their deletion.
    pub host: Option<Text>,
}

impl PlannedActions {
    /// Returns the number of planned actions. `skip` and `order` cause no action and are not
    /// counted.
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

/// An operator's permission to destroy or repair specific objects. Unused approvals expire when the
/// stack converges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Approval {
    /// Instances that may be deleted or replaced.
    pub destroy: Vec<InstanceId>,
    /// Instances whose drift repair was waiting for approval and may now continue. This approval
    /// does not allow the repair to replace the object.
    pub repair: Vec<InstanceId>,
}

/// The kind of a [`Consent`], without any lists of instances. Stored with a large change while the
/// change is applied over several log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsentScope {
    /// Consents to every deletion and replacement that the change causes. See
    /// [`Consent::Submission`] and [`Consent::Template`].
    Submission,
    /// Consents only to the deletions and replacements of an applied plan. See [`Consent::Plan`].
    Plan,
    /// Consents only to deleting the resources that the change removes. See [`Consent::Removals`].
    Removals,
    /// No consent is given. See [`Consent::Withheld`].
    Withheld,
    /// See [`Consent::Rollback`].
    Rollback,
}

impl Consent {
    /// A whole template that a user submits without a plan.
    pub const TEMPLATE: Self = Self::Template(Sender::User);

    /// Returns the sender of a whole template, and `None` for the other variants.
    pub fn sender(&self) -> Option<Sender> {
        match self {
            Consent::Template(sender) => Some(*sender),
            _ => None,
        }
    }

    /// Returns whether the change came through the Heat API.
    pub fn is_from_heat(&self) -> bool {
        match self {
            Consent::Permits(plan) => plan.is_from_heat,
            other => other.sender() == Some(Sender::Heat),
        }
    }

    /// Returns whether the change also permits the work that earlier changes left over.
    pub fn covers_earlier_work(&self) -> bool {
        self.sender()
            .is_some_and(|sender| sender != Sender::FlowMap)
    }

    /// Returns the plan's actions for `Consent::Actions`, and `None` for the other variants.
    pub fn actions(&self) -> Option<&PlannedActions> {
        match self {
            Consent::Actions(actions) => Some(actions),
            _ => None,
        }
    }

    /// Returns the plan's items for `Consent::Permits`, and none for the other variants.
    pub fn plan_items(&self) -> &[crate::command::PlanItem] {
        match self {
            Consent::Permits(plan) => &plan.items,
            _ => &[],
        }
    }

    /// Returns the policies that apply to the change itself. Only the plan of a Terraform
    /// configuration has those of a configuration.
    pub fn semantics(&self) -> &'static StackSemantics {
        StackSemantics::of(match self {
            Consent::Permits(plan) => plan.configuration.is_some(),
            other => other.actions().is_some(),
        })
    }

    /// Returns the `ConsentScope` that corresponds to this variant.
    pub fn scope(&self) -> ConsentScope {
        match self {
            Consent::Submission | Consent::Template(_) => ConsentScope::Submission,
            Consent::Permits(_) | Consent::Plan { .. } | Consent::Actions(_) => ConsentScope::Plan,
            Consent::Rollback => ConsentScope::Rollback,
            Consent::Removals => ConsentScope::Removals,
            Consent::Withheld => ConsentScope::Withheld,
        }
    }
}
