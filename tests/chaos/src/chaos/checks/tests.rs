//! Tests that the checkers detect violations in hand-written evidence.

use super::*;
use crate::{
    chaos::{
        Rebootstrap,
        content::{CloudProtocol, Content, Item},
        settle::NEVER_APPLIED,
    },
    checker::{
        Archive, ArchivedStack, Event, LocalRead, Recording, Sample, Scope, StackSummary, Start,
        WatchMessage, fixtures::JournalBuilder,
    },
};

fn content(value: u64) -> Content {
    let item = Item {
        value,
        needs: BTreeSet::new(),
        mutable: true,
        dialect: CloudProtocol::Fenced,
    };
    Content::from([("r".to_owned(), item)])
}

fn operation_at(called_ns: u64, did: ClientAction) -> ClientOperation {
    ClientOperation {
        client: "c".to_owned(),
        stack: "s".to_owned(),
        called_ns,
        returned_ns: called_ns + 5,
        did,
    }
}

fn changed(called_ns: u64, request: StackRequest, revision: u64, index: u64) -> ClientOperation {
    let outcome = Outcome::Ok {
        stack_id: 7,
        revision,
        changed: true,
        index,
    };
    let changed = ClientAction::Changed {
        asked: request,
        base: None,
        outcome,
    };
    operation_at(called_ns, changed)
}

fn seen(revision: u64) -> Option<StackSummary> {
    Some(StackSummary {
        id: 7,
        revision,
        status: "converged".to_owned(),
    })
}

fn revised(index: u64, revision: u64) -> WatchMessage {
    WatchMessage::Event(Event {
        index,
        stack_id: 7,
        stack: "s".to_owned(),
        kind: "revised".to_owned(),
        text: format!("revision {revision}"),
        ..Event::default()
    })
}

/// Returns the recording of a run without violations. A stack is created and updated, and all
/// clients observe both revisions.
fn valid_evidence() -> Evidence {
    Evidence {
        operations: vec![
            changed(0, StackRequest::Create(content(1)), 1, 7),
            operation_at(10, ClientAction::Shown(seen(1))),
            changed(20, StackRequest::Up(content(2)), 2, 9),
            operation_at(30, ClientAction::Shown(seen(2))),
        ],
        local: vec![LocalRead {
            client: "c".to_owned(),
            member: "m".to_owned(),
            stack: "s".to_owned(),
            called_ns: 40,
            returned_ns: 45,
            seen: seen(1),
        }],
        samples: vec![Sample {
            called_ns: 0,
            returned_ns: 1,
            member_id: 1,
            term: 1,
            leader: 1,
            applied_index: 9,
        }],
        watches: vec![Recording {
            watcher: "w".to_owned(),
            scope: Scope::All,
            start: Start::Now,
            messages: vec![WatchMessage::Progress(6), revised(7, 1), revised(9, 2)],
            end: End::Broken,
        }],
        ..Evidence::default()
    }
}

/// Returns the names of the checkers that report a violation.
fn failed_checks(evidence: &Evidence) -> Vec<String> {
    let guilty = check_evidence(evidence).guilty.into_iter();
    guilty.map(|(label, _)| label).collect()
}

#[test]
fn valid_evidence_passes_and_missing_evidence_is_inconclusive() {
    let ruling = check_evidence(&valid_evidence());
    assert_eq!((ruling.exit_code(), ruling.linear), (0, 1), "{ruling:?}");
    let unwatched = Evidence {
        samples: Vec::new(),
        ..valid_evidence()
    };
    assert_eq!(check_evidence(&unwatched).exit_code(), 2);
}

#[test]
fn deletion_is_reported_unless_a_client_gave_consent() {
    let builder = JournalBuilder::default().creates("i", "k", 3, "o1");
    let mut evidence = Evidence {
        journal: builder.deletes("i", 10, "o1").build(),
        ..valid_evidence()
    };
    assert_eq!(failed_checks(&evidence), ["deleted without consent"]);

    let pause = changed(40, StackRequest::Pause, 2, 9);
    assert_eq!(pause.consent(0), None);
    let update = evidence.operations[2].consent(0);
    evidence.consents.extend(update);
    let ruling = check_evidence(&evidence);
    assert_eq!((ruling.exit_code(), ruling.deletions["requested"]), (0, 1));
}

#[test]
fn stale_read_is_reported_with_counterexample() {
    let mut evidence = valid_evidence();
    evidence.operations[3] = operation_at(30, ClientAction::Shown(seen(1)));
    let ruling = check_evidence(&evidence);
    assert_eq!(ruling.exit_code(), 1);
    let [(label, counterexample)] = ruling.guilty.as_slice() else {
        panic!("{ruling:?}");
    };
    assert_eq!(label, "not linearizable");
    assert_eq!(counterexample.lines().count(), 4, "{counterexample}");
    assert!(
        counterexample.contains("up") && counterexample.contains("revision: 1"),
        "{counterexample}"
    );
}

#[test]
fn acknowledged_revision_with_missing_or_late_event_is_reported() {
    let mut evidence = valid_evidence();
    evidence.watches[0].messages.pop();
    assert_eq!(
        failed_checks(&evidence),
        [""; 0],
        "no watcher covered that index"
    );
    evidence.watches[0].messages.push(WatchMessage::Progress(9));
    assert_eq!(failed_checks(&evidence), ["acknowledged, and no event"]);
    evidence.watches[0].messages.pop();
    evidence.watches[0].messages.push(revised(10, 2));
    assert_eq!(failed_checks(&evidence), ["acknowledged, and no event"]);
}

#[test]
fn write_rejected_as_unavailable_must_not_take_effect() {
    let mut evidence = valid_evidence();
    let ClientAction::Changed { outcome, .. } = &mut evidence.operations[2].did else {
        panic!("the operation must be a write");
    };
    *outcome = Outcome::Refused("unavailable".to_owned());
    assert_eq!(failed_checks(&evidence), ["not linearizable"]);
}

/// Returns test evidence for a run that ends in a disaster recovery. The new cluster recovers the
/// first `index` log entries, and then reports the stack with the given `revision` and `value`.
fn recovered_at(index: u64, revision: u64, value: u64) -> Evidence {
    let found = [
        ClientAction::Shown(seen(revision)),
        ClientAction::Read(Some(BTreeMap::from([("r".to_owned(), value)]))),
    ];
    let rebootstrap = Rebootstrap {
        at_us: u64::MAX,
        index,
        known_until_ns: 50,
        found: found.into_iter().map(|one| operation_at(90, one)).collect(),
        ..Rebootstrap::default()
    };
    let journal = valid_evidence().journal;
    Evidence {
        ended: vec![(valid_evidence(), rebootstrap)],
        journal,
        ..Evidence::default()
    }
}

#[test]
fn recovered_cluster_has_exactly_the_writes_up_to_its_index() {
    assert_eq!(check_evidence(&recovered_at(9, 2, 2)).guilty, []);
    assert_eq!(check_evidence(&recovered_at(8, 1, 1)).guilty, []);
    assert_eq!(
        failed_checks(&recovered_at(9, 1, 1)),
        ["begun with"],
        "a write was lost"
    );
    assert_eq!(
        failed_checks(&recovered_at(9, 2, 1)),
        ["begun with"],
        "the content does not match the revision"
    );
    let mut later = recovered_at(8, 2, 2);
    later.ended[0].1.known_until_ns = 15;
    assert_eq!(
        failed_checks(&later),
        ["begun with"],
        "the write had not been sent yet"
    );
}

#[test]
fn backup_contains_all_previously_acknowledged_writes() {
    let mut evidence = recovered_at(8, 1, 1);
    evidence.ended[0].1.whole_until_ns = 24;
    assert_eq!(check_evidence(&evidence).guilty, []);
    evidence.ended[0].1.whole_until_ns = 25;
    assert_eq!(
        check_evidence(&evidence).guilty[0].0,
        "acknowledged, and lost"
    );
}

fn set_outcome(operation: &mut ClientOperation, new: Outcome) {
    let ClientAction::Changed { outcome, .. } = &mut operation.did else {
        panic!("{operation:?} is not a write");
    };
    *outcome = new;
}

fn archive(started_ns: u64, index: u64, revision: u64) -> Option<Archive> {
    let stack = ArchivedStack {
        id: 7,
        name: "s".to_owned(),
        revision,
        is_deleted: false,
    };
    Some(Archive {
        started_ns,
        index,
        stacks: vec![stack],
    })
}

#[test]
fn one_undecided_history_fails_the_run() {
    let ruling = CheckResults {
        linear: 99,
        undecided: vec!["s".to_owned()],
        ..check_evidence(&valid_evidence())
    };
    assert_eq!(ruling.exit_code(), 2);
}

#[test]
fn visible_write_that_was_settled_as_never_applied_is_reported() {
    let mut evidence = valid_evidence();
    let never = Outcome::Refused(NEVER_APPLIED.to_owned());
    set_outcome(&mut evidence.operations[2], never);
    assert_eq!(failed_checks(&evidence), ["not linearizable"]);
}

#[test]
fn archived_revision_without_an_event_is_reported_even_if_no_watcher_was_connected() {
    let mut evidence = valid_evidence();
    evidence.archive = archive(50, 9, 2);
    assert_eq!(failed_checks(&evidence), [""; 0]);
    evidence.watches[0].messages.pop();
    let expected = ["incomplete history", "acknowledged, and no event"];
    assert_eq!(failed_checks(&evidence), expected);
}

#[test]
fn repeated_request_needs_an_event_only_if_every_possible_index_was_watched() {
    let mut evidence = valid_evidence();
    evidence.operations[2] = changed(20, StackRequest::Up(content(2)), 2, 15);
    evidence.watches[0].messages = vec![
        WatchMessage::Progress(6),
        revised(7, 1),
        WatchMessage::Progress(8),
    ];
    let watching_from = |index| Recording {
        messages: vec![WatchMessage::Progress(index), WatchMessage::Progress(15)],
        ..valid_evidence().watches.remove(0)
    };
    evidence.watches.push(watching_from(9));
    assert_eq!(failed_checks(&evidence), [""; 0], "index 9 was not watched");
    evidence.watches.push(watching_from(8));
    assert_eq!(failed_checks(&evidence), ["acknowledged, and no event"]);
}

#[test]
fn local_read_without_an_event_is_excused_only_by_an_unsettled_write_after_the_archive() {
    let verdicts = |outcome: &Outcome, archived_ns, revision| {
        let mut evidence = valid_evidence();
        evidence.operations.pop();
        set_outcome(&mut evidence.operations[2], outcome.clone());
        evidence.watches[0].messages.pop();
        evidence.archive = archive(archived_ns, 7, 1);
        evidence.local[0].seen = seen(revision);
        failed_checks(&evidence)
    };
    let unknown = Outcome::Unknown("the cluster is gone".to_owned());
    let never = Outcome::Refused(NEVER_APPLIED.to_owned());
    let found = ["local read of the uncommitted"];
    assert_eq!(verdicts(&unknown, 15, 2), [""; 0]);
    assert_eq!(verdicts(&unknown, 15, 3), found, "one write, two revisions");
    assert_eq!(verdicts(&unknown, 50, 2), found, "read before the archive");
    assert_eq!(verdicts(&never, 15, 2), found);
}
