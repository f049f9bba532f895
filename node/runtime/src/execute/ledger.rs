//! Compares the actions that this engine has started with its assignments in the replicated state.
//!
//! This module only decides which actions to start and stop. It does no I/O and knows nothing about
//! providers or leases.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::id::{EngineRef, InstanceId, Token};
use anneal_statemachine::view::AssignmentView;

/// An action that this engine has to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AssignedAction {
    /// A copy of the assignment from when this engine first saw it in the replicated state.
    pub(crate) assignment: AssignmentView,
    /// Whether the action can be tried directly in the executor's loop. True for types without an
    /// external object, whose provider usually responds immediately.
    pub(crate) is_inline: bool,
}

/// The current assignment of an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InstanceAssignment {
    pub(crate) instance: InstanceId,
    pub(crate) assignment: Option<AssignmentView>,
    /// Whether the type has no external object.
    pub(crate) is_inline: bool,
}

/// The actions that an engine must start and stop to match its current assignments.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LedgerDiff {
    /// Actions to start, grouped by chunk and in execution order.
    pub(crate) start: Vec<Vec<AssignedAction>>,
    /// Assignments that have ended but may still have a running call on this engine.
    pub(crate) stop: Vec<(InstanceId, Token)>,
}

/// The assignments that this engine has started, with their fencing tokens.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    started: BTreeMap<InstanceId, Token>,
}

impl Ledger {
    /// Records the current assignments of the instances in `now`, and returns the actions that
    /// engine `me` must start and stop.
    pub(crate) fn compare(
        &mut self,
        me: EngineRef,
        now: impl IntoIterator<Item = InstanceAssignment>,
    ) -> LedgerDiff {
        let mut diff = LedgerDiff::default();
        let mut chunks: BTreeMap<(Token, u32), Vec<AssignedAction>> = BTreeMap::new();
        for InstanceAssignment {
            instance,
            assignment,
            is_inline,
        } in now
        {
            let mine = assignment.filter(|assignment| assignment.engine == me);
            let started = self.started.get(&instance).copied();
            let Some(assignment) = mine else {
                diff.stop.extend(started.map(|token| (instance, token)));
                self.started.remove(&instance);
                continue;
            };
            if started == Some(assignment.token) {
                continue;
            }
            diff.stop.extend(started.map(|token| (instance, token)));
            self.started.insert(instance, assignment.token);
            let chunk = assignment.chunk;
            let token = assignment.token;
            let action = AssignedAction {
                assignment,
                is_inline,
            };
            match chunk {
                Some((number, _)) => chunks.entry((token, number)).or_default().push(action),
                None => diff.start.push(vec![action]),
            }
        }
        for mut chunk in chunks.into_values() {
            chunk.sort_by_key(|action| action.assignment.chunk);
            diff.start.push(chunk);
        }
        diff
    }

    /// Compares the started actions with `assigned`, the complete list of the engine's assignments.
    /// Returns the new actions to start, and the actions to stop because they are no longer
    /// assigned.
    pub(crate) fn compare_all(
        &mut self,
        me: EngineRef,
        assigned: Vec<InstanceAssignment>,
    ) -> LedgerDiff {
        let present: BTreeSet<InstanceId> = assigned.iter().map(|seen| seen.instance).collect();
        let missing: Vec<InstanceAssignment> = self
            .started
            .keys()
            .filter(|instance| !present.contains(instance))
            .map(|instance| InstanceAssignment {
                instance: *instance,
                assignment: None,
                is_inline: false,
            })
            .collect();
        self.compare(me, missing.into_iter().chain(assigned))
    }

    /// Clears the ledger when the engine registers again, because assignments do not carry over to
    /// the new registration.
    pub(crate) fn clear(&mut self) {
        self.started.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anneal_statemachine::digest::Digest;
    use anneal_statemachine::id::{ResourceId, StackId};
    use anneal_statemachine::row::{Action, ObservedState};

    const ME: EngineRef = EngineRef {
        member: 1,
        incarnation: 10,
    };

    fn assignment(token: u64, chunk: Option<(u32, u32)>) -> AssignmentView {
        AssignmentView {
            stack: StackId(1),
            resource: ResourceId(1),
            name: "name".into(),
            instance: InstanceId(0),
            origin: InstanceId(0),
            token: Token(token),
            engine: ME,
            action: Action::Create,
            type_name: "Type".into(),
            definition: Digest::default(),
            known_definition: Digest::default(),
            lost_action: None,
            key: token,
            target_fingerprint: None,
            not_after_ms: 0,
            since_ms: 0,
            chunk,
            physical_id: None,
            observed: ObservedState::Absent,
            revoked: false,
            update: None,
            cancel: false,
            superseded: false,
        }
    }

    fn instance_assignment(
        instance: u64,
        assignment: Option<AssignmentView>,
    ) -> InstanceAssignment {
        let instance = InstanceId(instance);
        InstanceAssignment {
            instance,
            assignment: assignment.map(|assignment| AssignmentView {
                instance,
                origin: instance,
                ..assignment
            }),
            is_inline: false,
        }
    }

    fn started_ids(diff: &LedgerDiff) -> Vec<Vec<u64>> {
        let ids = |actions: &Vec<AssignedAction>| {
            actions
                .iter()
                .map(|action| action.assignment.instance.0)
                .collect()
        };
        diff.start.iter().map(ids).collect()
    }

    #[test]
    fn assignment_is_started_only_once() {
        let mut ledger = Ledger::default();
        let now = || [instance_assignment(7, Some(assignment(20, None)))];
        assert_eq!(started_ids(&ledger.compare(ME, now())), [[7]]);
        assert_eq!(ledger.compare(ME, now()), LedgerDiff::default());
    }

    #[test]
    fn reassignment_is_started_under_new_token() {
        let mut ledger = Ledger::default();
        ledger.compare(ME, [instance_assignment(7, Some(assignment(20, None)))]);
        let ended = ledger.compare(ME, [instance_assignment(7, None)]);
        assert_eq!(ended.stop, [(InstanceId(7), Token(20))]);
        let again = ledger.compare(ME, [instance_assignment(7, Some(assignment(30, None)))]);
        assert_eq!(started_ids(&again), [[7]]);
        assert!(again.stop.is_empty());
    }

    #[test]
    fn assignments_of_other_incarnations_are_ignored() {
        let mut ledger = Ledger::default();
        let mut theirs = assignment(20, None);
        theirs.engine.incarnation = 11;
        let diff = ledger.compare(ME, [instance_assignment(1, Some(theirs))]);
        assert_eq!(diff, LedgerDiff::default());
    }

    #[test]
    fn chunk_is_started_as_ordered_group() {
        let mut ledger = Ledger::default();
        let diff = ledger.compare(
            ME,
            [
                instance_assignment(1, Some(assignment(20, Some((0, 2))))),
                instance_assignment(2, Some(assignment(20, Some((0, 0))))),
                instance_assignment(3, Some(assignment(20, Some((0, 1))))),
                instance_assignment(4, Some(assignment(20, Some((1, 0))))),
            ],
        );
        assert_eq!(started_ids(&diff), [vec![2, 3, 1], vec![4]]);
    }

    #[test]
    fn full_comparison_stops_missing_and_starts_new_assignments() {
        let mut ledger = Ledger::default();
        ledger.compare(ME, [instance_assignment(1, Some(assignment(20, None)))]);
        let diff = ledger.compare_all(ME, vec![instance_assignment(2, Some(assignment(25, None)))]);
        assert_eq!(started_ids(&diff), [[2]]);
        assert_eq!(diff.stop, [(InstanceId(1), Token(20))]);
    }
}
