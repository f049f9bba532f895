//! Guilty evidence.

use super::*;
use crate::{
    chaos::{
        Anew,
        content::{Content, Dialect, Item},
        settle::NEVER_APPLIED,
    },
    judge::{
        Archive, ArchivedStack, Event, Heard, LocalRead, Recording, Sample, Scope, Seen, Start,
    },
};

fn content(value: u64) -> Content {
    let item = Item {
        value,
        needs: BTreeSet::new(),
        mutable: true,
        dialect: Dialect::Fenced,
    };
    Content::from([("r".to_owned(), item)])
}

fn did(called_ns: u64, did: Did) -> Recorded {
    Recorded {
        client: "c".to_owned(),
        stack: "s".to_owned(),
        called_ns,
        returned_ns: called_ns + 5,
        did,
    }
}

fn changed(called_ns: u64, asked: Asked, revision: u64, index: u64) -> Recorded {
    let outcome = Outcome::Ok {
        stack_id: 7,
        revision,
        changed: true,
        index,
    };
    let changed = Did::Changed {
        asked,
        base: None,
        outcome,
    };
    did(called_ns, changed)
}

fn seen(revision: u64) -> Option<Seen> {
    Some(Seen {
        id: 7,
        revision,
        status: "converged".to_owned(),
    })
}

fn revised(index: u64, revision: u64) -> Heard {
    Heard::Event(Event {
        index,
        stack_id: 7,
        stack: "s".to_owned(),
        kind: "revised".to_owned(),
        text: format!("revision {revision}"),
        ..Event::default()
    })
}

/// A stack is made and changed, and everybody sees it.
fn innocent() -> Evidence {
    Evidence {
        operations: vec![
            changed(0, Asked::Create(content(1)), 1, 7),
            did(10, Did::Shown(seen(1))),
            changed(20, Asked::Up(content(2)), 2, 9),
            did(30, Did::Shown(seen(2))),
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
            heard: vec![Heard::Progress(6), revised(7, 1), revised(9, 2)],
            end: End::Broken,
        }],
        ..Evidence::default()
    }
}

/// The verdicts that say guilty.
fn guilty(evidence: &Evidence) -> Vec<String> {
    let guilty = rule(evidence).guilty.into_iter();
    guilty.map(|(verdict, _)| verdict).collect()
}

#[test]
fn what_is_right_passes_and_what_was_not_recorded_does_not() {
    let ruling = rule(&innocent());
    assert_eq!((ruling.exit_code(), ruling.linear), (0, 1), "{ruling:?}");
    let unwatched = Evidence {
        samples: Vec::new(),
        ..innocent()
    };
    assert_eq!(rule(&unwatched).exit_code(), 2);
}

#[test]
fn a_stale_read_is_told_with_what_it_contradicts() {
    let mut evidence = innocent();
    evidence.operations[3] = did(30, Did::Shown(seen(1)));
    let ruling = rule(&evidence);
    assert_eq!(ruling.exit_code(), 1);
    let [(verdict, story)] = ruling.guilty.as_slice() else {
        panic!("{ruling:?}");
    };
    assert_eq!(verdict, "not linearizable");
    assert_eq!(story.lines().count(), 4, "{story}");
    assert!(
        story.contains("up") && story.contains("revision: 1"),
        "{story}"
    );
}

#[test]
fn an_acknowledged_revision_of_which_no_event_tells_or_a_later_one_is_guilty() {
    let mut evidence = innocent();
    evidence.watches[0].heard.pop();
    assert_eq!(guilty(&evidence), [""; 0], "nobody listened then");
    evidence.watches[0].heard.push(Heard::Progress(9));
    assert_eq!(guilty(&evidence), ["acknowledged, and no event"]);
    evidence.watches[0].heard.pop();
    evidence.watches[0].heard.push(revised(10, 2));
    assert_eq!(guilty(&evidence), ["acknowledged, and no event"]);
}

#[test]
fn what_was_refused_because_nobody_could_be_asked_must_not_have_happened() {
    let mut evidence = innocent();
    let Did::Changed { outcome, .. } = &mut evidence.operations[2].did else {
        panic!("it is a change");
    };
    *outcome = Outcome::Refused("unavailable".to_owned());
    assert_eq!(guilty(&evidence), ["not linearizable"]);
}

/// The innocent story, and a new cluster that began with the first `index` entries and says that the stack is at this revision.
fn begun_with(index: u64, revision: u64, value: u64) -> Evidence {
    let found = [
        Did::Shown(seen(revision)),
        Did::Read(Some(BTreeMap::from([("r".to_owned(), value)]))),
    ];
    let anew = Anew {
        at_us: u64::MAX,
        index,
        known_until_ns: 50,
        found: found.into_iter().map(|one| did(90, one)).collect(),
        ..Anew::default()
    };
    let journal = innocent().journal;
    Evidence {
        ended: vec![(innocent(), anew)],
        journal,
        ..Evidence::default()
    }
}

#[test]
fn a_new_cluster_has_all_that_was_acknowledged_up_to_its_beginning_and_nothing_else() {
    assert_eq!(rule(&begun_with(9, 2, 2)).guilty, []);
    assert_eq!(rule(&begun_with(8, 1, 1)).guilty, []);
    assert_eq!(guilty(&begun_with(9, 1, 1)), ["begun with"], "one is lost");
    assert_eq!(
        guilty(&begun_with(9, 2, 1)),
        ["begun with"],
        "not its content"
    );
    let mut later = begun_with(8, 2, 2);
    later.ended[0].1.known_until_ns = 15;
    assert_eq!(guilty(&later), ["begun with"], "nobody had asked for it");
}

#[test]
fn a_backup_has_all_that_was_acknowledged_before_it_was_asked_for() {
    let mut evidence = begun_with(8, 1, 1);
    evidence.ended[0].1.whole_until_ns = 24;
    assert_eq!(rule(&evidence).guilty, []);
    evidence.ended[0].1.whole_until_ns = 25;
    assert_eq!(rule(&evidence).guilty[0].0, "acknowledged, and lost");
}

fn set_outcome(operation: &mut Recorded, new: Outcome) {
    let Did::Changed { outcome, .. } = &mut operation.did else {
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
    let ruling = Ruling {
        linear: 99,
        undecided: vec!["s".to_owned()],
        ..rule(&innocent())
    };
    assert_eq!(ruling.exit_code(), 2);
}

#[test]
fn visible_write_that_was_settled_as_never_applied_is_reported() {
    let mut evidence = innocent();
    let never = Outcome::Refused(NEVER_APPLIED.to_owned());
    set_outcome(&mut evidence.operations[2], never);
    assert_eq!(guilty(&evidence), ["not linearizable"]);
}

#[test]
fn archived_revision_without_an_event_is_reported_even_if_no_watcher_was_connected() {
    let mut evidence = innocent();
    evidence.archive = archive(50, 9, 2);
    assert_eq!(guilty(&evidence), [""; 0]);
    evidence.watches[0].heard.pop();
    let expected = ["incomplete history", "acknowledged, and no event"];
    assert_eq!(guilty(&evidence), expected);
}

#[test]
fn repeated_request_needs_an_event_only_if_every_possible_index_was_watched() {
    let mut evidence = innocent();
    evidence.operations[2] = changed(20, Asked::Up(content(2)), 2, 15);
    evidence.watches[0].heard = vec![Heard::Progress(6), revised(7, 1), Heard::Progress(8)];
    let watching_from = |index| Recording {
        heard: vec![Heard::Progress(index), Heard::Progress(15)],
        ..innocent().watches.remove(0)
    };
    evidence.watches.push(watching_from(9));
    assert_eq!(guilty(&evidence), [""; 0], "index 9 was not watched");
    evidence.watches.push(watching_from(8));
    assert_eq!(guilty(&evidence), ["acknowledged, and no event"]);
}

#[test]
fn local_read_without_an_event_is_excused_only_by_an_unsettled_write_after_the_archive() {
    let verdicts = |outcome: &Outcome, archived_ns, revision| {
        let mut evidence = innocent();
        evidence.operations.pop();
        set_outcome(&mut evidence.operations[2], outcome.clone());
        evidence.watches[0].heard.pop();
        evidence.archive = archive(archived_ns, 7, 1);
        evidence.local[0].seen = seen(revision);
        guilty(&evidence)
    };
    let unknown = Outcome::Unknown("the cluster is gone".to_owned());
    let never = Outcome::Refused(NEVER_APPLIED.to_owned());
    let found = ["local read of the uncommitted"];
    assert_eq!(verdicts(&unknown, 15, 2), [""; 0]);
    assert_eq!(verdicts(&unknown, 15, 3), found, "one write, two revisions");
    assert_eq!(verdicts(&unknown, 50, 2), found, "read before the archive");
    assert_eq!(verdicts(&never, 15, 2), found);
}
