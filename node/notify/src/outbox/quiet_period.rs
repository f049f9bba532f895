//! Summarizes the events of a stack's revision, so that neither a large stack nor a flapping
//! resource floods a receiver.
//!
//! The first event of each type is sent at once. Further events of that type are only counted
//! during a *quiet period*, and are sent as a summary when the period ends. Each period that had
//! such repetitions is followed by a longer period.

use anneal_proto::v1::{StoredNotification, StoredQuietPeriod, WebhookEvent};
use anneal_statemachine::message::Message;

use crate::occurrence::Occurrence;

const FIRST_PERIOD_MS: u64 = 60_000;
const MAX_PERIOD_MS: u64 = 15 * 60_000;
/// A notification lists at most this many resource names and this many reasons, to fit in a chat
/// message.
const MAX_EXAMPLES: usize = 5;
const MAX_EXAMPLE_BYTES: usize = 200;

pub(super) fn start(first: &Occurrence, now_ms: u64) -> StoredQuietPeriod {
    StoredQuietPeriod {
        stack_id: first.stack_id.0,
        revision: first.revision,
        start_ms: now_ms,
        length_ms: FIRST_PERIOD_MS,
        ..StoredQuietPeriod::default()
    }
}

/// Returns the time left in the quiet period. Returns 0 if the clock was set back to before the
/// period's start, which would otherwise extend the period.
pub(super) fn remaining_ms(period: &StoredQuietPeriod, now_ms: u64) -> u64 {
    let elapsed_ms = now_ms.checked_sub(period.start_ms);
    elapsed_ms.map_or(0, |elapsed_ms| period.length_ms.saturating_sub(elapsed_ms))
}

pub(super) fn is_finished(period: &StoredQuietPeriod, now_ms: u64) -> bool {
    period.deferred.is_empty() && remaining_ms(period, now_ms) == 0
}

pub(super) fn add(period: &mut StoredQuietPeriod, occurrence: &Occurrence) {
    let position = |event| {
        period
            .deferred
            .iter()
            .position(|summary| summary.event() == event)
    };
    let has = |event| position(event).is_some() || period.notified.contains(&(event as i32));
    // Skip a "stuck" event if a failure or approval notification has already been sent or queued in
    // this period. That notification explains why the stack is stuck.
    if occurrence.reason == Message::Stuck.code()
        && (has(WebhookEvent::Failed) || has(WebhookEvent::Held))
    {
        return;
    }
    let mut summary = match position(occurrence.event) {
        Some(position) => period.deferred.remove(position),
        None => StoredNotification {
            event: occurrence.event.into(),
            stack: occurrence.stack.to_string(),
            revision: occurrence.revision,
            ..StoredNotification::default()
        },
    };
    summary.time_ms = occurrence.time_ms;
    add_example(&mut summary.reasons, occurrence.reason);
    if let Some(resource) = &occurrence.resource {
        summary.count += 1;
        add_example(&mut summary.resources, resource);
    }
    // Put the updated summary last. Summaries are thus ordered by their latest event, and the last
    // summary sent reflects the stack's current state.
    period.deferred.push(summary);
}

/// Removes and returns the delayed notifications if they are due. They are due when the quiet
/// period ends, or when a new type of event occurs.
pub(super) fn release(period: &mut StoredQuietPeriod, now_ms: u64) -> Vec<StoredNotification> {
    let mut is_due = false;
    for summary in &period.deferred {
        if !period.notified.contains(&summary.event) {
            // Only repeats are delayed, so send this new type of event immediately. Also remove
            // `Converged` from `notified`: the recovery from a new problem must not be delayed as a
            // repeat.
            period
                .notified
                .retain(|event| *event != WebhookEvent::Converged as i32);
            period.notified.push(summary.event);
            is_due = true;
        }
    }
    if !period.deferred.is_empty() && remaining_ms(period, now_ms) == 0 {
        period.start_ms = now_ms;
        period.length_ms = (period.length_ms * 2).min(MAX_PERIOD_MS);
        is_due = true;
    }
    if is_due {
        std::mem::take(&mut period.deferred)
    } else {
        Vec::new()
    }
}

fn add_example(examples: &mut Vec<String>, example: &str) {
    let example = &example[..example.floor_char_boundary(MAX_EXAMPLE_BYTES)];
    if examples.len() < MAX_EXAMPLES && !examples.iter().any(|known| known == example) {
        examples.push(example.to_owned());
    }
}
