//! Detects ordering violations: a reference to an object that does not exist, or the deletion of an
//! object that is still referenced.

use std::collections::{BTreeMap, BTreeSet};

use anneal_client::codes::DELETED_BEFORE_REPLACEMENT;

use super::{Event, RecoveryPoint, calls, is_by_provider};
use anneal_test_harness::cloud::{Body, CallEffect, JournalEvent, Record};

/// Reports effects that violate dependency order. A dangling reference is allowed in these cases:
///
/// - The referenced object was deleted out of band.
/// - Between the object's creation and deletion, the cluster announced a delete-before-create
///   replacement.
/// - The reference was written under an assignment that was lost in a disaster (see
///   `recovery_points`).
pub fn out_of_order<'a>(
    journal: &[Record],
    events: impl IntoIterator<Item = &'a Event>,
    recovery_points: &[RecoveryPoint],
) -> Vec<String> {
    let mut delete_first_events: BTreeMap<(&str, &str), BTreeSet<u64>> = BTreeMap::new();
    for event in events {
        if event.kind == "replacing" && event.code == DELETED_BEFORE_REPLACEMENT {
            let resource_key = (event.stack.as_str(), event.resource.as_str());
            delete_first_events
                .entry(resource_key)
                .or_default()
                .insert(event.index);
        }
    }
    let calls = calls(journal);
    let token = |call: u64| calls.get(&call).map_or(0, |call| call.token);
    let by_provider = |call: u64| {
        let call = calls.get(&call);
        call.is_some_and(|call| is_by_provider(&call.instance))
    };
    let is_forgotten = |changed: u64, removed: u64| {
        let (Some(changed), Some(removed)) = (calls.get(&changed), calls.get(&removed)) else {
            return false;
        };
        let mut recovery_points = recovery_points.iter();
        recovery_points.any(|one| one.lost_assignment_of(changed) && removed.in_us >= one.at_us)
    };
    let mut live: BTreeMap<&str, (u64, u64, &Body)> = BTreeMap::new();
    let mut by_hand: BTreeSet<&str> = BTreeSet::new();
    let mut violations = Vec::new();
    for record in journal {
        match &record.what {
            JournalEvent::RemovedByHand { id } => {
                live.remove(id.as_str());
                by_hand.insert(id);
            }
            JournalEvent::Effect(
                CallEffect::Created { id, body } | CallEffect::Updated { id, body },
            ) => {
                for other in &body.refs {
                    if !live.contains_key(other.as_str()) && !by_hand.contains(other.as_str()) {
                        violations.push(format!(
                            "call {}: {id} ({}/{}) refers to {other}, which does not exist",
                            record.call, body.stack, body.name
                        ));
                    }
                }
                let create_token = live
                    .get(id.as_str())
                    .map(|(create_token, ..)| *create_token);
                let create_token = create_token.unwrap_or_else(|| token(record.call));
                live.insert(id, (create_token, record.call, body));
            }
            JournalEvent::Effect(CallEffect::Deleted { id }) => {
                let gone = live.remove(id.as_str());
                let is_delete_first = gone.is_some_and(|(create_token, _, body)| {
                    let announced =
                        delete_first_events.get(&(body.stack.as_str(), body.name.as_str()));
                    if by_provider(record.call) {
                        return announced.is_some();
                    }
                    let lifetime = create_token + 1..=token(record.call);
                    announced.is_some_and(|announced| {
                        !lifetime.is_empty() && announced.range(lifetime).next().is_some()
                    })
                });
                if is_delete_first {
                    continue;
                }
                for (user, (_, changed, body)) in &live {
                    if body.refs.contains(id) && !is_forgotten(*changed, record.call) {
                        violations.push(format!(
                            "call {}: {id} ({}) was deleted while {user} ({}/{}) still \
                             references it",
                            record.call,
                            gone.map_or("?", |(.., body)| &body.name),
                            body.stack,
                            body.name
                        ));
                    }
                }
            }
            _ => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::fixtures::{JournalBuilder, body, created};
    use anneal_test_harness::cloud::Operation;

    fn find_violations<'a>(
        journal: &[Record],
        events: impl IntoIterator<Item = &'a Event>,
    ) -> Vec<String> {
        out_of_order(journal, events, &[])
    }

    fn user_of(builder: JournalBuilder, id: &str, of: &[&str]) -> JournalBuilder {
        builder.call(Operation::Create, id, Some("k"), 9, created(id, of))
    }

    #[test]
    fn reference_to_missing_object_is_reported() {
        let early = user_of(JournalBuilder::default(), "o2", &["o1"]).creates("i", "k", 1, "o1");
        assert_eq!(find_violations(&early.build(), []).len(), 1);
        let right = user_of(
            JournalBuilder::default().creates("i", "k", 1, "o1"),
            "o2",
            &["o1"],
        );
        assert_eq!(find_violations(&right.build(), []), [""; 0]);
    }

    #[test]
    fn deletion_of_referenced_object_is_reported() {
        let base = || {
            user_of(
                JournalBuilder::default().creates("i", "k", 1, "o1"),
                "o2",
                &["o1"],
            )
        };
        let early = base().deletes("i", 3, "o1").build();
        assert_eq!(find_violations(&early, []).len(), 1);
        // Deleting `o1` while `o2` references it is a violation, unless the cluster lost its record
        // of `o2` in an earlier disaster.
        //
        // `o2` is assigned at log index 9 and created at 4 µs. `o1` is deleted at 7 µs. The
        // deletion is therefore allowed only after a recovery between those times whose log ends
        // before index 9.
        let with_recovery_at =
            |at_us, index| out_of_order(&early, [], &[RecoveryPoint { at_us, index }]).len();
        assert_eq!(
            with_recovery_at(5, 8),
            0,
            "the reference was lost in the disaster"
        );
        assert_eq!(with_recovery_at(5, 9), 1, "the reference was recovered");
        assert_eq!(
            with_recovery_at(8, 8),
            1,
            "the deletion preceded the disaster"
        );
        let did = CallEffect::Updated {
            id: "o2".to_owned(),
            body: body(&[]),
        };
        let right = base()
            .call(Operation::Update, "o2", Some("u"), 4, did)
            .deletes("i", 5, "o1");
        assert_eq!(find_violations(&right.build(), []), [""; 0]);
    }

    #[test]
    fn announced_delete_before_create_is_allowed() {
        let base = JournalBuilder::default().creates("i", "k", 2, "o1");
        let journal = user_of(base, "o2", &["o1"]).deletes("i", 12, "o1").build();
        let announced = |index, resource: &str| Event {
            index,
            stack: "s".to_owned(),
            resource: resource.to_owned(),
            kind: "replacing".to_owned(),
            code: DELETED_BEFORE_REPLACEMENT.to_owned(),
            ..Event::default()
        };
        assert_eq!(find_violations(&journal, &[announced(12, "r")]), [""; 0]);
        assert_eq!(
            find_violations(&journal, &[announced(13, "r")]).len(),
            1,
            "announced after the deletion"
        );
        assert_eq!(
            find_violations(&journal, &[announced(2, "r")]).len(),
            1,
            "announced for an earlier object"
        );
        assert_eq!(
            find_violations(&journal, &[announced(12, "q")]).len(),
            1,
            "announced for another resource"
        );
    }

    #[test]
    fn reference_to_object_removed_out_of_band_is_allowed() {
        let base = JournalBuilder::default()
            .creates("i", "k", 1, "o1")
            .removed_by_hand("o1");
        assert_eq!(
            find_violations(&user_of(base, "o2", &["o1"]).build(), []),
            [""; 0]
        );
    }
}
