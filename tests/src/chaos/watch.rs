//! Watchers: of all stacks or of one, of one member or of any, some slow, some broken off again and again. They write down
//! what the stream itself says, before any client could put it in order; one uses the client library, as people do.

use anneal_statemachine::{
    event::EventKind,
    message::{Message, stored},
};
use std::time::Duration;

use anneal_client::{
    Client, Error, From, StackName, WatchItem,
    v1::{self, events_client::EventsClient, watch_reply::Reply},
};
use tokio::time::{sleep, timeout};
use tonic::{Code, transport::Channel};

use super::pacer::Quota;
use crate::{
    Chance, Entrance,
    judge::{End, Event, Heard, Place, Recording, Scope, Start},
};

/// A member says something every two seconds; one that is silent for this long is frozen or cut off.
const SILENCE: Duration = Duration::from_secs(6);

/// A member that can't be reached within this is tried again, or another one.
const CONNECTED_WITHIN: Duration = Duration::from_secs(2);

/// Between two tries.
const TRY_EVERY: Duration = Duration::from_millis(300);

/// How a watch can't be served any more: the code of gRPC that says so (`OUT_OF_RANGE`).
const HISTORY_GONE: i32 = 11;

/// The number of heard things after which one that breaks off does so, from and up to.
const BREAKS_AFTER: (u64, u64) = (5, 120);

/// How long a slow one pauses, so that what it does not read fills every buffer on the way. Milliseconds.
const SLOW_MS: (u64, u64) = (2_000, 8_000);

/// How a watcher goes about it.
pub(super) struct Watcher {
    /// As in the records.
    pub(super) called: String,
    pub(super) scope: Scope,
    /// HOST:PORT of the members that it may ask; another one after each break.
    pub(super) members: Vec<String>,
    pub(super) entrance: Entrance,
    pub(super) chance: Chance,
    /// Whether it breaks off and begins again after its cursor.
    pub(super) breaks: bool,
    /// Whether it stops listening for a while now and then.
    pub(super) is_slow: bool,
    /// The connection to reuse while the watched stack does not exist, which saves TLS handshakes.
    pub(super) idle_connection: Option<Channel>,
}

/// Returns an event's code and text. Members before 0.2.0 send the stored text instead, which is
/// decoded here so that an event compares equal whichever release reported it.
fn coded(event: &v1::Event) -> (String, String) {
    let kind = EventKind::ALL.iter().find(|kind| kind.word() == event.kind);
    let message = match kind {
        Some(kind) if event.code.is_empty() => stored::decode(*kind, &event.text),
        None if event.kind == "found" => Message::ExternalObjectFound,
        _ => return (event.code.clone(), event.text.clone()),
    };
    (message.code().to_owned(), message.to_string())
}

pub(super) fn event(event: &v1::Event) -> Event {
    let (code, text) = coded(event);
    Event {
        index: event.index,
        sequence: event.sequence,
        time_ms: event.time_ms,
        stack_id: event.stack_id,
        stack: event.stack.clone(),
        resource: event.resource.clone(),
        kind: event.kind.clone(),
        code,
        text,
    }
}

/// The place after what was heard.
fn cursor(start: Start, heard: &[Heard]) -> Start {
    let last = heard.last().map(|heard| match heard {
        Heard::Event(event) => (event.index, event.sequence),
        Heard::Progress(index) => (*index, u32::MAX),
    });
    last.map_or(start, Start::After)
}

impl Watcher {
    /// Watches until it is told to end.
    pub(super) async fn run(mut self, quota: Quota) -> Vec<Recording> {
        let mut recordings = Vec::new();
        let mut start = match self.scope {
            Scope::All => Start::Now,
            Scope::Named(_) => Start::Oldest,
        };
        loop {
            let mut heard = Vec::new();
            let listened = quota.unless_stopped(self.listen(start, &mut heard)).await;
            let ended = listened.unwrap_or_else(|| (!heard.is_empty()).then_some(End::Broken));
            let next = match ended {
                // What is kept is more than one that breaks off ever gets through.
                Some(End::HistoryGone) if self.breaks => Start::Now,
                Some(End::HistoryGone | End::Gone) => Start::Oldest,
                Some(End::Broken) | None => cursor(start, &heard),
            };
            if let Some(ended) = ended {
                recordings.push(Recording {
                    watcher: self.called.clone(),
                    scope: self.scope.clone(),
                    start,
                    heard,
                    end: ended,
                });
            }
            start = next;
            if quota.unless_stopped(sleep(TRY_EVERY)).await.is_none() {
                return recordings;
            }
        }
    }

    /// One stream of one member. `None`: it never began.
    async fn listen(&mut self, start: Start, heard: &mut Vec<Heard>) -> Option<End> {
        let connection = match self.idle_connection.take() {
            Some(connection) => connection,
            None => {
                let entrance = self.entrance.at(self.chance.one(&self.members)?);
                let connected = timeout(CONNECTED_WITHIN, entrance.connect()).await;
                connected.ok()?.ok()?
            }
        };
        let mut client = EventsClient::new(connection.clone());
        let stack = match &self.scope {
            Scope::All => String::new(),
            Scope::Named(name) => name.clone(),
        };
        let (after_index, after_sequence) = match start {
            Start::After(place) => place,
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
        let mut stream = match timeout(SILENCE, client.watch(request)).await.ok()? {
            Ok(stream) => stream.into_inner(),
            Err(status) if status.code() as i32 == HISTORY_GONE => return Some(End::HistoryGone),
            Err(status) => {
                self.idle_connection = (status.code() == Code::NotFound).then_some(connection);
                return None;
            }
        };
        let mut until = self.chance.between(BREAKS_AFTER.0, BREAKS_AFTER.1);
        loop {
            match timeout(SILENCE, stream.message()).await {
                Ok(Ok(Some(reply))) => heard.extend(taken(&reply)),
                Ok(Ok(None)) => return Some(End::Gone),
                Ok(Err(status)) if status.code() as i32 == HISTORY_GONE => {
                    return Some(End::HistoryGone);
                }
                Ok(Err(_)) | Err(_) => return Some(End::Broken),
            }
            until -= 1;
            if until == 0 {
                until = self.chance.between(BREAKS_AFTER.0, BREAKS_AFTER.1);
                if self.breaks {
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

fn taken(reply: &v1::WatchReply) -> Option<Heard> {
    match reply.reply.as_ref()? {
        Reply::Event(one) => Some(Heard::Event(event(one))),
        Reply::Progress(index) => Some(Heard::Progress(*index)),
        Reply::Stack(_) => None,
    }
}

/// What a client hears that follows all stacks over whatever member answers.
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
        let mut heard = Vec::new();
        let mut ended = End::Broken;
        while let Some(next) = quota.unless_stopped(timeout(SILENCE, watch.next())).await {
            match next {
                Ok(Ok(Some(WatchItem::Event(one)))) => heard.push(Heard::Event(event(&one))),
                Ok(Ok(Some(WatchItem::Progress(index)))) => heard.push(Heard::Progress(index)),
                Ok(Ok(Some(WatchItem::Stack { .. }))) | Err(_) => {}
                Ok(Err(Error::HistoryGone(_))) => {
                    ended = End::HistoryGone;
                    break;
                }
                // It goes on looking when it is asked again.
                Ok(Err(_)) => sleep(TRY_EVERY).await,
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
            heard,
            end: ended,
        });
    }
    recordings
}

/// What is kept of a stack's events, as a recording from the oldest up to the index that all of it was read after.
///
/// # Errors
/// As the client says.
pub(super) async fn listing(
    client: &Client,
    called: &str,
    stack: &StackName,
    read: anneal_client::Read,
) -> Result<Recording, Error> {
    let events = client.list_events(stack, None, read).all().await?;
    Ok(listed(called, &stack.name, &events))
}

/// Converts a listing of one stack's events to a recording.
pub(super) fn listed(called: &str, stack: &str, events: &[v1::Event]) -> Recording {
    let heard: Vec<Heard> = events.iter().map(|one| Heard::Event(event(one))).collect();
    let first: Option<Place> = events.first().map(|one| (one.index, one.sequence));
    Recording {
        watcher: called.to_owned(),
        scope: Scope::Named(stack.to_owned()),
        // Everything of it: nothing of a stack is from before its id.
        start: match first {
            Some((index, 0)) => Start::After((index - 1, u32::MAX)),
            _ => Start::Oldest,
        },
        heard,
        end: End::Broken,
    }
}
