//! Checks that the Raft terms, leaders and applied indexes reported by members never move
//! backwards.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::local::{Restart, restart_epoch};

/// A member's own view of its Raft state at a point in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// When the request was sent, in nanoseconds on the monotonic clock.
    pub called_ns: u64,
    /// When the response arrived, on the same clock.
    pub returned_ns: u64,
    /// The member that responded.
    pub member_id: u64,
    /// The member's current term.
    pub term: u64,
    /// The leader's id, or 0 if the member knows no leader.
    pub leader: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
}

/// Reports members that switched to a leader with a lower member id within one Raft term.
///
/// Standard Raft allows one leader per term. Anneal uses openraft's default mode, which orders
/// leaders by `(term, member id)`. A term can therefore have several successive leaders, but each
/// must have a higher member id than the last.
pub fn two_leaders(samples: &[Sample]) -> Vec<String> {
    let mut newest: BTreeMap<(u64, u64), u64> = BTreeMap::new();
    let mut violations = Vec::new();
    for sample in samples.iter().filter(|sample| sample.leader != 0) {
        let known = newest.entry((sample.member_id, sample.term)).or_default();
        if sample.leader < *known {
            violations.push(format!(
                "in term {} member {} follows leader {} after it followed its successor {known}",
                sample.term, sample.member_id, sample.leader
            ));
        }
        *known = sample.leader.max(*known);
    }
    violations
}

/// Reports members whose term or applied index decreased. A restart may lower the applied index,
/// but never the term.
pub fn raft_state_regressions(samples: &[Sample], restarts: &[Restart]) -> Vec<String> {
    let mut terms: BTreeMap<u64, u64> = BTreeMap::new();
    let mut applied: BTreeMap<(u64, usize), u64> = BTreeMap::new();
    let mut violations = Vec::new();
    let mut back = |field: &str, sample: &Sample, known: &mut u64, now: u64| {
        if now < *known {
            let member = sample.member_id;
            violations.push(format!(
                "member {member} went back from {field} {known} to {now}"
            ));
        }
        *known = now.max(*known);
    };
    for sample in samples {
        let term = terms.entry(sample.member_id).or_default();
        back("term", sample, term, sample.term);
        if let Some(life) = restart_epoch(restarts, sample.called_ns, sample.returned_ns) {
            let index = applied.entry((sample.member_id, life)).or_default();
            back("applied index", sample, index, sample.applied_index);
        }
    }
    violations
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
    fn term_never_decreases_and_applied_index_only_on_restart() {
        let back = [sample(0, 1, 3, 0, 50), sample(10, 1, 2, 0, 50)];
        assert_eq!(raft_state_regressions(&back, &[(4, 6)]).len(), 1);
        let unapplied = [sample(0, 1, 3, 0, 50), sample(10, 1, 3, 0, 49)];
        assert_eq!(raft_state_regressions(&unapplied, &[]).len(), 1);
        assert_eq!(raft_state_regressions(&unapplied, &[(4, 6)]), [""; 0]);
    }
}
