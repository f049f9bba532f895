//! Checks the cloud's objects after disaster recovery.
//!
//! The new cluster starts from a backup or a surviving member, and may lack the last entries of the
//! old log. The new cluster must track all changes to the cloud, except those caused by the lost
//! entries.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, calls, is_by_provider};
use anneal_test_harness::cloud::{CallEffect, JournalEvent, Object, Record};

/// Returns the journal records of the calls that arrived in `from_us..to_us`, even if a call took
/// effect later. Also includes the changes made outside Anneal in that interval.
pub fn records_between(journal: &[Record], from_us: u64, to_us: u64) -> Vec<Record> {
    let is_in = |at_us| (from_us..to_us).contains(&at_us);
    let arrivals = journal.iter().filter(|record| match record.what {
        JournalEvent::In { .. } => is_in(record.at_us),
        _ => false,
    });
    let arrivals: BTreeSet<u64> = arrivals.map(|record| record.call).collect();
    let belongs = |record: &&Record| match record.what {
        JournalEvent::RemovedByHand { .. } | JournalEvent::ChangedByHand { .. } => {
            is_in(record.at_us)
        }
        _ => arrivals.contains(&record.call),
    };
    journal.iter().filter(belongs).cloned().collect()
}

/// Reports calls that changed an object while the cluster should have been paused. Considers the
/// calls that arrived in `from_us..to_us`.
pub fn effects_while_paused(journal: &[Record], from_us: u64, to_us: u64) -> Vec<String> {
    let calls = calls(&records_between(journal, from_us, to_us));
    let acted = |(number, call): (u64, Call)| match call.effect {
        Some(
            did @ (CallEffect::Created { .. }
            | CallEffect::Updated { .. }
            | CallEffect::Deleted { .. }),
        ) => Some(format!("call {number}: {did:?}")),
        _ => None,
    };
    calls.into_iter().filter_map(acted).collect()
}

/// The point at which a new cluster replaced a destroyed cluster during disaster recovery.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryPoint {
    /// A time by which all members of the previous cluster had stopped, in microseconds since the
    /// Unix epoch.
    pub at_us: u64,
    /// The last log index recovered from the previous cluster.
    pub index: u64,
}

impl RecoveryPoint {
    /// Returns whether the recovered cluster has no record of `call`.
    ///
    /// Only calls from before the recovery can be lost. Such a call is lost if its fencing token,
    /// the log index of its assignment, is beyond the recovered log. Calls from Terraform providers
    /// have no token, so they are assumed to be lost.
    pub(super) fn lost_assignment_of(&self, call: &Call) -> bool {
        call.in_us < self.at_us && (call.token > self.index || is_by_provider(&call.instance))
    }
}

/// Reports objects that the new cluster should track but does not. An object should be tracked if
/// any of the following holds:
///
/// - The new cluster created the object.
/// - The recovered log contains the assignment that created the object.
/// - The new cluster created a duplicate instead of adopting the object (see `is_adoptable`). This
///   applies only to resources that had no object in the recovered state, because the cluster does
///   not search for later replacements.
pub fn wrongly_untracked(
    left: &[&Object],
    known: &[&Object],
    journal: &[Record],
    recovery_point: RecoveryPoint,
    is_adoptable: impl Fn(&Object) -> bool,
) -> Vec<String> {
    let calls = calls(journal);
    let mut creates: BTreeMap<&str, (&Call, u64)> = BTreeMap::new();
    for record in journal {
        if let JournalEvent::Effect(CallEffect::Created { id, .. }) = &record.what
            && let Some(call) = calls.get(&record.call)
        {
            creates.insert(id, (call, record.at_us));
        }
    }
    let mut recovered_resources = BTreeSet::new();
    for (call, _) in creates.values() {
        if call.in_us < recovery_point.at_us && !recovery_point.lost_assignment_of(call) {
            recovered_resources.insert((&call.stack, &call.name));
        }
    }
    let is_new = |object: &Object| {
        let creates = creates.get(object.id.as_str());
        creates.is_some_and(|(call, _)| call.in_us >= recovery_point.at_us)
    };
    let mut violations = Vec::new();
    for object in left {
        let label = format!("{} ({}/{})", object.id, object.body.stack, object.body.name);
        let Some((call, at_us)) = creates.get(object.id.as_str()) else {
            violations.push(format!("{label} has no create call in the journal"));
            continue;
        };
        let is_alike = |other: &&&Object| other.body == object.body;
        let duplicate = known.iter().find(|one| is_alike(one) && is_new(one));
        let is_one_of_many = left.iter().filter(is_alike).count() > 1;
        if is_new(object) {
            violations.push(format!(
                "{label} was created by the new cluster, which does not track it"
            ));
        } else if !recovery_point.lost_assignment_of(call) {
            violations.push(format!(
                "{label} is untracked, but was created under token {} and the new cluster \
                 recovered up to index {}",
                call.token, recovery_point.index
            ));
        } else if let Some(duplicate) = duplicate
            && *at_us < recovery_point.at_us
            && !is_one_of_many
            && !recovered_resources.contains(&(&call.stack, &call.name))
            && is_adoptable(object)
        {
            let of_resource = calls.values();
            let of_resource = of_resource.filter(|c| c.stack == call.stack && c.name == call.name);
            violations.push(format!(
                "{label} should have been adopted, but {} was created instead; the cluster \
                 recovered at {recovery_point:?}, and the resource's calls were {:?}",
                duplicate.id,
                of_resource.collect::<Vec<_>>()
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::fixtures::{JournalBuilder, body};

    fn object(id: &str) -> Object {
        Object {
            id: id.to_owned(),
            instance: "i".to_owned(),
            body: body(&[]),
        }
    }

    /// Returns a journal in which `o1` is created at time 2 µs with fencing token 5, and `o2` at 5
    /// µs with token 90.
    fn journal() -> Vec<Record> {
        let builder = JournalBuilder::default().creates("i", "k", 5, "o1");
        builder.creates("j", "l", 90, "o2").build()
    }

    fn count_violations(
        left: &[&Object],
        known: &[&Object],
        at_us: u64,
        index: u64,
        adoptable: bool,
    ) -> usize {
        let recovery_point = RecoveryPoint { at_us, index };
        wrongly_untracked(left, known, &journal(), recovery_point, |_| adoptable).len()
    }

    #[test]
    fn only_objects_created_after_recovery_point_may_be_untracked() {
        let old = object("o1");
        assert_eq!(count_violations(&[&old], &[], 4, 4, false), 0);
        assert_eq!(
            count_violations(&[&old], &[], 4, 5, false),
            1,
            "the assignment was recovered"
        );
        assert_eq!(
            count_violations(&[&old], &[], 0, 4, false),
            1,
            "the new cluster created the object"
        );
        assert_eq!(count_violations(&[&object("o9")], &[], 4, 4, false), 1);
    }

    #[test]
    fn adoptable_object_must_not_be_duplicated() {
        let (old, new) = (object("o1"), object("o2"));
        assert_eq!(count_violations(&[&old], &[&new], 4, 4, true), 1);
        assert_eq!(count_violations(&[&old], &[&new], 4, 4, false), 0);
        let mut other = object("o2");
        other.body.value = 8;
        assert_eq!(count_violations(&[&old], &[&other], 4, 4, true), 0);

        let replaced = JournalBuilder::default()
            .creates("h", "j", 3, "o0")
            .deletes("h", 4, "o0");
        let journal = replaced
            .creates("i", "k", 5, "o1")
            .creates("j", "l", 90, "o2");
        let recovery_point = RecoveryPoint {
            at_us: 10,
            index: 3,
        };
        let violations =
            wrongly_untracked(&[&old], &[&new], &journal.build(), recovery_point, |_| true);
        assert_eq!(violations, [""; 0]);
    }

    #[test]
    fn effects_while_paused_are_reported() {
        assert_eq!(effects_while_paused(&journal(), 4, 9).len(), 1);
        assert_eq!(effects_while_paused(&journal(), 7, 9), [""; 0]);
        let reads = JournalBuilder::default().finds("i", 5, 1).build();
        assert_eq!(effects_while_paused(&reads, 0, 9), [""; 0]);
    }

    #[test]
    fn late_effect_belongs_to_the_interval_of_its_call() {
        let mut journal = journal();
        // Delay the first call's effect until 9 µs. `records_between` selects records by when their
        // call arrived, so the effect must still belong to `0..4`.
        let late = journal.remove(1);
        journal.push(Record { at_us: 9, ..late });
        assert_eq!(records_between(&journal, 0, 4).len(), 3);
        assert_eq!(records_between(&journal, 4, 10).len(), 3);
    }
}
