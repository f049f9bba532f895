//! Streams the events of a stack or namespace.
//!
//! A watch first replays stored events and then follows newly applied entries. Events are delivered
//! in order, without gaps or duplicates. A client that falls behind is served from storage again.
//! A snapshot of the stack never precedes the events that led to it.

use std::{sync::Arc, time::Duration};

use anneal_changes::submission::namespace;
use anneal_proto::v1::{self, watch_reply::Reply};
use anneal_statemachine::{
    StateMachine,
    event::{Event, EventKind},
    id::{StackId, Text},
};
use anneal_store::replica::{AppliedChanges, Rows};
use prost::Message as _;
use tokio::{
    sync::{broadcast, mpsc},
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::{
    Api,
    event_message::{StackNames, event_to_proto},
    reads::{begin_read, outage_status},
    stack::{complete, deleted_stack_stub, snapshot_stack},
    target::stack_not_found,
};
use crate::{
    access::disclosure::Disclosure,
    status::{status, storage_error_status, to_status},
};

/// Interval between progress messages, which let a client distinguish an idle stack from a hung
/// member.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Number of heartbeats between checks that this member is not partitioned from the cluster.
const HEARTBEATS_PER_QUORUM_CHECK: u32 = 4;
/// Timeout for checking that this member can still reach a quorum of the cluster.
const QUORUM_CHECK_TIMEOUT: Duration = Duration::from_millis(1500);
/// Minimum interval between stack snapshots. Ten updates per second are enough for display.
const MIN_SNAPSHOT_INTERVAL: Duration = Duration::from_millis(100);
/// Number of replies buffered for the client.
const REPLY_BUFFER: usize = 256;
/// A reply larger than this is queued only when the buffer is empty, so that a stalled client holds
/// at most one large reply in memory.
const LARGE_REPLY_BYTES: usize = 64 * 1024;
/// Number of stored events read per batch.
const EVENT_BATCH_SIZE: usize = 500;

/// An event's position is `(log index, ordinal within the entry)`. This ordinal marks the position
/// after the entry's last event.
const END_OF_ENTRY: u32 = u32::MAX;

type EventPosition = (u64, u32);

enum WatchScope {
    Stack(StackId),
    Namespace(String),
}

impl WatchScope {
    fn ids(&self, state: &StateMachine) -> Vec<StackId> {
        match self {
            Self::Stack(id) => vec![*id],
            Self::Namespace(namespace) => {
                let named = state.stacks_after(namespace, "");
                named.chain(state.nameless_stacks(namespace)).collect()
            }
        }
    }

    /// Returns whether the watched stack was deleted.
    ///
    /// If an action finishes after the deletion, its result can briefly recreate the stack's row
    /// with `owns_name` set to `false`. Such a stack still counts as deleted.
    fn is_deleted(&self, state: &StateMachine) -> bool {
        match self {
            Self::Stack(id) => state.stack(*id).is_none_or(|stack| !stack.row.owns_name),
            Self::Namespace(_) => false,
        }
    }

    fn names(&self, state: &StateMachine) -> StackNames {
        StackNames::read_current(state, self.ids(state))
    }
}

/// A batch of stored events after the cursor, read from a consistent snapshot.
struct EventBatch {
    events: Vec<Event>,
    /// The names of the watched stacks, read from the same snapshot as the events.
    names: StackNames,
    /// The last applied log index at the time of the read, or `None` if more stored events follow
    /// this batch.
    complete_through: Option<u64>,
}

/// The state of a stack at a log index.
struct IndexedSnapshot {
    stack: v1::Stack,
    index: u64,
}

/// The reason why a watch ended.
enum WatchEnd {
    /// The stack was deleted, and the client has been notified.
    StackDeleted,
    /// The client disconnected or the member is stopping.
    Disconnected,
    /// An error that must be sent to the client.
    Failed(Box<Status>),
}

impl From<Status> for WatchEnd {
    fn from(status: Status) -> Self {
        Self::Failed(Box::new(status))
    }
}

/// Starts a watch.
///
/// # Errors
///
/// Fails if the stack does not exist, or if the history at the requested position has been pruned.
pub(crate) async fn start(
    api: &Api,
    request: v1::WatchRequest,
    disclosure: Disclosure,
) -> Result<ReceiverStream<Result<v1::WatchReply, Status>>, Status> {
    begin_read(&api.replica, false).await?;
    let within = namespace(&request.namespace).map_err(to_status)?;
    let scope = match request.stack.as_str() {
        "" => WatchScope::Namespace(within.to_owned()),
        name => {
            let id = api.replica.read(|state| state.stack_named(within, name));
            WatchScope::Stack(id.ok_or_else(|| stack_not_found(name))?)
        }
    };
    // Subscribe before reading the state, so that no change is missed.
    let changes = api.replica.changes();
    let (names, now) = api.replica.read_at(|state, now| (scope.names(state), now));
    let cursor = if request.from_now {
        (now, END_OF_ENTRY)
    } else {
        (request.after_index, request.after_sequence)
    };
    let (replies, stream) = mpsc::channel(REPLY_BUFFER);
    let mut task = WatchTask {
        api: api.clone(),
        disclosure,
        scope,
        cursor,
        names,
        has_deleted_stacks: false,
        pruned: PrunedHistory::default(),
        replies,
        snapshots: request.with_stack,
        snapshot: None,
        unsent_snapshot: None,
        snapshot_at: Instant::now() - MIN_SNAPSHOT_INTERVAL,
        is_stale: true,
        is_urgent: false,
    };
    // Validate the start position now, so that the call itself fails if the history was pruned.
    let is_behind = !request.from_now;
    if is_behind {
        let begins = |state: &StateMachine| history_start(state, &task.scope.ids(state));
        let pruned = api
            .replica
            .read_then(begins, |begins, rows| task.pruned(begins, rows))?;
        match task.cursor.0 {
            // A watch from index 0 asks for the oldest event that is still stored. Earlier pruning
            // is therefore not an error.
            0 => task.pruned = pruned,
            _ => task.check_history(pruned)?,
        }
    }
    tokio::spawn(task.run(changes, is_behind));
    Ok(ReceiverStream::new(stream))
}

/// Records how much of the watched stacks' event history has been pruned.
#[derive(Clone, Copy, Default)]
struct PrunedHistory {
    /// The event history of every watched stack is complete from this log index onwards. 0 if
    /// nothing was pruned.
    starts_at: u64,
    /// The highest log index at which a stack was removed together with its history.
    removed_at: u64,
}

struct WatchTask {
    api: Api,
    disclosure: Disclosure,
    scope: WatchScope,
    /// Position of the last event that was sent.
    cursor: EventPosition,
    /// The names of the watched stacks. Covers every stack that existed at the watch's current log
    /// position or was created later.
    names: StackNames,
    /// Whether `names` contains deleted stacks.
    has_deleted_stacks: bool,
    /// The history that was already pruned when the watch started. Set only for a watch that starts
    /// at the oldest event.
    pruned: PrunedHistory,
    replies: mpsc::Sender<Result<v1::WatchReply, Status>>,
    snapshots: bool,
    snapshot: Option<v1::Stack>,
    /// A snapshot that waits for the events up to its index. A client stops reading at a snapshot
    /// that shows the end of its change, and would miss those events.
    unsent_snapshot: Option<IndexedSnapshot>,
    snapshot_at: Instant,
    /// Whether entries were applied since the last stack snapshot.
    is_stale: bool,
    /// Whether the stack has converged, become stuck or halted. If so, the next snapshot is sent
    /// immediately.
    is_urgent: bool,
}

impl WatchTask {
    async fn run(mut self, mut changes: broadcast::Receiver<Arc<AppliedChanges>>, is_behind: bool) {
        let (stop, replies) = (self.api.stop.clone(), self.replies.clone());
        let outcome = tokio::select! {
            outcome = self.follow(&mut changes, is_behind) => outcome,
            () = stop.cancelled() => Err(stopping().into()),
            // Otherwise, each log entry would evaluate the outputs until the next heartbeat fails.
            () = replies.closed() => return,
        };
        if let Err(WatchEnd::Failed(status)) = outcome {
            let _ = self.replies.send(Err(*status)).await;
        }
    }

    async fn follow(
        &mut self,
        changes: &mut broadcast::Receiver<Arc<AppliedChanges>>,
        is_behind: bool,
    ) -> Result<(), WatchEnd> {
        if is_behind {
            self.catch_up().await?;
        }
        self.send_progress().await?;
        let mut heartbeats = tokio::time::interval(HEARTBEAT_INTERVAL);
        let mut count = 0;
        loop {
            if self.unsent_snapshot.is_none() {
                self.unsent_snapshot = self.read_snapshot_if_changed()?;
            }
            // Every applied entry is broadcast, so the cursor soon reaches the snapshot's index.
            let cursor = self.cursor;
            let is_reached = |it: &mut IndexedSnapshot| (it.index, END_OF_ENTRY) <= cursor;
            if let Some(snapshot) = self.unsent_snapshot.take_if(is_reached) {
                self.send(Reply::Stack(snapshot.stack), snapshot.index)
                    .await?;
            }
            let wants_snapshot = self.snapshots && self.is_stale && self.unsent_snapshot.is_none();
            let next_snapshot = if wants_snapshot {
                self.snapshot_at + MIN_SNAPSHOT_INTERVAL
            } else {
                Instant::now() + HEARTBEAT_INTERVAL
            };
            tokio::select! {
                biased;
                received = changes.recv() => match received {
                    Ok(changes) if !changes.all => self.send_changes(&changes).await?,
                    Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => self.catch_up().await?,
                    Err(broadcast::error::RecvError::Closed) => return Err(stopping().into()),
                },
                () = tokio::time::sleep_until(next_snapshot) => {}
                _ = heartbeats.tick() => {
                    count += 1;
                    if count % HEARTBEATS_PER_QUORUM_CHECK == 0 {
                        self.check_quorum().await?;
                    }
                    self.forget_names();
                    self.send_progress().await?;
                }
            }
        }
    }

    /// Sends the events of newly applied entries.
    async fn send_changes(&mut self, changes: &AppliedChanges) -> Result<(), WatchEnd> {
        self.is_stale = true;
        for (id, names) in &changes.names {
            if self.contains(*id, names) {
                self.names.record(*id, names);
            }
        }
        for event in &changes.events {
            if (event.index, event.ordinal) > self.cursor {
                self.send_event(event).await?;
            }
        }
        self.cursor = self.cursor.max((changes.index, END_OF_ENTRY));
        let is_deletion = |event: &Event| event.kind == EventKind::Deleted;
        if changes.events.iter().any(is_deletion) {
            // Deleting a stack removes its events. Send the client the new cursor now, so that a
            // reconnect does not try to resume among the removed events.
            self.send_progress().await?;
        }
        Ok(())
    }

    /// Drops the cached names of deleted stacks once all applied events have been sent.
    ///
    /// Dropping a name at the deletion event would be too early. An action that finishes after the
    /// deletion can produce more events, and only this cache still has the name to label them with.
    fn forget_names(&mut self) {
        if !self.has_deleted_stacks {
            return;
        }
        let (now, index) = self
            .api
            .replica
            .read_at(|state, index| (self.scope.names(state), index));
        if (index, END_OF_ENTRY) <= self.cursor {
            self.names = now;
            self.has_deleted_stacks = false;
        }
    }

    fn contains(&self, id: StackId, (namespace, _): &(Text, Text)) -> bool {
        match &self.scope {
            WatchScope::Stack(own) => *own == id,
            WatchScope::Namespace(own) => **own == **namespace,
        }
    }

    /// Sends all stored events after the cursor.
    async fn catch_up(&mut self) -> Result<(), WatchEnd> {
        self.is_stale = true;
        loop {
            let page = self.read_batch()?;
            // Merge instead of replacing, because `page.names` lacks the stacks that were deleted
            // during the watch.
            self.names.merge(page.names);
            for event in page.events {
                self.send_event(&event).await?;
                self.cursor = (event.index, event.ordinal);
            }
            if let Some(index) = page.complete_through {
                self.cursor = self.cursor.max((index, END_OF_ENTRY));
                break;
            }
        }
        Ok(())
    }

    /// Returns the next batch of events when the watched stack no longer exists. Returns `None` if
    /// some of the unsent events have been pruned.
    fn deleted_stack_events(&self, rows: &Rows<'_>) -> Result<Option<Vec<Event>>, Status> {
        let WatchScope::Stack(id) = self.scope else {
            return Ok(None);
        };
        // The history is complete if an event at or before the cursor is retained, or if the
        // history starts with the stack's creation.
        let before = (self.cursor.0, u32::MAX);
        let earlier = rows
            .events_before(id, before, 1)
            .map_err(storage_error_status)?;
        let events = rows.events(Some(id), self.cursor, EVENT_BATCH_SIZE);
        let events = events.map_err(storage_error_status)?;
        let first = earlier.first().or(events.first());
        let is_complete = first.is_some_and(|it| it.index == id.0 || it.index <= self.cursor.0);
        Ok(Some(events).filter(|events| is_complete && !events.is_empty()))
    }

    /// Reads the next batch of stored events, in log order.
    ///
    /// Each watched stack is read separately, up to a size limit. To avoid gaps, the batch ends at
    /// the earliest position where a stack hit that limit.
    ///
    /// # Errors
    ///
    /// Returns an error if the history at the cursor has been pruned.
    fn read_batch(&self) -> Result<EventBatch, Status> {
        let found = |state: &StateMachine, index| {
            let ids = self.scope.ids(state);
            let begins = history_start(state, &ids);
            (
                self.scope.is_deleted(state),
                begins,
                ids,
                self.scope.names(state),
                index,
            )
        };
        let replica = &self.api.replica;
        replica.read_then_at(found, |(is_gone, begins, ids, names, index), rows| {
            self.check_history(self.pruned(begins, rows)?)?;
            if is_gone {
                if let Some(events) = self.deleted_stack_events(rows)? {
                    let complete_through = None;
                    return Ok(EventBatch {
                        events,
                        names,
                        complete_through,
                    });
                }
                // Unsent events were erased together with the stack. End the watch with an error
                // instead of silently skipping them.
                let text =
                    "the stack and its history were deleted before the watch received all events";
                return Err(status(Code::OutOfRange, "history_gone", text));
            }
            let mut events = Vec::new();
            let mut horizon = None;
            for id in ids {
                let page = rows
                    .events(Some(id), self.cursor, EVENT_BATCH_SIZE)
                    .map_err(storage_error_status)?;
                if page.len() == EVENT_BATCH_SIZE
                    && let Some(last) = page.last()
                {
                    let reached = (last.index, last.ordinal);
                    horizon =
                        Some(horizon.map_or(reached, |before: EventPosition| before.min(reached)));
                }
                events.extend(page);
            }
            if let Some(horizon) = horizon {
                events.retain(|event| (event.index, event.ordinal) <= horizon);
            }
            events.sort_by_key(|event| (event.index, event.ordinal));
            let complete_through = horizon.is_none().then_some(index);
            Ok(EventBatch {
                events,
                names,
                complete_through,
            })
        })
    }

    fn pruned(&self, begins: u64, rows: &Rows<'_>) -> Result<PrunedHistory, Status> {
        let removed = match &self.scope {
            WatchScope::Stack(_) => 0,
            WatchScope::Namespace(namespace) => {
                rows.last_removal(namespace).map_err(storage_error_status)?
            }
        };
        Ok(PrunedHistory {
            starts_at: begins,
            removed_at: removed,
        })
    }

    /// Fails if events were removed before this watch could send them. Events are removed when a
    /// stack's history is pruned or the stack is deleted.
    ///
    /// A watch that started at the oldest event ignores removals from before its start.
    fn check_history(&self, pruned: PrunedHistory) -> Result<(), Status> {
        let PrunedHistory {
            starts_at: before,
            removed_at: removed,
        } = pruned;
        let after = self.cursor.0;
        let gone = |text: String| Err(status(Code::OutOfRange, "history_gone", &text));
        if after > 0 && after + 1 < before && before > self.pruned.starts_at {
            return gone(format!(
                "cannot watch from index {after}: the retained history starts at index {before}"
            ));
        }
        // `removed` is the index of the log entry that erased a stack's history. The watch may have
        // missed events unless the cursor is past the end of that entry, whose own events may have
        // been erased too.
        if (removed, END_OF_ENTRY) > self.cursor && removed > self.pruned.removed_at {
            return gone(format!(
                "the watch may have missed events: a stack and its history were removed at index \
                 {removed}, before the watch had caught up"
            ));
        }
        Ok(())
    }

    /// Reads a snapshot of the watched stack if snapshots were requested and the stack has changed
    /// since the last snapshot.
    fn read_snapshot_if_changed(&mut self) -> Result<Option<IndexedSnapshot>, Status> {
        let WatchScope::Stack(id) = self.scope else {
            return Ok(None);
        };
        let is_due = self.is_urgent || self.snapshot_at.elapsed() >= MIN_SNAPSHOT_INTERVAL;
        if !self.snapshots || !self.is_stale || !is_due {
            return Ok(None);
        }
        (self.is_stale, self.is_urgent) = (false, false);
        self.snapshot_at = Instant::now();
        let now_ms = self.api.replica.state_ms_now();
        let read = |state: &StateMachine, index| Some((snapshot_stack(state, id, now_ms)?, index));
        let Some((snapshot, index)) = self.api.replica.read_at(read) else {
            return Ok(None);
        };
        let ended = matches!(snapshot.stack.status.as_str(), "converged" | "failed");
        let stack = if ended {
            match complete(snapshot, &self.api.output_renderer(id, self.disclosure)) {
                // Skip this snapshot, because the stack changed while it was being read. That
                // change triggers the next snapshot.
                Err(error) if error.is_conflict() => return Ok(None),
                stack => v1::Stack {
                    out_of_date: self.api.changed_sources(id),
                    ..stack.map_err(to_status)?
                },
            }
        } else {
            // Evaluate outputs only when the stack has converged or failed, not for every
            // intermediate snapshot.
            snapshot.stack
        };
        if self.snapshot.as_ref() == Some(&stack) {
            return Ok(None);
        }
        self.snapshot = Some(stack.clone());
        Ok(Some(IndexedSnapshot { stack, index }))
    }

    async fn send_event(&mut self, event: &Event) -> Result<(), WatchEnd> {
        let Some(id) = event.stack else { return Ok(()) };
        // Skip the events of stacks that are not being watched. Every watched stack is in `names`.
        let Some(names) = self.names.get(id) else {
            return Ok(());
        };
        let message = {
            let reader = self.api.replica.rows();
            event_to_proto(event, names, &reader.newest()).map_err(storage_error_status)?
        };
        self.is_urgent |= matches!(
            event.kind,
            EventKind::Converged | EventKind::Stuck | EventKind::Halted
        );
        self.send(Reply::Event(message), event.index).await?;
        match &self.scope {
            WatchScope::Stack(own) if *own == id && event.kind == EventKind::Deleted => {
                self.send_stack_deleted(id).await
            }
            WatchScope::Namespace(_) if event.kind == EventKind::Deleted => {
                self.has_deleted_stacks = true;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn send_stack_deleted(&mut self, id: StackId) -> Result<(), WatchEnd> {
        if self.snapshots
            && let Some((namespace, name)) = self.names.get(id)
        {
            let index = *self.api.replica.applied().borrow();
            let stack = deleted_stack_stub(namespace, name, id.0);
            self.send(Reply::Stack(stack), index).await?;
        }
        Err(WatchEnd::StackDeleted)
    }

    async fn send_progress(&mut self) -> Result<(), WatchEnd> {
        self.send(Reply::Progress(self.cursor.0), self.cursor.0)
            .await
    }

    async fn send(&self, reply: Reply, index: u64) -> Result<(), WatchEnd> {
        let reply = v1::WatchReply {
            reply: Some(reply),
            progress_index: index,
        };
        if reply.encoded_len() > LARGE_REPLY_BYTES {
            let all = self.replies.reserve_many(REPLY_BUFFER).await;
            all.map(drop).map_err(|_| WatchEnd::Disconnected)?;
        }
        self.replies
            .send(Ok(reply))
            .await
            .map_err(|_| WatchEnd::Disconnected)
    }

    /// Checks that this member can reach a quorum. Otherwise a partitioned member would keep
    /// reporting that the stack is idle.
    async fn check_quorum(&self) -> Result<(), WatchEnd> {
        match timeout(QUORUM_CHECK_TIMEOUT, self.api.replica.linearize()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(outage_status(&self.api.replica, &error.to_string())
                .await
                .into()),
            Err(_) => {
                let reason = "this member has lost contact with the rest of the cluster";
                Err(outage_status(&self.api.replica, reason).await.into())
            }
        }
    }
}

/// Returns the log index from which the events of all these stacks are still stored, or 0 if no
/// events were pruned.
fn history_start(state: &StateMachine, ids: &[StackId]) -> u64 {
    let begins = |id: &StackId| {
        let row = state.stack(*id)?.row;
        // Ignore a deleted stack (`owns_name` is `false`), because deletions are detected
        // separately. Its row can briefly reappear if an action finishes after the deletion.
        Some(row.events_from).filter(|from| row.owns_name && *from > id.0)
    };
    ids.iter().filter_map(begins).max().unwrap_or_default()
}

fn stopping() -> Status {
    crate::status::unavailable(anneal_changes::submission::Unavailable {
        reason: "stopping",
        message: "this member is shutting down".to_owned(),
        ..Default::default()
    })
}
