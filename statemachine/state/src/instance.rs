//! The in-memory state of an instance, and the table of legal lifecycle transitions.

use crate::resource::{RetryState, Slot};
use anneal_model::collections::{SharedDefault, Sparse, sparse_fields};
use anneal_model::row::{Action, InstanceRow, ObservedState};

#[derive(Clone, Debug)]
pub struct Instance {
    pub row: InstanceRow,
    /// Number of dependents with an action in flight.
    pub busy_requirers: u32,
    /// Set if the instance must be deleted early.
    ///
    /// This happens when a dependency is deleted before its replacement is created and this
    /// instance cannot be updated to use the new object. The flag is also set when the stack's plan
    /// lists the instance in a `DeleteFirst` step.
    pub cascade_delete: bool,
    /// Set if the instance is included in its stack's count of obsolete instances.
    pub unwanted: bool,
    pub activity: Sparse<InstanceActivity>,
}

/// The fields of an [`Instance`] that are used only while work is pending. They are stored
/// separately, so that an instance of a converged stack allocates nothing for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceActivity {
    /// The work list entry for the instance's probe or delete.
    pub slot: Slot,
    pub retry_state: Option<Box<RetryState>>,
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
    pub fn new(row: InstanceRow) -> Instance {
        Instance {
            row,
            busy_requirers: 0,
            cascade_delete: false,
            unwanted: false,
            activity: Sparse::default(),
        }
    }
}

/// The lifecycle state of an instance, used to validate transitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleState {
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
    pub fn of(row: &InstanceRow) -> LifecycleState {
        match (row.in_flight(), row.observed) {
            (Some(assignment), _) => LifecycleState::Running(assignment.action),
            (None, ObservedState::Absent) => LifecycleState::Absent,
            (None, ObservedState::Unknown) => LifecycleState::Unknown,
            (None, ObservedState::Present { .. }) => LifecycleState::Present,
        }
    }

    /// Returns whether the transition to `next` is legal. Every change to an instance is checked
    /// against this table.
    pub fn can_transition_to(self, next: LifecycleState) -> bool {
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
