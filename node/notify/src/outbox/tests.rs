use anneal_proto::v1::WebhookEvent::{self, Converged, Drifted, Failed};
use anneal_statemachine::id::StackId;
use prost::Message;

use super::*;
use crate::registry::ALL_EVENTS;

fn open(stored: StoredOutbox) -> Outbox {
    Outbox::new(stored, ALL_EVENTS.into(), "msg".into())
}

fn occurrence(event: WebhookEvent, revision: u64) -> Occurrence {
    Occurrence {
        time_ms: 7,
        event,
        stack_id: StackId(1),
        stack: "shop".into(),
        revision,
        resource: Some("db".into()),
        reason: "external",
    }
}

fn take_writes(outbox: &mut Outbox, now_ms: u64) -> Vec<RecordWrite> {
    outbox.take_writes(&WebhookId::new("web", "chat"), 1, now_ms)
}

/// Returns the newly queued notifications, and reopens the outbox as a new leader would.
fn commit(outbox: &mut Outbox, now_ms: u64) -> Vec<StoredNotification> {
    let writes = take_writes(outbox, now_ms);
    let mut values = writes.into_iter().filter_map(|write| write.value);
    *outbox = open(Message::decode(values.next().unwrap()).unwrap());
    values
        .map(|value| Message::decode(value).unwrap())
        .collect()
}

#[test]
fn million_failures_are_counted_in_a_few_notifications() {
    let (mut outbox, mut queued) = (open(StoredOutbox::default()), Vec::new());
    let mut failure = occurrence(Failed, 1);
    for second in 0..1000 {
        failure.resource = Some(format!("server-{second}").into());
        (0..1000).for_each(|_| outbox.observe(&failure, second * 1000));
        queued.extend(commit(&mut outbox, second * 1000));
    }
    let end_ms = 1_000_000 + outbox.commit_due_in(1_000_000).unwrap().as_millis() as u64;
    queued.extend(commit(&mut outbox, end_ms));
    let counts: Vec<_> = queued.iter().map(|summary| summary.count).collect();
    assert_eq!(counts, [1000, 60_000, 120_000, 240_000, 480_000, 99_000]);
    assert_eq!(queued[1].resources.len(), 5);
    assert_eq!(outbox.commit_due_in(end_ms), None);
}

#[test]
fn flapping_is_deferred_but_new_problems_recoveries_and_revisions_are_not() {
    let mut outbox = open(StoredOutbox::default());
    let steps: [(_, _, &[_]); 10] = [
        (Converged, 1, &[Converged]),
        (Drifted, 1, &[Drifted]),
        (Converged, 1, &[Converged]),
        (Drifted, 1, &[]),
        (Converged, 1, &[]),
        (Drifted, 1, &[]),
        (Failed, 1, &[Converged, Drifted, Failed]),
        (Failed, 1, &[]),
        (Failed, 2, &[Failed, Failed]),
        (Converged, 2, &[Converged]),
    ];
    for (now_ms, (event, revision, expected)) in (0..).zip(steps) {
        outbox.observe(&occurrence(event, revision), now_ms);
        let queued = commit(&mut outbox, now_ms);
        let events: Vec<_> = queued.iter().map(StoredNotification::event).collect();
        assert_eq!(events, expected, "step {now_ms}");
    }
}

#[test]
fn unreported_events_cause_only_rare_checkpoints() {
    let mut outbox = Outbox::new(StoredOutbox::default(), vec![Failed.into()], "msg".into());
    outbox.observe(&occurrence(Converged, 1), 0);
    outbox.advance(5, CHECKPOINT_EVENTS - 1);
    assert_eq!(outbox.commit_due_in(0), None);
    outbox.advance(6, 1);
    assert_eq!(outbox.commit_due_in(0), Some(Duration::ZERO));
    assert_eq!(commit(&mut outbox, 0), []);
    assert_eq!(outbox.cursor(), 6);
}

#[test]
fn full_queue_drops_oldest_notifications_and_their_records() {
    let mut outbox = open(StoredOutbox::default());
    outbox.observe(&occurrence(Failed, 0), 0);
    commit(&mut outbox, 0);
    (1..MAX_QUEUED + 3).for_each(|revision| outbox.observe(&occurrence(Failed, revision), 0));
    assert_eq!(
        outbox.next(),
        None,
        "an uncommitted notification must not be sent"
    );
    let writes = take_writes(&mut outbox, 0);
    assert_eq!((&*writes[1].key.name, &writes[1].value), ("chat/0", &None));
    assert_eq!(writes.len() as u64, MAX_QUEUED + 2);
    outbox.record_delivery(0, 0);
    assert_eq!(outbox.next(), Some(3));
    assert_eq!(outbox.stored.status.unwrap().dropped, 2);
}

#[test]
fn backoff_doubles_up_to_its_limit_until_the_notification_expires() {
    let mut outbox = open(StoredOutbox::default());
    outbox.observe(&occurrence(Failed, 1), 0);
    commit(&mut outbox, 0);
    let error = DeliveryError::Timeout;
    let fail = |_| outbox.record_failure(0, 0, &error, MAX_AGE_MS).as_secs();
    let seconds: Vec<_> = (0..100).map(fail).collect();
    assert_eq!((&seconds[..4], seconds[99]), (&[1, 2, 4, 8][..], 300));
    assert_eq!(outbox.next(), Some(0));
    outbox.record_failure(0, 0, &error, MAX_AGE_MS + 1);
    assert_eq!(outbox.next(), None);
}

#[test]
fn storage_format_is_stable() {
    let mut outbox = open(StoredOutbox::default());
    outbox.observe(&occurrence(Failed, 2), 3);
    outbox.advance(9, 1);
    let writes = take_writes(&mut outbox, 3);
    let values: Vec<_> = writes
        .iter()
        .filter_map(|write| write.value.as_deref())
        .collect();
    let expected: [&[u8]; 2] = [
        b"\x08\x09\x18\x01\x2a\x0d\x08\x01\x10\x02\x18\x03\x20\xe0\xd4\x03\x2a\x01\x01",
        b"\x0a\x05msg_0\x10\x01\x18\x07\x22\x04shop\x28\x02\x30\x01\x3a\x02db\x42\x08external",
    ];
    assert_eq!(values, expected);
}

#[test]
fn failed_request_for_a_review_is_reported_once_even_by_a_new_leader() {
    let mut outbox = open(StoredOutbox::default());
    for (id, expected) in [("first", 1), ("first", 0), ("second", 1)] {
        let notification = StoredNotification {
            event: Failed.into(),
            ..StoredNotification::default()
        };
        outbox.observe_reviews(vec![(id.to_owned(), notification)]);
        assert_eq!(commit(&mut outbox, 0).len(), expected, "{id}");
    }
}
