//! Tests the watch checker with valid and invalid recordings.

use super::*;

fn event(index: u64, sequence: u32) -> WatchMessage {
    WatchMessage::Event(Event {
        index,
        sequence,
        stack_id: 5,
        stack: "s".to_owned(),
        ..Event::default()
    })
}

fn recording(start: Start, messages: Vec<WatchMessage>) -> Recording {
    Recording {
        watcher: "w".to_owned(),
        scope: Scope::All,
        start,
        messages,
        end: End::Broken,
    }
}

fn complete_recording() -> Recording {
    let messages = vec![
        WatchMessage::Progress(6),
        event(7, 0),
        event(7, 1),
        event(9, 0),
        WatchMessage::Progress(11),
        event(12, 0),
        WatchMessage::Progress(12),
    ];
    recording(Start::Now, messages)
}

#[test]
fn consistent_partial_recordings_pass() {
    let early = recording(
        Start::Oldest,
        vec![event(3, 0), WatchMessage::Progress(7), event(9, 0)],
    );
    let resumed = recording(
        Start::After((9, 0)),
        vec![WatchMessage::Progress(11), event(12, 0)],
    );
    let after_all = recording(Start::After((7, 0)), vec![event(7, 1), event(9, 0)]);
    let nothing = recording(Start::Now, Vec::new());
    let all = [complete_recording(), early, resumed, after_all, nothing];
    assert_eq!(watch_violations(&all), [""; 0]);
}

#[test]
fn duplicate_reordered_or_pre_cursor_event_is_reported() {
    let twice = recording(
        Start::Now,
        vec![WatchMessage::Progress(6), event(7, 0), event(7, 0)],
    );
    assert_eq!(watch_violations(&[twice]).len(), 1);
    let back = recording(
        Start::Now,
        vec![WatchMessage::Progress(6), event(7, 1), event(7, 0)],
    );
    assert_eq!(watch_violations(&[back]).len(), 1);
    let again = recording(Start::After((9, 0)), vec![event(9, 0), event(12, 0)]);
    assert_eq!(watch_violations(&[again]).len(), 1);
}

#[test]
fn message_behind_reported_progress_is_reported() {
    let late = recording(Start::Now, vec![WatchMessage::Progress(7), event(7, 1)]);
    assert_eq!(watch_violations(&[late]).len(), 1);
    let less = recording(
        Start::Now,
        vec![WatchMessage::Progress(7), WatchMessage::Progress(6)],
    );
    assert_eq!(watch_violations(&[less]).len(), 1);
}

#[test]
fn gap_is_reported_at_start_middle_and_end() {
    let gap = recording(
        Start::Now,
        vec![WatchMessage::Progress(6), event(7, 0), event(9, 0)],
    );
    assert_eq!(watch_violations(&[complete_recording(), gap]).len(), 1);
    let end = recording(Start::After((9, 0)), vec![WatchMessage::Progress(12)]);
    assert_eq!(watch_violations(&[complete_recording(), end]).len(), 1);
    let resumed = recording(Start::After((7, 0)), vec![event(9, 0)]);
    assert_eq!(
        watch_violations(&[complete_recording(), resumed]).len(),
        1,
        "7/1 is missing"
    );
    let expired = Recording {
        end: End::HistoryGone,
        ..recording(Start::After((7, 0)), Vec::new())
    };
    assert_eq!(
        watch_violations(&[complete_recording(), expired]),
        [""; 0],
        "an explicit error is not a gap"
    );
}

#[test]
fn event_that_differs_between_recordings_is_reported() {
    let mut other = complete_recording();
    other.messages.insert(3, event(8, 0));
    assert_eq!(watch_violations(&[complete_recording(), other]).len(), 1);
    let mut other = complete_recording();
    other.messages[1] = WatchMessage::Event(Event {
        index: 7,
        stack_id: 5,
        stack: "s".to_owned(),
        text: "otherwise".to_owned(),
        ..Event::default()
    });
    assert_eq!(watch_violations(&[complete_recording(), other]).len(), 1);
}

#[test]
fn single_stack_watch_receives_only_its_own_events() {
    let of = |name: &str, messages| Recording {
        scope: Scope::Named(name.to_owned()),
        ..recording(Start::After((6, 0)), messages)
    };
    let all = vec![event(7, 0), event(7, 1), event(9, 0), event(12, 0)];
    assert_eq!(
        watch_violations(&[complete_recording(), of("s", all.clone())]),
        [""; 0]
    );
    assert_eq!(
        watch_violations(&[complete_recording(), of("s", all[..1].to_vec())]),
        [""; 0]
    );
    assert_eq!(
        watch_violations(&[complete_recording(), of("t", all[..1].to_vec())]).len(),
        1
    );
}

#[test]
fn watch_of_deleted_stack_must_reach_the_first_deletion() {
    let deleted = |index| {
        WatchMessage::Event(Event {
            index,
            stack_id: 5,
            stack: "s".to_owned(),
            kind: "deleted".to_owned(),
            ..Event::default()
        })
    };
    let all = vec![
        event(7, 0),
        event(9, 0),
        deleted(12),
        event(15, 0),
        deleted(16),
    ];
    let whole = recording(Start::After((6, 0)), all.clone());
    let of_one = |messages: &[WatchMessage]| Recording {
        scope: Scope::Named("s".to_owned()),
        end: End::Gone,
        ..recording(Start::After((6, 0)), messages.to_vec())
    };
    assert_eq!(
        watch_violations(&[whole.clone(), of_one(&all[..3])]),
        [""; 0]
    );
    let missed = watch_violations(&[whole, of_one(&all[..1])]);
    assert_eq!(
        missed.len(),
        2,
        "expected 9/0 and the deletion to be missing: {missed:?}"
    );
}

#[test]
fn index_is_covered_only_if_fully_received() {
    assert!(is_covered(&[complete_recording()], 7) && is_covered(&[complete_recording()], 12));
    assert!(!is_covered(&[complete_recording()], 6) && !is_covered(&[complete_recording()], 13));
    let ends_with_an_event = recording(Start::After((6, 0)), vec![event(7, 0)]);
    assert!(
        !is_covered(&[ends_with_an_event], 7),
        "index 7 may have more events"
    );
}

#[test]
fn revisions_must_be_consecutive() {
    let revised = |index, text: &str| Event {
        index,
        stack_id: 5,
        kind: "revised".to_owned(),
        text: text.to_owned(),
        ..Event::default()
    };
    let messages = |events: &[Event]| {
        let messages = events.iter().cloned().map(WatchMessage::Event);
        recording(Start::Now, messages.collect())
    };
    let right = [
        revised(5, "revision 1"),
        revised(8, "revision 2: back to revision 1"),
        revised(9, "revision 3, by ann@desk (token ci)"),
    ];
    let expected = BTreeMap::from([((5, 1), 5), ((5, 2), 8), ((5, 3), 9)]);
    assert_eq!(revisions(&[messages(&right)]), (expected, Vec::new()));
    let parts = [
        messages(&right[..1]),
        messages(&[revised(12, "revision 4")]),
    ];
    assert_eq!(
        revisions(&parts).1,
        [""; 0],
        "no recording covers revision 3"
    );
    let lost = [revised(5, "revision 1"), revised(8, "revision 3")];
    assert_eq!(revisions(&[messages(&lost)]).1.len(), 1);
}
