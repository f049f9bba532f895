//! Checks local reads. A member's replica may lag, but must never move backwards or show
//! uncommitted state.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The id, revision and status of a stack, as returned by a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackSummary {
    /// The stack id. A later stack with the same name has a larger id.
    pub id: u64,
    /// The current revision.
    pub revision: u64,
    /// The status, such as `converged` or `deleting`.
    pub status: String,
}

/// A read from a member's local replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRead {
    /// The name of the client.
    pub client: String,
    /// The member's address, as `HOST:PORT`.
    pub member: String,
    /// The name of the stack.
    pub stack: String,
    /// When the request was sent, in nanoseconds on the monotonic clock.
    pub called_ns: u64,
    /// When the response arrived, on the same clock.
    pub returned_ns: u64,
    /// The result, or `None` if the replica has no such stack.
    pub seen: Option<StackSummary>,
}

/// An interval in which member processes may have restarted, in monotonic nanoseconds.
pub type Restart = (u64, u64);

/// Returns the number of restarts before the interval `from_ns..=to_ns`, or `None` if a restart
/// overlaps the interval. Two intervals with the same number had no restart between them.
pub(super) fn restart_epoch(restarts: &[Restart], from_ns: u64, to_ns: u64) -> Option<usize> {
    if restarts
        .iter()
        .any(|(begin, end)| from_ns <= *end && *begin <= to_ns)
    {
        return None;
    }
    Some(restarts.iter().filter(|(_, end)| *end < from_ns).count())
}

/// Reports local reads that returned an older state than the same client had already read from that
/// member. This is allowed only after the member restarts.
pub fn non_monotonic_reads(reads: &[LocalRead], restarts: &[Restart]) -> Vec<String> {
    let mut newest: BTreeMap<_, (u64, u64, bool)> = BTreeMap::new();
    let mut violations = Vec::new();
    for read in reads {
        let Some(life) = restart_epoch(restarts, read.called_ns, read.returned_ns) else {
            continue;
        };
        let key = (&read.client, &read.member, &read.stack, life);
        let before = newest.entry(key).or_default();
        let (id, revision, is_gone) = *before;
        match &read.seen {
            None => before.2 = id > 0,
            Some(seen) if (seen.id, seen.revision) < (id, revision) || is_gone && seen.id == id => {
                let was = if is_gone { "gone" } else { "there" };
                violations.push(format!(
                    "{} showed client {} stack {} with id {} at revision {}, after id {id} \
                     at revision {revision} was {was}",
                    read.member, read.client, read.stack, seen.id, seen.revision
                ));
            }
            Some(seen) => *before = (seen.id, seen.revision, false),
        }
    }
    violations
}

/// A stack revision whose creation the cluster confirmed to the requesting client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgedRevision {
    /// The stack id.
    pub id: u64,
    /// The revision number.
    pub revision: u64,
    /// When the request was sent, in monotonic nanoseconds.
    pub called_ns: u64,
}

/// Reports local reads of uncommitted state. A read is reported if its revision was never
/// committed, or if the write that created the revision had not been sent yet.
pub fn uncommitted_reads(
    reads: &[LocalRead],
    acknowledged: &[AcknowledgedRevision],
    committed: &BTreeSet<(u64, u64)>,
) -> Vec<String> {
    let requested_at: BTreeMap<(u64, u64), u64> = acknowledged
        .iter()
        .map(|one| ((one.id, one.revision), one.called_ns))
        .collect();
    let mut violations = Vec::new();
    for read in reads {
        let Some(seen) = &read.seen else { continue };
        let at = (seen.id, seen.revision);
        if requested_at
            .get(&at)
            .is_some_and(|&called_ns| called_ns > read.returned_ns)
        {
            violations.push(format!(
                "{} showed revision {} of {} ({}) before it was requested",
                read.member, seen.revision, read.stack, seen.id
            ));
        }
        // Check that the revision in this read was committed. Revisions commit in order, so finding
        // a later revision of the same stack in `committed` is proof enough.
        let later = (seen.id, u64::MAX);
        if committed.range(at..=later).next().is_none() {
            violations.push(format!(
                "{} showed revision {} of {} ({}), which has no event",
                read.member, seen.revision, read.stack, seen.id
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(at_ns: u64, seen: Option<(u64, u64)>) -> LocalRead {
        LocalRead {
            client: "c".to_owned(),
            member: "m".to_owned(),
            stack: "s".to_owned(),
            called_ns: at_ns,
            returned_ns: at_ns + 1,
            seen: seen.map(|(id, revision)| StackSummary {
                id,
                revision,
                status: "converged".to_owned(),
            }),
        }
    }

    #[test]
    fn replica_may_move_backwards_only_across_a_restart() {
        let reads = [read(0, Some((5, 2))), read(10, Some((5, 1)))];
        assert_eq!(non_monotonic_reads(&reads, &[]).len(), 1);
        assert_eq!(non_monotonic_reads(&reads, &[(4, 6)]), [""; 0]);
        assert_eq!(
            non_monotonic_reads(&reads, &[(9, 12)]),
            [""; 0],
            "the read overlaps a restart"
        );
        let forth = [
            read(0, Some((5, 2))),
            read(10, None),
            read(20, Some((9, 1))),
        ];
        assert_eq!(non_monotonic_reads(&forth, &[]), [""; 0]);
        let back = [
            read(0, Some((5, 2))),
            read(10, None),
            read(20, Some((5, 3))),
        ];
        assert_eq!(
            non_monotonic_reads(&back, &[]).len(),
            1,
            "a deleted stack must not reappear"
        );
    }

    #[test]
    fn read_of_future_or_uncommitted_revision_is_reported() {
        let acknowledged = |called_ns| {
            [AcknowledgedRevision {
                id: 5,
                revision: 1,
                called_ns,
            }]
        };
        let committed = BTreeSet::from([(5, 1)]);
        let reads = [read(10, Some((5, 1)))];
        assert_eq!(
            uncommitted_reads(&reads, &acknowledged(9), &committed),
            [""; 0]
        );
        assert_eq!(
            uncommitted_reads(&reads, &acknowledged(12), &committed).len(),
            1
        );
        assert_eq!(
            uncommitted_reads(&reads, &acknowledged(9), &BTreeSet::new()).len(),
            1
        );
    }
}
