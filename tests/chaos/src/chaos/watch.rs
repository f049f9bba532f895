//! Event watchers. They watch all stacks or a single stack, on a fixed or a random member. Some
//! read slowly, and some disconnect repeatedly.
//!
//! Watchers record the raw gRPC stream, so that the client library cannot hide ordering errors. One
//! additional watcher goes through the library, as users do.

use std::time::Duration;

use anneal_client::{
    Client, Error, From, StackName, WatchItem,
    v1::{self, events_client::EventsClient, watch_reply::Reply},
};
use tokio::time::{sleep, timeout};
use tonic::{Code, transport::Channel};

use super::pacer::Quota;
use crate::checker::{End, Event, EventPosition, Recording, Scope, Start, WatchMessage};
use anneal_test_harness::{ClusterConnector, SeededRng};

/// Idle timeout of a stream. Members send a message every two seconds, so a longer silence means
/// that the member is frozen or cut off.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6);

/// Connection timeout, after which the watcher retries, possibly on another member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay between two attempts to watch.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// The gRPC status code (`OUT_OF_RANGE`) for a watch whose history is no longer retained.
const HISTORY_GONE: i32 = 11;

/// A watcher disconnects or pauses after a random number of messages in this range.
const BREAKS_AFTER: (u64, u64) = (5, 120);

/// Range of a slow watcher's pause, in milliseconds. Long enough for unread messages to fill all
/// buffers.
const SLOW_MS: (u64, u64) = (2_000, 8_000);

/// A client that records a raw watch stream.
pub(super) struct Watcher {
    /// The watcher name used in recordings.
    pub(super) name: String,
    pub(super) scope: Scope,
    /// Addresses of the members to watch. A random member is chosen for each new connection.
    pub(super) members: Vec<String>,
    pub(super) entrance: ClusterConnector,
    pub(super) chance: SeededRng,
    /// Whether the watcher regularly disconnects and resumes from its cursor.
    pub(super) disconnects: bool,
    /// Whether the watcher regularly stops reading for a while.
    pub(super) is_slow: bool,
    /// A connection that is reused while waiting for the watched stack to exist, to avoid repeated
    /// TLS handshakes.
    pub(super) idle_connection: Option<Channel>,
}

pub(super) fn event(event: &v1::Event) -> Event {
    Event {
        index: event.index,
        sequence: event.sequence,
        time_ms: event.time_ms,
        stack_id: event.stack_id,
        stack: event.stack.clone(),
        resource: event.resource.clone(),
        kind: event.kind.clone(),
        code: event.code.clone(),
        text: event.text.clone(),
    }
}

/// Returns the position at which to resume after the received messages.
fn cursor(start: Start, received: &[WatchMessage]) -> Start {
    let last = received.last().map(|received| match received {
        WatchMessage::Event(event) => (event.index, event.sequence),
        WatchMessage::Progress(index) => (*index, u32::MAX),
    });
    last.map_or(start, Start::After)
}

impl Watcher {
    /// Watches until the pacer stops, and returns one recording per stream.
    pub(super) async fn run(mut self, quota: Quota) -> Vec<Recording> {
        let mut recordings = Vec::new();
        let mut start = match self.scope {
            Scope::All => Start::Now,
            Scope::Named(_) => Start::Oldest,
        };
        loop {
            let mut received = Vec::new();
            let listened = quota
                .unless_stopped(self.listen(start, &mut received))
                .await;
            let ended = listened.unwrap_or_else(|| (!received.is_empty()).then_some(End::Broken));
            let next = match ended {
                // The watcher fell so far behind that its next events were discarded. A watcher
                // that keeps disconnecting would never catch up from the oldest stored event, so
                // skip ahead to new events.
                Some(End::HistoryGone) if self.disconnects => Start::Now,
                Some(End::HistoryGone | End::Gone) => Start::Oldest,
                Some(End::Broken) | None => cursor(start, &received),
            };
            if let Some(ended) = ended {
                recordings.push(Recording {
                    watcher: self.name.clone(),
                    scope: self.scope.clone(),
                    start,
                    messages: received,
                    end: ended,
                });
            }
            start = next;
            if quota.unless_stopped(sleep(RETRY_INTERVAL)).await.is_none() {
                return recordings;
            }
        }
    }

    /// Opens a watch stream on one member and appends its messages to `received`. Returns how the
    /// stream ended, or `None` if it could not be opened.
    async fn listen(&mut self, start: Start, received: &mut Vec<WatchMessage>) -> Option<End> {
        let connection = match self.idle_connection.take() {
            Some(connection) => connection,
            None => {
                let entrance = self.entrance.at(self.chance.choose(&self.members)?);
                let connected = timeout(CONNECT_TIMEOUT, entrance.connect()).await;
                connected.ok()?.ok()?
            }
        };
        let mut client = EventsClient::new(connection.clone());
        let stack = match &self.scope {
            Scope::All => String::new(),
            Scope::Named(name) => name.clone(),
        };
        let (after_index, after_sequence) = match start {
            Start::After(position) => position,
            Start::Now | Start::Oldest => (0, 0),
        };
        let request = v1::WatchRequest {
            namespace: "default".to_owned(),
            stack,
            after_index,
            after_sequence,
            with_stack: false,
            from_now: start == Start::Now,
        };
        let mut stream = match timeout(IDLE_TIMEOUT, client.watch(request)).await.ok()? {
            Ok(stream) => stream.into_inner(),
            Err(status) if status.code() as i32 == HISTORY_GONE => return Some(End::HistoryGone),
            Err(status) => {
                self.idle_connection = (status.code() == Code::NotFound).then_some(connection);
                return None;
            }
        };
        let mut until = self.chance.between(BREAKS_AFTER.0, BREAKS_AFTER.1);
        loop {
            match timeout(IDLE_TIMEOUT, stream.message()).await {
                Ok(Ok(Some(reply))) => received.extend(to_message(&reply)),
                Ok(Ok(None)) => return Some(End::Gone),
                Ok(Err(status)) if status.code() as i32 == HISTORY_GONE => {
                    return Some(End::HistoryGone);
                }
                Ok(Err(_)) | Err(_) => return Some(End::Broken),
            }
            until -= 1;
            if until == 0 {
                until = self.chance.between(BREAKS_AFTER.0, BREAKS_AFTER.1);
                if self.disconnects {
                    return Some(End::Broken);
                }
                if self.is_slow {
                    let pause = self.chance.between(SLOW_MS.0, SLOW_MS.1);
                    sleep(Duration::from_millis(pause)).await;
                }
            }
        }
    }
}

fn to_message(reply: &v1::WatchReply) -> Option<WatchMessage> {
    match reply.reply.as_ref()? {
        Reply::Event(item) => Some(WatchMessage::Event(event(item))),
        Reply::Progress(index) => Some(WatchMessage::Progress(*index)),
        Reply::Stack(_) => None,
    }
}

/// Records all events through the client library, which fails over between members.
pub(super) async fn follow(client: Client, quota: Quota) -> Vec<Recording> {
    let mut recordings = Vec::new();
    let mut from = From::Now;
    while quota.unless_stopped(async {}).await.is_some() {
        let mut watch = client.watch_namespace("default", from);
        let start = match from {
            From::Now => Start::Now,
            From::Oldest => Start::Oldest,
            From::After(cursor) => Start::After((cursor.index, cursor.sequence)),
        };
        let mut received = Vec::new();
        let mut ended = End::Broken;
        while let Some(next) = quota
            .unless_stopped(timeout(IDLE_TIMEOUT, watch.next()))
            .await
        {
            match next {
                Ok(Ok(Some(WatchItem::Event(item)))) => {
                    received.push(WatchMessage::Event(event(&item)))
                }
                Ok(Ok(Some(WatchItem::Progress(index)))) => {
                    received.push(WatchMessage::Progress(index))
                }
                Ok(Ok(Some(WatchItem::Stack { .. }))) | Err(_) => {}
                Ok(Err(Error::HistoryGone(_))) => {
                    ended = End::HistoryGone;
                    break;
                }
                // After any other error, wait and read from the same watch again. The client
                // library reconnects automatically.
                Ok(Err(_)) => sleep(RETRY_INTERVAL).await,
                Ok(Ok(None)) => break,
            }
        }
        from = match watch.cursor() {
            Some(cursor) if ended != End::HistoryGone => From::After(cursor),
            _ => From::Oldest,
        };
        recordings.push(Recording {
            watcher: "library".to_owned(),
            scope: Scope::All,
            start,
            messages: received,
            end: ended,
        });
    }
    recordings
}

/// Fetches all retained events of a stack and wraps them in a `Recording`.
///
/// # Errors
///
/// Returns the client's error unchanged.
pub(super) async fn listing(
    client: &Client,
    name: &str,
    stack: &StackName,
    read: anneal_client::Read,
) -> Result<Recording, Error> {
    let events = client.list_events(stack, None, read).all().await?;
    Ok(listed(name, &stack.name, &events))
}

/// Wraps a stack's listed events in a `Recording`, as if a watcher called `name` had received them.
/// The checkers can then compare the list with real watch streams.
pub(super) fn listed(name: &str, stack: &str, events: &[v1::Event]) -> Recording {
    let received: Vec<WatchMessage> = events
        .iter()
        .map(|item| WatchMessage::Event(event(item)))
        .collect();
    let first: Option<EventPosition> = events.first().map(|item| (item.index, item.sequence));
    Recording {
        watcher: name.to_owned(),
        scope: Scope::Named(stack.to_owned()),
        // The checkers look for missing events only after `start`. Set `start` just before the
        // first event, so that the whole list is checked. No earlier range needs checking, because
        // a stack has no events from before its creation.
        start: match first {
            Some((index, 0)) => Start::After((index - 1, u32::MAX)),
            _ => Start::Oldest,
        },
        messages: received,
        end: End::Broken,
    }
}
