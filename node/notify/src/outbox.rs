//! A webhook's queue and cursor, with the changes that are not committed yet. This module performs
//! no I/O and reads no clock.

mod quiet_period;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ops::Range, time::Duration};

use anneal_proto::v1::{StoredNotification, StoredOutbox, WebhookStatus};
use anneal_statemachine::record::RecordWrite;

use crate::{
    occurrence::Occurrence,
    records::{self, WebhookId},
    send::DeliveryError,
};

/// Length of the queue, which every member holds in memory. A full queue drops its oldest entry.
const MAX_QUEUED: u64 = 10_000;
/// Age after which a failed notification is dropped. Covers an outage over a weekend.
const MAX_AGE_MS: u64 = 3 * 24 * 60 * 60 * 1000;
/// Maximum number of concurrent *quiet periods*: time windows in which a stack's repeated events
/// are merged into a single notification. The limit bounds the size of the stored outbox. At the
/// limit, the oldest period ends early.
const MAX_QUIET_PERIODS: usize = 500;
/// The cursor is committed after this many events even if none caused a notification. This limits
/// how many events a new leader must replay.
const CHECKPOINT_EVENTS: u64 = 20_000;
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(5 * 60);

#[derive(Default)]
pub(crate) struct Outbox {
    stored: StoredOutbox,
    subscribed: Vec<i32>,
    /// Prefix of notification ids. Keeps the ids unique across webhooks, and across clusters
    /// restored from the same backup.
    id_prefix: String,
    /// The part of the notification queue that is committed to the Raft log, as a range of sequence
    /// numbers.
    committed: Range<u64>,
    uncommitted: BTreeMap<u64, StoredNotification>,
    events_since_commit: u64,
    is_dirty: bool,
}

impl Outbox {
    pub(crate) fn new(stored: StoredOutbox, subscribed: Vec<i32>, id_prefix: String) -> Self {
        Self {
            committed: stored.head..stored.tail,
            stored,
            subscribed,
            id_prefix,
            ..Self::default()
        }
    }

    pub(crate) fn subscribe(&mut self, events: Vec<i32>) {
        self.subscribed = events;
        // Persist the cursor with the next commit. A new leader would otherwise replay older
        // events, and send notifications for event types that were not subscribed at the time.
        self.is_dirty = true;
    }

    pub(crate) fn cursor(&self) -> u64 {
        self.stored.cursor
    }

    /// Moves the cursor to log index `index`, past `event_count` events.
    pub(crate) fn advance(&mut self, index: u64, event_count: u64) {
        self.stored.cursor = index;
        self.events_since_commit += event_count;
        self.is_dirty |= self.events_since_commit >= CHECKPOINT_EVENTS;
    }

    pub(crate) fn observe(&mut self, occurrence: &Occurrence, now_ms: u64) {
        if !self.subscribed.contains(&occurrence.event.into()) {
            return;
        }
        self.is_dirty = true;
        let periods = &mut self.stored.quiet_periods;
        let position = periods
            .iter()
            .rposition(|period| period.stack_id == occurrence.stack_id.0);
        if let Some(period) = position.map(|position| &mut periods[position])
            && period.revision == occurrence.revision
            && !quiet_period::is_finished(period, now_ms)
        {
            return quiet_period::add(period, occurrence);
        }
        let ended = position.or((periods.len() >= MAX_QUIET_PERIODS).then_some(0));
        let ended = ended.map(|position| periods.remove(position).deferred);
        let mut period = quiet_period::start(occurrence, now_ms);
        quiet_period::add(&mut period, occurrence);
        periods.push(period);
        for notification in ended.unwrap_or_default() {
            self.enqueue(notification);
        }
    }

    /// Queues each of the [`records::reviews`] whose id has not been seen before.
    pub(crate) fn observe_reviews(&mut self, reviews: Vec<(String, StoredNotification)>) {
        let ids = reviews.iter().map(|(id, _)| id.clone()).collect();
        let known = std::mem::replace(&mut self.stored.known_reviews, ids);
        let known = std::collections::BTreeSet::from_iter(known);
        for (id, notification) in reviews {
            if self.subscribed.contains(&notification.event) && !known.contains(&id) {
                self.enqueue(notification);
            }
        }
    }

    fn enqueue(&mut self, mut notification: StoredNotification) {
        if self.stored.tail - self.stored.head >= MAX_QUEUED {
            self.uncommitted.remove(&self.stored.head);
            self.stored.head += 1;
            self.stored.status.get_or_insert_default().dropped += 1;
        }
        notification.id = format!("{}_{}", self.id_prefix, self.stored.tail);
        self.uncommitted.insert(self.stored.tail, notification);
        self.stored.tail += 1;
        self.is_dirty = true;
    }

    /// Returns the sequence number of the oldest notification, if that notification is committed.
    pub(crate) fn next(&self) -> Option<u64> {
        Some(self.stored.head).filter(|head| self.committed.contains(head))
    }

    pub(crate) fn record_delivery(&mut self, sequence: u64, now_ms: u64) {
        let before = self.stored.status.take().unwrap_or_default();
        // The notification may have been dropped while it was being sent, if the queue overflowed.
        let was_dropped = sequence < self.stored.head;
        self.stored.head = self.stored.head.max(sequence + 1);
        self.stored.status = Some(WebhookStatus {
            delivered: before.delivered + 1,
            dropped: before.dropped.saturating_sub(was_dropped.into()),
            last_delivered_ms: now_ms,
            ..WebhookStatus::default()
        });
        self.is_dirty = true;
    }

    /// Records a failed attempt to send the notification `sequence`, and returns the delay before
    /// the next attempt. `time_ms` is the time of the notification's event, which is checked
    /// against `MAX_AGE_MS`.
    pub(crate) fn record_failure(
        &mut self,
        sequence: u64,
        time_ms: u64,
        error: &DeliveryError,
        now_ms: u64,
    ) -> Duration {
        let status = self.stored.status.get_or_insert_default();
        let backoff = FIRST_BACKOFF * 2u32.saturating_pow(status.failed_attempts);
        let backoff = backoff.max(error.retry_after()).min(MAX_BACKOFF);
        status.failed_attempts = status.failed_attempts.saturating_add(1);
        status.last_error = error.to_string();
        status.next_attempt_ms = now_ms + backoff.as_millis() as u64;
        if sequence == self.stored.head && now_ms.saturating_sub(time_ms) > MAX_AGE_MS {
            self.stored.head += 1;
            status.dropped += 1;
        }
        self.is_dirty = true;
        backoff
    }

    /// Returns the time until [`Self::take_writes`] has work, or `None` if the outbox is idle.
    pub(crate) fn commit_due_in(&self, now_ms: u64) -> Option<Duration> {
        if self.is_dirty {
            return Some(Duration::ZERO);
        }
        let periods = self.stored.quiet_periods.iter();
        periods
            .filter(|period| !period.deferred.is_empty())
            .map(|period| Duration::from_millis(quiet_period::remaining_ms(period, now_ms)))
            .min()
    }

    /// Queues the event summaries that are due, and returns the writes that persist all changes to
    /// the outbox. The writes expect the stored outbox record to be at `version`. If they are not
    /// committed, the caller must discard this `Outbox`.
    pub(crate) fn take_writes(
        &mut self,
        id: &WebhookId,
        version: u64,
        now_ms: u64,
    ) -> Vec<RecordWrite> {
        let mut due = Vec::new();
        self.stored.quiet_periods.retain_mut(|period| {
            due.extend(quiet_period::release(period, now_ms));
            !quiet_period::is_finished(period, now_ms)
        });
        for notification in due {
            self.enqueue(notification);
        }
        let mut writes = vec![records::put(id.outbox_key(), &self.stored, Some(version))];
        for sequence in self.committed.start..self.committed.end.min(self.stored.head) {
            writes.push(records::delete(id.notification_key(sequence), None));
        }
        for (sequence, notification) in std::mem::take(&mut self.uncommitted) {
            writes.push(records::put(
                id.notification_key(sequence),
                &notification,
                None,
            ));
        }
        self.committed = self.stored.head..self.stored.tail;
        self.events_since_commit = 0;
        self.is_dirty = false;
        writes
    }
}
