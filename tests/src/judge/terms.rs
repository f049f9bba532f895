//! Checks the terms, leaders and applied indexes that members report: none may move backwards.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::local::{Restart, life};

/// What a member said of itself at a moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// When it was asked. Nanoseconds, on a clock that never goes back.
    pub called_ns: u64,
    /// When it had answered.
    pub returned_ns: u64,
    /// Which member.
    pub member_id: u64,
    /// The term that it knows.
    pub term: u64,
    /// The leader that it knows; 0: none.
    pub leader: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
}

/// Members that returned to a leader that had already been superseded within the same term.
///
/// Anneal uses openraft's default leader ids, which are ordered by term and then by member id. A
/// term can therefore have several leaders in sequence, but only in ascending order of their ids.
pub fn two_leaders(samples: &[Sample]) -> Vec<String> {
    let mut newest: BTreeMap<(u64, u64), u64> = BTreeMap::new();
    let mut guilty = Vec::new();
    for sample in samples.iter().filter(|sample| sample.leader != 0) {
        let known = newest.entry((sample.member_id, sample.term)).or_default();
        if sample.leader < *known {
            guilty.push(format!(
                "in term {} member {} follows leader {} after it followed its successor {known}",
                sample.term, sample.member_id, sample.leader
            ));
        }
        *known = sample.leader.max(*known);
    }
    guilty
}

/// Members whose term went back, also by a new start, or whose applied index did while they ran.
pub fn forgot(samples: &[Sample], restarts: &[Restart]) -> Vec<String> {
    let mut terms: BTreeMap<u64, u64> = BTreeMap::new();
    let mut applied: BTreeMap<(u64, usize), u64> = BTreeMap::new();
    let mut guilty = Vec::new();
    let mut back = |what: &str, sample: &Sample, known: &mut u64, now: u64| {
        if now < *known {
            let member = sample.member_id;
            guilty.push(format!(
                "member {member} went back from {what} {known} to {now}"
            ));
        }
        *known = now.max(*known);
    };
    for sample in samples {
        let term = terms.entry(sample.member_id).or_default();
        back("term", sample, term, sample.term);
        if let Some(life) = life(restarts, sample.called_ns, sample.returned_ns) {
            let index = applied.entry((sample.member_id, life)).or_default();
            back("applied index", sample, index, sample.applied_index);
        }
    }
    guilty
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ns: u64, member_id: u64, term: u64, leader: u64, applied_index: u64) -> Sample {
        Sample {
            called_ns: at_ns,
            returned_ns: at_ns,
            member_id,
            term,
            leader,
            applied_index,
        }
    }

    #[test]
    fn leaders_of_a_term_succeed_each_other_only_in_ascending_order() {
        let right = [
            sample(0, 1, 3, 1, 0),
            sample(1, 2, 3, 0, 0),
            sample(2, 2, 4, 2, 0),
        ];
        assert_eq!(two_leaders(&right), [""; 0]);
        let ascending = [sample(0, 1, 3, 3, 0), sample(1, 1, 3, 5, 0)];
        assert_eq!(two_leaders(&ascending), [""; 0]);
        let descending = [sample(0, 1, 3, 5, 0), sample(1, 1, 3, 3, 0)];
        assert_eq!(two_leaders(&descending).len(), 1);
    }

    #[test]
    fn a_term_never_goes_back_and_an_index_only_by_a_new_start() {
        let back = [sample(0, 1, 3, 0, 50), sample(10, 1, 2, 0, 50)];
        assert_eq!(forgot(&back, &[(4, 6)]).len(), 1);
        let unapplied = [sample(0, 1, 3, 0, 50), sample(10, 1, 3, 0, 49)];
        assert_eq!(forgot(&unapplied, &[]).len(), 1);
        assert_eq!(forgot(&unapplied, &[(4, 6)]), [""; 0]);
    }
}
