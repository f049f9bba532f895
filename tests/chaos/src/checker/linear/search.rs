//! Searches for a linearization.
//!
//! The algorithm is from Wing and Gong ("Testing and verifying concurrent objects", 1993), with two
//! improvements from Lowe ("Testing for linearizability", 2017). First, each visited combination of
//! linearized operations and resulting state is memoized. Second, an operation that leaves the
//! state unchanged is linearized as soon as it is valid, because deferring it can never help.

use std::collections::HashSet;

use super::{Entry, Linearizability, Model};

/// A limit on the size of the search.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Maximum number of `(operation set, state)` pairs to visit. Each pair is memoized and takes a
    /// few hundred bytes.
    pub steps: usize,
}

impl Budget {
    /// A search limit that suits a single stack's history. Such a history has a few hundred
    /// operations, about a dozen of them with unknown outcomes. Reaching the limit takes at most
    /// half a minute.
    pub const ONE_STACK: Self = Self { steps: 1_000_000 };
}

/// A bit set of positions in the history.
#[derive(Clone, PartialEq, Eq, Hash)]
struct PositionSet(Box<[u64]>);

impl PositionSet {
    fn empty(of: usize) -> Self {
        Self(vec![0; of.div_ceil(64)].into())
    }

    fn contains(&self, position: usize) -> bool {
        self.0[position / 64] >> (position % 64) & 1 == 1
    }

    fn with(&self, position: usize) -> Self {
        let mut positions = self.clone();
        positions.0[position / 64] |= 1 << (position % 64);
        positions
    }
}

/// A node of the search: the operations linearized so far, and the untried next steps.
struct SearchNode<S> {
    done: PositionSet,
    /// Where to start scanning `Search::by_call` for operations that still need to be linearized.
    /// Operations before this index are either linearized already, or optional because their
    /// outcome is unknown.
    first: usize,
    candidates: Vec<(usize, S)>,
}

struct Search<'a, M: Model> {
    model: &'a M,
    history: &'a [Entry<M::Operation>],
    /// Positions in the history, sorted by call time.
    by_call: Vec<usize>,
    visited: HashSet<(PositionSet, M::State)>,
}

/// Checks whether `history` is linearizable with respect to `model`.
pub fn check<M: Model>(
    model: &M,
    history: &[Entry<M::Operation>],
    budget: Budget,
) -> Linearizability {
    let mut by_call: Vec<usize> = (0..history.len()).collect();
    by_call.sort_by_key(|&position| history[position].called_ns);
    let mut search = Search {
        model,
        history,
        by_call,
        visited: HashSet::new(),
    };
    search.run(budget)
}

impl<M: Model> Search<'_, M> {
    fn run(&mut self, budget: Budget) -> Linearizability {
        let mut nodes = Vec::new();
        let empty = PositionSet::empty(self.history.len());
        match self.expand(empty, 0, self.model.initial_state()) {
            Some(node) => nodes.push(node),
            None => return Linearizability::Ok,
        }
        while let Some(node) = nodes.last_mut() {
            let Some((position, state)) = node.candidates.pop() else {
                nodes.pop();
                continue;
            };
            if self.visited.len() >= budget.steps {
                return Linearizability::Undecided;
            }
            let (done, first) = (node.done.with(position), node.first);
            match self.expand(done, first, state) {
                Some(node) => nodes.push(node),
                None => return Linearizability::Ok,
            }
        }
        Linearizability::Illegal
    }

    /// Builds the next node of the search. `done` holds the operations that are already linearized,
    /// and `state` is their result.
    ///
    /// Operations that can come next without changing the state are added to `done` immediately.
    /// The other possible next operations become the node's candidates. Returns `None` if the
    /// linearization is complete.
    fn expand(
        &mut self,
        mut done: PositionSet,
        mut first: usize,
        state: M::State,
    ) -> Option<SearchNode<M::State>> {
        loop {
            first = self.first_missing(&done, first);
            let (no_ops, candidates) = self.next_steps(&done, first, &state);
            for position in &no_ops {
                done = done.with(*position);
            }
            if self.is_complete(&done, first) {
                return None;
            }
            if !no_ops.is_empty() {
                continue;
            }
            let is_new = self.visited.insert((done.clone(), state));
            let candidates = if is_new { candidates } else { Vec::new() };
            return Some(SearchNode {
                done,
                first,
                candidates,
            });
        }
    }

    fn first_missing(&self, done: &PositionSet, from: usize) -> usize {
        let missing = |&n: &usize| {
            let position = self.by_call[n];
            self.history[position].returned_ns.is_some() && !done.contains(position)
        };
        (from..self.by_call.len())
            .find(missing)
            .unwrap_or(self.by_call.len())
    }

    fn is_complete(&self, done: &PositionSet, first: usize) -> bool {
        self.first_missing(done, first) == self.by_call.len()
    }

    /// Finds the operations that can come next in the linearization. An operation cannot come next
    /// if another remaining operation had already returned when it was called.
    ///
    /// Returns `(no_ops, candidates)`. `no_ops` leave the state unchanged. `candidates` are paired
    /// with their resulting states, and the most promising candidate is last.
    fn next_steps(
        &self,
        done: &PositionSet,
        first: usize,
        state: &M::State,
    ) -> (Vec<usize>, Vec<(usize, M::State)>) {
        let (mut no_ops, mut candidates, mut unknown_candidates) =
            (Vec::new(), Vec::new(), Vec::new());
        let answered = self.by_call[first..]
            .iter()
            .filter(|position| !done.contains(**position));
        let mut horizon = u64::MAX;
        for position in answered {
            let entry = &self.history[*position];
            if entry.called_ns > horizon {
                break;
            }
            horizon = horizon.min(entry.returned_ns.unwrap_or(u64::MAX));
        }
        for position in &self.by_call {
            let entry = &self.history[*position];
            if entry.called_ns > horizon {
                break;
            }
            if done.contains(*position) {
                continue;
            }
            let is_known = entry.returned_ns.is_some();
            let mut after = self.model.step(state, &entry.operation);
            if is_known && after.len() == 1 && after[0] == *state {
                no_ops.push(*position);
                continue;
            }
            // For an operation with an unknown outcome, skip results that leave the state
            // unchanged. The search may omit such an operation entirely, which has the same effect.
            after.retain(|after| is_known || after != state);
            let candidates = if is_known {
                &mut candidates
            } else {
                &mut unknown_candidates
            };
            candidates.extend(after.into_iter().map(|after| (*position, after)));
        }
        candidates.reverse();
        unknown_candidates.extend(candidates);
        (no_ops, unknown_candidates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::linear::register::{Register, RegisterOp, known, unknown};
    use RegisterOp::{Added, Read, Wrote};

    fn is_legal(history: &[Entry<RegisterOp>]) -> bool {
        match check(&Register, history, Budget { steps: 100_000 }) {
            Linearizability::Ok => true,
            Linearizability::Illegal => false,
            Linearizability::Undecided => panic!("a history this short must be decided"),
        }
    }

    #[test]
    fn sequential_reads_must_return_the_last_write() {
        assert!(is_legal(&[]));
        assert!(is_legal(&[known(0, 1, Wrote(7)), known(2, 3, Read(7))]));
        assert!(!is_legal(&[known(0, 1, Wrote(7)), known(2, 3, Read(8))]));
    }

    #[test]
    fn stale_read_is_illegal_unless_it_overlaps_the_write() {
        let written = known(0, 1, Wrote(1));
        assert!(!is_legal(&[
            written.clone(),
            known(2, 3, Wrote(2)),
            known(4, 5, Read(1))
        ]));
        assert!(is_legal(&[
            written.clone(),
            known(2, 6, Wrote(2)),
            known(4, 5, Read(1))
        ]));
        // Two reads that overlap the write must not return the new value and then the old value.
        let both = [
            written,
            known(2, 9, Wrote(2)),
            known(3, 4, Read(2)),
            known(5, 6, Read(1)),
        ];
        assert!(!is_legal(&both));
    }

    #[test]
    fn read_of_a_future_write_is_illegal() {
        assert!(!is_legal(&[known(0, 1, Read(5)), known(2, 3, Wrote(5))]));
        assert!(!is_legal(&[known(0, 1, Read(5)), unknown(2, Wrote(5))]));
        assert!(is_legal(&[known(0, 3, Read(5)), unknown(2, Wrote(5))]));
    }

    #[test]
    fn lost_update_is_illegal() {
        let lost = [
            known(0, 5, Added(0)),
            known(1, 6, Added(0)),
            known(7, 8, Read(1)),
        ];
        assert!(!is_legal(&lost));
        let right = [
            known(0, 5, Added(0)),
            known(1, 6, Added(1)),
            known(7, 8, Read(2)),
        ];
        assert!(is_legal(&right));
    }

    #[test]
    fn unknown_operation_takes_effect_late_or_never() {
        let late = [
            unknown(0, Wrote(9)),
            known(1, 2, Wrote(1)),
            known(3, 4, Read(1)),
            known(5, 6, Read(9)),
        ];
        assert!(is_legal(&late));
        assert!(is_legal(&late[..3]), "never");
        let twice = [
            late.to_vec(),
            vec![known(7, 8, Wrote(2)), known(9, 10, Read(9))],
        ]
        .concat();
        assert!(!is_legal(&twice), "an operation takes effect at most once");
        assert!(
            !is_legal(&[known(0, 1, Read(9)), unknown(2, Wrote(9))]),
            "an operation cannot take effect before its call"
        );
    }

    #[test]
    fn spontaneous_change_may_happen_at_any_time() {
        let fell = [
            known(0, 1, Wrote(13)),
            known(2, 3, Read(13)),
            known(4, 5, Read(0)),
        ];
        assert!(is_legal(&fell));
        let rose = [
            known(0, 1, Wrote(13)),
            known(2, 3, Read(0)),
            known(4, 5, Read(13)),
        ];
        assert!(!is_legal(&rose));
    }

    #[test]
    fn exhausted_budget_returns_undecided() {
        let mut history: Vec<_> = (0..12).map(|n| known(n, 1000, Wrote(n + 1))).collect();
        history.push(known(1001, 1002, Read(99)));
        assert_eq!(
            check(&Register, &history, Budget { steps: 50 }),
            Linearizability::Undecided
        );
        assert!(matches!(
            check(&Register, &history, Budget { steps: 1_000_000 }),
            Linearizability::Illegal
        ));
    }

    #[test]
    fn long_history_with_unknown_operations_is_decided() {
        let mut history = Vec::new();
        for n in 0..300 {
            let at = n * 10;
            if n % 60 == 0 {
                history.push(unknown(at, Wrote(10_000 + n)));
            }
            history.push(known(at, at + 15, Wrote(n)));
            history.push(known(at + 16, at + 17, Read(n)));
        }
        // The early write of 10,000 never got a response, so it may take effect at any later time.
        // Reading that value at the very end is therefore legal.
        history.push(known(4_000, 4_001, Read(10_000)));
        assert!(is_legal(&history));
        history.push(known(4_002, 4_003, Read(10_001)));
        assert!(!is_legal(&history));
    }
}
