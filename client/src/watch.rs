//! An event stream that survives member failures by resuming from its cursor on another endpoint.

use std::time::Duration;

use anneal_proto::v1::events_client::EventsClient;
use anneal_proto::v1::{self, watch_reply::Reply};
use tokio::time::{sleep, timeout};
use tonic::Streaming;

use crate::{
    call::backoff,
    client::{Client, MAX_RESPONSE_BYTES},
    endpoint::Connection,
    error::{AttemptError, Error, classify_status},
    name::StackName,
};

/// How long a stream may be silent before the member is considered frozen or partitioned. This is
/// three times the longest interval between a member's progress messages (two seconds).
const IDLE_TIMEOUT: Duration = Duration::from_secs(6);

/// A position in the event history. All events up to and including this position have been
/// delivered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// Index of the Raft log entry that produced the event.
    pub index: u64,
    /// The event's sequence number within the log entry.
    pub sequence: u32,
}

impl Cursor {
    /// Returns a cursor positioned after all events of the Raft log entry at `index`. A single
    /// entry can produce several events.
    pub fn through(index: u64) -> Self {
        Self {
            index,
            sequence: u32::MAX,
        }
    }
}

/// The starting position of a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum From {
    /// Deliver only events that occur after the watch starts.
    Now,
    /// Start at the oldest retained event.
    Oldest,
    /// Start with the first event after the cursor.
    After(Cursor),
}

/// An item yielded by a [`Watch`].
#[derive(Debug, Clone, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "boxing would break the public API, and callers hold only one value at a time"
)]
pub enum WatchItem {
    /// An event of the watched stack or namespace.
    Event(v1::Event),
    /// A snapshot of the stack.
    Stack {
        /// The stack's state.
        stack: Box<v1::Stack>,
        /// The log index at which the snapshot was taken.
        index: u64,
    },
    /// All events up to this log index have been delivered.
    Progress(u64),
}

/// A resumable stream of events. Created by [`Client::watch`].
#[derive(Debug)]
pub struct Watch {
    client: Client,
    stack: StackName,
    from: From,
    snapshots: bool,
    stream: Option<Streaming<v1::WatchReply>>,
    /// Raft log index of the last stack snapshot (`WatchItem::Stack`) that this watch yielded.
    snapshot_index: u64,
    /// Number of consecutive reconnects without receiving a message.
    failures: u32,
    finished: bool,
}

impl Watch {
    pub(crate) fn new(client: Client, stack: StackName, from: From, snapshots: bool) -> Self {
        Self {
            client,
            stack,
            from,
            snapshots,
            stream: None,
            snapshot_index: 0,
            failures: 0,
            finished: false,
        }
    }

    /// Continues with the stack's current state, and skips the events before that state.
    pub(crate) fn restart(&mut self) {
        let (client, stack) = (self.client.clone(), self.stack.clone());
        *self = Self::new(client, stack, From::Now, self.snapshots);
    }

    /// Opens the stream immediately instead of on the first call to [`Self::next`]. Events are
    /// buffered from then on.
    ///
    /// Call this before deleting a stack to receive all of its events, because the history is
    /// deleted with the stack.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, or no member responds within the call
    /// deadline.
    pub async fn begin(&mut self) -> Result<(), Error> {
        if self.stream.is_none() && !self.finished {
            self.stream = Some(self.open().await?);
        }
        Ok(())
    }

    /// Returns the position from which a later watch can resume. Returns `None` if the watch
    /// started at [`From::Now`] and has not yet received a position.
    pub fn cursor(&self) -> Option<Cursor> {
        match self.from {
            From::Now => None,
            From::Oldest => Some(Cursor::default()),
            From::After(cursor) => Some(cursor),
        }
    }

    /// Returns the next item, or `None` once the stack is deleted and all its events have been
    /// delivered. This method is cancel-safe.
    ///
    /// # Errors
    /// * [`Error::NotFound`] if the stack does not exist.
    /// * [`Error::HistoryGone`] if the events at the cursor are no longer retained.
    /// * [`Error::Unavailable`] if no member responds within the call deadline. Calling this method
    ///   again resumes from the same cursor.
    pub async fn next(&mut self) -> Result<Option<WatchItem>, Error> {
        while !self.finished {
            if self.stream.is_none() {
                self.stream = Some(self.open().await?);
            }
            let Some(stream) = self.stream.as_mut() else {
                continue;
            };
            let stream_error = match timeout(IDLE_TIMEOUT, stream.message()).await {
                Ok(Ok(Some(reply))) => {
                    self.failures = 0;
                    match self.handle_message(reply) {
                        Some(item) => return Ok(Some(item)),
                        None => continue,
                    }
                }
                Ok(Ok(None)) => {
                    self.finished = true;
                    continue;
                }
                Ok(Err(status)) => Some(status),
                Err(_) => None,
            };
            self.stream = None;
            self.client.caller.clear_preferred_endpoint();
            if let Some(status) = stream_error
                && let AttemptError::Final(error) = classify_status(&status)
            {
                self.finished = matches!(error, Error::HistoryGone(_));
                return Err(error);
            }
            sleep(backoff(self.failures)).await;
            self.failures = self.failures.saturating_add(1);
        }
        Ok(None)
    }

    async fn open(&self) -> Result<Streaming<v1::WatchReply>, Error> {
        let cursor = self.cursor().unwrap_or_default();
        let request = v1::WatchRequest {
            namespace: self.stack.namespace.clone(),
            stack: self.stack.name.clone(),
            after_index: cursor.index,
            after_sequence: cursor.sequence,
            with_stack: self.snapshots,
            from_now: self.from == From::Now,
        };
        self.client
            .read_unbounded(|channel| {
                let request = request.clone();
                async move { Ok(events_stub(channel).watch(request).await?.into_inner()) }
            })
            .await
    }

    /// Converts a message from the stream into a `WatchItem`, and advances the cursor. Returns
    /// `None` if the caller has already seen the item, which can happen after a failover.
    fn handle_message(&mut self, message: v1::WatchReply) -> Option<WatchItem> {
        match message.reply? {
            Reply::Event(event) => {
                let position = Cursor {
                    index: event.index,
                    sequence: event.sequence,
                };
                if self.is_delivered(position) {
                    return None;
                }
                self.from = From::After(position);
                Some(WatchItem::Event(event))
            }
            Reply::Stack(stack) => {
                let index = message.progress_index;
                if index < self.snapshot_index {
                    return None;
                }
                self.snapshot_index = index;
                let stack = Box::new(stack);
                Some(WatchItem::Stack { stack, index })
            }
            Reply::Progress(index) => {
                let position = Cursor::through(index);
                // Never move the cursor backwards. After a failover, the new member may lag behind
                // and report a position that was already delivered.
                if self.is_delivered(position) {
                    return None;
                }
                self.from = From::After(position);
                Some(WatchItem::Progress(index))
            }
        }
    }

    fn is_delivered(&self, position: Cursor) -> bool {
        matches!(self.from, From::After(cursor) if position <= cursor)
    }
}

pub(crate) fn events_stub(channel: Connection) -> EventsClient<Connection> {
    EventsClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}
