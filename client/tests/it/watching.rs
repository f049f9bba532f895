//! Tests for watches whose member fails mid-stream.

use std::time::Duration;

use crate::fake::{FakeMember, Script, WatchStep, unavailable};
use anneal_client::{Client, Cursor, Ended, Error, From, Goal, StackName, Watch, WatchItem, v1};
use tonic::{Code, Status};

fn event(index: u64, sequence: u32) -> WatchStep {
    let event = v1::Event {
        index,
        sequence,
        ..Default::default()
    };
    WatchStep::Reply(Box::new(v1::WatchReply {
        reply: Some(v1::watch_reply::Reply::Event(event)),
        progress_index: index,
    }))
}

fn progress(index: u64) -> WatchStep {
    WatchStep::Reply(Box::new(v1::WatchReply {
        reply: Some(v1::watch_reply::Reply::Progress(index)),
        progress_index: index,
    }))
}

fn snapshot(index: u64, status: &str) -> WatchStep {
    let stack = v1::Stack {
        status: status.to_owned(),
        revision: 1,
        ..Default::default()
    };
    WatchStep::Reply(Box::new(v1::WatchReply {
        reply: Some(v1::watch_reply::Reply::Stack(stack)),
        progress_index: index,
    }))
}

fn member_shutdown() -> WatchStep {
    WatchStep::Fail(unavailable("shutting_down", "", false))
}

async fn member(watches: Vec<Vec<WatchStep>>) -> FakeMember {
    FakeMember::start(Script {
        watches,
        ..Default::default()
    })
    .await
}

fn web() -> StackName {
    StackName::new("web")
}

async fn next_event(watch: &mut Watch) -> Option<(u64, u32)> {
    loop {
        match watch.next().await.unwrap()? {
            WatchItem::Event(event) => return Some((event.index, event.sequence)),
            WatchItem::Stack { .. } | WatchItem::Progress(_) => {}
        }
    }
}

#[tokio::test]
async fn watch_resumes_on_another_member_without_gaps_or_duplicates() {
    let first = member(vec![vec![
        event(5, 0),
        event(5, 1),
        progress(9),
        event(10, 0),
        member_shutdown(),
    ]])
    .await;
    // Both members send the event at log index 10, sequence 0. After the failover, the client must
    // not deliver that event again.
    let second = member(vec![vec![event(10, 0), event(10, 1), event(12, 0)]]).await;
    let client = Client::connect(&format!("{},{}", first.address, second.address)).unwrap();

    let mut watch = client.watch(&web(), From::Oldest, false);
    let mut seen = Vec::new();
    while let Some(position) = next_event(&mut watch).await {
        seen.push(position);
    }
    assert_eq!(seen, [(5, 0), (5, 1), (10, 0), (10, 1), (12, 0)]);
    let resumed = second.script.lock().unwrap().seen_watches[0].clone();
    assert_eq!((resumed.after_index, resumed.after_sequence), (10, 0));
}

#[tokio::test]
async fn watch_fails_over_when_member_stops_responding() {
    let first = member(vec![vec![event(5, 0), WatchStep::Hang]]).await;
    let second = member(vec![vec![event(6, 0)]]).await;
    let client = Client::connect(&format!("{},{}", first.address, second.address)).unwrap();
    let mut watch = client.watch(&web(), From::Now, false);
    assert_eq!(watch.cursor(), None);
    assert_eq!(next_event(&mut watch).await, Some((5, 0)));
    assert_eq!(
        watch.cursor(),
        Some(Cursor {
            index: 5,
            sequence: 0
        })
    );
    assert_eq!(next_event(&mut watch).await, Some((6, 0)));
}

#[tokio::test]
async fn watch_reports_expired_history() {
    let detail = v1::ErrorDetail {
        reason: "history_gone".to_owned(),
        ..Default::default()
    };
    let gone = Status::with_details(
        Code::OutOfRange,
        "the retained history starts at index 900",
        prost::Message::encode_to_vec(&detail).into(),
    );
    let expired = || vec![WatchStep::Fail(gone.clone())];
    let member = member(vec![expired(), expired(), vec![snapshot(9, "deleted")]]).await;
    let client = Client::connect(&member.address).unwrap();
    let mut watch = client.watch(&web(), From::After(Cursor::through(3)), false);
    assert!(matches!(watch.next().await, Err(Error::HistoryGone(_))));
    assert_eq!(
        watch.next().await,
        Ok(None),
        "the watch should end after the error"
    );

    // A caller that only waits for a deletion does not need the lost events.
    let ended = client.follow(&web(), Goal::Deleted, 7).to_end(None).await;
    assert!(matches!(ended, Ok(Ended::Reached(_))), "{ended:?}");
}

#[tokio::test]
async fn follow_survives_member_loss_and_ignores_earlier_snapshots() {
    let first = member(vec![vec![
        snapshot(6, "converged"),
        event(7, 0),
        member_shutdown(),
    ]])
    .await;
    let second = member(vec![vec![snapshot(8, "converging"), snapshot(9, "failed")]]).await;
    let client = Client::connect(&format!("{},{}", first.address, second.address)).unwrap();
    let mut follow = client.follow(&web(), Goal::Converged { revision: 1 }, 7);
    let ended = follow.to_end(None).await.unwrap();
    let Ended::Failed(stack) = ended else {
        panic!("{ended:?}");
    };
    assert_eq!(stack.status, "failed");
}

#[tokio::test]
async fn follow_returns_last_snapshot_at_deadline() {
    // Try increasing deadlines, because on a busy machine a short deadline may pass before the
    // first snapshot arrives.
    for deadline in [500, 5_000, 50_000].map(Duration::from_millis) {
        let member = member(vec![vec![snapshot(9, "converging"), WatchStep::Hang]]).await;
        let client = Client::connect(&member.address).unwrap();
        let mut follow = client.follow(&web(), Goal::Deleted, 7);
        match follow.to_end(Some(deadline)).await.unwrap() {
            Ended::DeadlinePassed(None) => {}
            Ended::DeadlinePassed(Some(stack)) => {
                assert_eq!(stack.status, "converging");
                return;
            }
            other => panic!("{other:?}"),
        }
    }
    panic!("no snapshot arrived before any deadline");
}
