//! The in-memory state of an instance, and the table of legal lifecycle transitions.

use crate::digest::Digest;
use crate::id::Text;
use crate::row::{Action, AssignmentRow, Hold, InstanceRow, ObservedState, Role};
use crate::state::resource::{RetryState, Slot};
use anneal_collections::{SharedDefault, Sparse, sparse_fields};

#[derive(Clone, Debug)]
pub(crate) struct Instance {
    pub(crate) row: InstanceRow,
    /// Number of dependents with an action in flight.
    pub(crate) busy_requirers: u32,
    /// Set if the instance must be deleted early.
    ///
    /// This happens when a dependency is deleted before its replacement is created and this
    /// instance cannot be updated to use the new object. The flag is also set when the stack's plan
    /// lists the instance in a `DeleteFirst` step.
    pub(crate) cascade_delete: bool,
    /// Set if the instance is included in its stack's count of obsolete instances.
    pub(crate) unwanted: bool,
    pub(crate) activity: Sparse<InstanceActivity>,
}

/// The fields of an [`Instance`] that are used only while work is pending. They are stored
/// separately, so that an instance of a converged stack allocates nothing for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InstanceActivity {
    /// The work list entry for the instance's probe or delete.
    pub(crate) slot: Slot,
    pub(crate) retry_state: Option<Box<RetryState>>,
}

sparse_fields!(Instance.activity: InstanceActivity);

impl SharedDefault for InstanceActivity {
    #[inline]
    fn shared_default() -> &'static Self {
        const {
            &InstanceActivity {
                slot: Slot::None,
                retry_state: None,
            }
        }
    }
}

impl Instance {
    pub(crate) fn new(row: InstanceRow) -> Instance {
        Instance {
            row,
            busy_requirers: 0,
            cascade_delete: false,
            unwanted: false,
            activity: Sparse::default(),
        }
    }
}

impl InstanceRow {
    /// Returns the action that an engine is currently running for this instance. An action does not
    /// count if the engine's lease has ended.
    pub(crate) fn in_flight(&self) -> Option<&AssignmentRow> {
        self.assignment
            .as_deref()
            .filter(|assignment| !assignment.lost)
    }

    pub(crate) fn is_current(&self) -> bool {
        self.role == Role::Current
    }

    pub(crate) fn is_delete_first(&self) -> bool {
        matches!(
            self.role,
            Role::Deposed {
                before_successor: true,
                ..
            }
        )
    }

    /// Returns whether this instance must be deleted before its resource can get a new object. Such
    /// a deletion does not wait for dependents. The caller must check that the resource is still
    /// declared.
    pub(crate) fn may_delete_before_create(&self) -> bool {
        self.is_delete_first() || (self.is_current() && (self.delete_begun || self.tainted))
    }

    /// Returns whether the instance's deletion can still be cancelled by declaring the resource
    /// again.
    ///
    /// Only the first delete attempt can be cancelled, while that attempt is in flight. If the
    /// engine has not called the provider yet, it declines the attempt and the object stays intact.
    pub(crate) fn is_delete_revocable(&self) -> bool {
        let is_first = self.in_flight().is_some_and(|flight| flight.first_delete);
        is_first && self.is_current() && !self.tainted
    }

    /// Returns whether the repair of the instance's drift is suspended until an operator approves.
    pub(crate) fn is_repair_held(&self) -> bool {
        let hold = self.consent.hold.as_deref();
        matches!(
            hold,
            Some(Hold::MassVanish | Hold::RecurringDrift | Hold::Missing)
        )
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.observed == ObservedState::Unknown && self.in_flight().is_none()
    }

    /// Returns the host on which an `Unknown` instance must be probed, if any. Some calls store
    /// their result on the host that made them, so only that host can determine the outcome.
    pub fn pinned_host(&self) -> Option<&Text> {
        let effect = self.effect.as_deref().filter(|_| self.is_unknown());
        effect.and_then(|effect| effect.host.as_ref())
    }

    /// Returns the host on which actions for this instance must run, or `None` if any host will do.
    pub fn required_host(&self) -> Option<&Text> {
        self.host.as_ref().or_else(|| self.pinned_host())
    }

    /// Returns whether the instance has, or may have, an object.
    pub fn may_exist(&self) -> bool {
        !self.is_absent()
    }

    /// Returns whether the instance awaits a replacement that the next plan may cancel. See
    /// [`PlannedActions::replace`](crate::command::PlannedActions::replace).
    pub fn has_planned_replacement(&self) -> bool {
        self.drift == Some(crate::row::ReportedDrift::Replaced)
            && (self.consent.approved_at != 0 || self.consent.is_replaced_by_plan)
    }

    pub(crate) fn is_absent(&self) -> bool {
        self.observed == ObservedState::Absent && self.in_flight().is_none()
    }

    pub(crate) fn is_present(&self) -> bool {
        matches!(self.observed, ObservedState::Present { .. }) && self.in_flight().is_none()
    }

    /// Returns whether a deposed instance is intact and can become current again.
    pub fn is_restorable(&self) -> bool {
        self.observed == ObservedState::Present { healthy: true }
            && self.in_flight().is_none()
            && !self.delete_begun
            && !self.tainted
            && (self.is_current() || !self.consent.is_missing)
    }

    /// Returns whether restoring the instance requires an explicit action in a plan.
    ///
    /// This applies if the object still exists but would never be restored automatically, for
    /// example because its deletion has begun. See
    /// [`PlannedActions::restore`](crate::command::PlannedActions::restore).
    pub fn is_restorable_by_plan(&self) -> bool {
        let is_first_attempt = self.in_flight().is_some_and(|flight| flight.first_delete);
        matches!(self.observed, ObservedState::Present { .. })
            && (self.delete_begun || !(self.is_current() || self.is_restorable()))
            && !(is_first_attempt || self.tainted || self.consent.failed_create)
            && !self.consent.is_missing
            && self.signal_wait.is_none()
    }

    /// Returns the digest of the attribute `name`. If `name` is `None`, returns the digest of the
    /// value that `get_resource` yields.
    pub(crate) fn output(&self, name: Option<&Text>) -> Option<Digest> {
        self.outputs
            .iter()
            .find(|output| output.name.as_ref() == name)
            .map(|output| output.digest)
    }

    /// Returns the time from which a read is certain to see the effects of all provider calls made
    /// so far.
    ///
    /// This is the last call's deadline plus the provider's visibility lag. One millisecond is
    /// added in case a call takes effect exactly at its deadline.
    pub(crate) fn effect_visible_from_ms(&self) -> Option<u64> {
        let last_ms = self.effect.as_deref()?.not_after_ms;
        Some(last_ms.saturating_add(u64::from(self.traits.lag_ms) + 1))
    }

    /// Returns the digests of the definitions that this row refers to.
    pub(crate) fn definitions(&self) -> [Option<Digest>; 3] {
        [
            Some(self.definition),
            self.assignment
                .as_ref()
                .map(|assignment| assignment.definition),
            self.effect.as_ref().map(|effect| effect.definition),
        ]
    }
}

/// The lifecycle state of an instance, used to validate transitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LifecycleState {
    /// The instance has not been added yet or has been removed.
    None,
    /// The object does not exist, and no action is running.
    Absent,
    /// The object may exist, and no action is running.
    Unknown,
    /// The object exists, and no action is running.
    Present,
    /// The given action is running.
    Running(Action),
}

impl LifecycleState {
    pub(crate) fn of(row: &InstanceRow) -> LifecycleState {
        match (row.in_flight(), row.observed) {
            (Some(assignment), _) => LifecycleState::Running(assignment.action),
            (None, ObservedState::Absent) => LifecycleState::Absent,
            (None, ObservedState::Unknown) => LifecycleState::Unknown,
            (None, ObservedState::Present { .. }) => LifecycleState::Present,
        }
    }

    /// Returns whether the transition to `next` is legal. Every change to an instance is checked
    /// against this table.
    pub(crate) fn can_transition_to(self, next: LifecycleState) -> bool {
        use Action::{Create, Delete, Probe, Update};
        use LifecycleState::{Absent, None, Present, Running, Unknown};
        let legal: &[LifecycleState] = match self {
            // A new instance normally starts as `Absent`. However, an engine may report an object
            // after its assignment has ended. The instance that is added to track this stray object
            // starts as `Present` or `Unknown`.
            None => &[Absent, Present, Unknown],
            // An instance leaves `Absent` when its create starts, when a delayed result of an
            // earlier create arrives, or when the instance is removed.
            Absent => &[Running(Create), Present, Unknown, None],
            // An unknown state is resolved by a probe, by repeating the create with the same
            // idempotency key, by a delayed report from the engine, or by an operator.
            Unknown => &[Running(Probe), Running(Create), Absent, Present, None],
            // An instance leaves `Present` when an update or delete starts, or when a delayed
            // result makes its state uncertain. The instance is removed if its object has
            // disappeared or is retained instead of deleted.
            Present => &[Running(Update), Running(Delete), Unknown, None],
            // A running action can succeed, fail or be lost.
            Running(Create) => &[Absent, Present, Unknown, None],
            Running(Update) => &[Present, Unknown, None],
            Running(Delete) => &[Present, Unknown, None],
            Running(Probe) => &[Absent, Present, Unknown, None],
        };
        self == next || legal.contains(&next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [LifecycleState; 8] = [
        LifecycleState::None,
        LifecycleState::Absent,
        LifecycleState::Unknown,
        LifecycleState::Present,
        LifecycleState::Running(Action::Create),
        LifecycleState::Running(Action::Update),
        LifecycleState::Running(Action::Delete),
        LifecycleState::Running(Action::Probe),
    ];

    #[test]
    fn unknown_instance_cannot_be_updated_or_deleted() {
        assert!(LifecycleState::Unknown.can_transition_to(LifecycleState::Running(Action::Probe)));
        assert!(LifecycleState::Unknown.can_transition_to(LifecycleState::Running(Action::Create)));
        assert!(
            !LifecycleState::Unknown.can_transition_to(LifecycleState::Running(Action::Update))
        );
        assert!(
            !LifecycleState::Unknown.can_transition_to(LifecycleState::Running(Action::Delete))
        );
    }

    #[test]
    fn present_instance_never_becomes_absent() {
        assert!(!LifecycleState::Present.can_transition_to(LifecycleState::Absent));
        assert!(!LifecycleState::Running(Action::Update).can_transition_to(LifecycleState::Absent));
        assert!(!LifecycleState::Running(Action::Delete).can_transition_to(LifecycleState::Absent));
    }

    #[test]
    fn running_action_cannot_switch_to_another_action() {
        let running = |lifecycle: &&LifecycleState| matches!(lifecycle, LifecycleState::Running(_));
        for one in ALL.iter().filter(running) {
            for other in ALL.iter().filter(running).filter(|other| *other != one) {
                assert!(
                    !one.can_transition_to(*other),
                    "{one:?} does not become {other:?}"
                );
            }
        }
    }
}
