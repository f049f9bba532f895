//! Shrinks a non-linearizable history to a small counterexample for debugging.

use super::{Budget, Entry, Linearizability, Model, check};

/// Shrinks a non-linearizable history to a small counterexample, sorted by call time.
///
/// Cuts the history at the first response that cannot be linearized, then removes irrelevant reads.
/// Operations that were still running at the cut have no return time.
///
/// Returns an empty list if the history is linearizable, or if the search finds no violation within
/// `budget`.
pub fn minimal_counterexample<M: Model>(
    model: &M,
    history: &[Entry<M::Operation>],
    budget: Budget,
    is_read: impl Fn(&M::Operation) -> bool,
) -> Vec<Entry<M::Operation>>
where
    M::Operation: Clone,
{
    let is_illegal = |history: &[Entry<M::Operation>]| {
        matches!(check(model, history, budget), Linearizability::Illegal)
    };
    let mut returns: Vec<u64> = history
        .iter()
        .filter_map(|entry| entry.returned_ns)
        .collect();
    returns.sort_unstable();
    let legal = returns.partition_point(|&at_ns| !is_illegal(&until(history, at_ns, &is_read)));
    let Some(&at_ns) = returns.get(legal) else {
        return Vec::new();
    };
    let mut counterexample = until(history, at_ns, &is_read);
    // Try removing each read, and leave it out if the violation remains. Start with the oldest
    // reads, which are the least likely to matter. Each removal speeds up the next check.
    let mut position = 0;
    while position < counterexample.len() {
        if is_read(&counterexample[position].operation) {
            let without = [&counterexample[..position], &counterexample[position + 1..]].concat();
            if is_illegal(&without) {
                counterexample = without;
                continue;
            }
        }
        position += 1;
    }
    counterexample.sort_by_key(|entry| entry.called_ns);
    counterexample
}

/// Returns the history as it was at time `at_ns`. Later calls are dropped, and writes that had not
/// returned yet get an unknown outcome.
fn until<O: Clone>(
    history: &[Entry<O>],
    at_ns: u64,
    is_read: impl Fn(&O) -> bool,
) -> Vec<Entry<O>> {
    let called = history.iter().filter(|entry| entry.called_ns <= at_ns);
    let known = called.map(|entry| Entry {
        returned_ns: entry
            .returned_ns
            .filter(|&returned_ns| returned_ns <= at_ns),
        ..entry.clone()
    });
    // Drop the reads that had not returned by `at_ns`. A read without a result fits any order of
    // operations.
    known
        .filter(|entry| entry.returned_ns.is_some() || !is_read(&entry.operation))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::linear::register::{Register, RegisterOp, known};

    #[test]
    fn counterexample_ends_at_violation_and_omits_other_reads() {
        let mut history = Vec::new();
        for n in 0..10 {
            history.push(known(n * 10, n * 10 + 1, RegisterOp::Wrote(n)));
            history.push(known(n * 10 + 2, n * 10 + 3, RegisterOp::Read(n)));
        }
        let budget = Budget { steps: 10_000 };
        let is_read = |did: &RegisterOp| matches!(did, RegisterOp::Read(_));
        assert_eq!(
            minimal_counterexample(&Register, &history, budget, is_read),
            []
        );
        history[11] = known(52, 53, RegisterOp::Read(4));
        let counterexample = minimal_counterexample(&Register, &history, budget, is_read);
        assert_eq!(counterexample.last(), Some(&history[11]));
        let reads = counterexample
            .iter()
            .filter(|entry| is_read(&entry.operation));
        assert_eq!(reads.count(), 1);
        assert_eq!(counterexample.len(), 7);
    }
}
