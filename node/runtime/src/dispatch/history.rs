//! Enforces history retention limits by proposing the expiry of old events and revisions.
//!
//! A stack is examined only after its history has grown enough. The state machine never removes
//! history that is still needed, even if a proposal asks for it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anneal_statemachine::command::CommandKind;
use anneal_statemachine::event::EventKind;
use anneal_statemachine::id::{Revision, StackId};
use anneal_store::replica::{AppliedChanges, Leadership, Replica};
use tokio::sync::broadcast;

use super::deleted_history::DeletedHistory;

/// Retention limits for the history of each stack.
#[derive(Clone, Copy, Debug)]
pub struct HistoryLimits {
    /// Total size of the most recent events to keep, in bytes. A watch that starts before the
    /// oldest retained event is rejected.
    pub event_bytes: u64,
    /// Number of recent revisions to keep. The last settled revision and all later revisions are
    /// always kept.
    pub revisions: u64,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self {
            event_bytes: 64 << 20,
            revisions: 100,
        }
    }
}

/// History is trimmed only once it exceeds a limit by `limit / SLACK`, so that each trim removes a
/// worthwhile amount.
const SLACK: u64 = 4;
/// Estimated size of an event excluding its text, in bytes. Used only to decide when to check a
/// stack's history against the retention limits.
const EVENT_OVERHEAD: u64 = 64;
/// Minimum interval between retention checks, so that a single check covers many new events.
const PASS_INTERVAL: Duration = Duration::from_secs(1);

/// Tracks the events and revisions added to each stack since its history was last checked against
/// the retention limits.
#[derive(Default)]
struct HistoryGrowth {
    events: BTreeMap<StackId, u64>,
    revised: BTreeSet<StackId>,
    /// Whether a stack has been deleted.
    any_deleted: bool,
}

impl HistoryGrowth {
    fn record(&mut self, changes: &AppliedChanges) {
        for event in &changes.events {
            let Some(stack) = event.stack else { continue };
            let bytes = event.message.size() as u64 + EVENT_OVERHEAD;
            *self.events.entry(stack).or_default() += bytes;
            if event.kind == EventKind::Revised {
                self.revised.insert(stack);
            }
            self.any_deleted |= event.kind == EventKind::Deleted;
        }
    }

    /// Records a change notification. Returns `false` if the channel is closed.
    fn on_notification(
        &mut self,
        received: Result<Arc<AppliedChanges>, broadcast::error::RecvError>,
        replica: &Replica,
        limits: &HistoryLimits,
    ) -> bool {
        match received {
            Ok(changes) if !changes.all => self.record(&changes),
            Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {
                self.mark_all_due(all_stacks(replica), limits);
            }
            Err(broadcast::error::RecvError::Closed) => return false,
        }
        true
    }

    /// Schedules a history retention check for every stack. Used when the growth of the histories
    /// is unknown: at startup, and after missed change notifications.
    fn mark_all_due(&mut self, stacks: Vec<StackId>, limits: &HistoryLimits) {
        self.revised.extend(&stacks);
        self.any_deleted = true;
        let enough = stacks.into_iter().map(|stack| (stack, limits.event_bytes));
        self.events.extend(enough);
    }

    /// Returns the stacks that are due for trimming, and resets their counters.
    fn take_due(&mut self, limits: &HistoryLimits) -> BTreeSet<StackId> {
        let enough = limits.event_bytes / SLACK;
        let grown: Vec<StackId> = self
            .events
            .iter()
            .filter(|(_, bytes)| **bytes >= enough)
            .map(|(stack, _)| *stack)
            .collect();
        for stack in &grown {
            self.events.remove(stack);
        }
        let mut due = std::mem::take(&mut self.revised);
        due.extend(grown);
        due
    }
}

/// Trims stack histories until the leadership ends.
///
/// # Errors
///
/// Returns an error if storage cannot be read or the replica has stopped.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    limits: HistoryLimits,
) -> Result<(), String> {
    let mut changes = replica.changes();
    let mut growth = HistoryGrowth::default();
    growth.mark_all_due(all_stacks(&replica), &limits);
    let mut deleted = DeletedHistory::default();
    loop {
        if std::mem::take(&mut growth.any_deleted) {
            let reader = replica.clone();
            let scan = tokio::task::spawn_blocking(move || {
                let outlived = deleted.expiry_commands(&reader);
                (deleted, outlived)
            });
            let (known, outlived) = scan.await.map_err(|error| error.to_string())?;
            deleted = known;
            for expire in outlived.map_err(|error| error.to_string())? {
                let proposed = replica.propose_until_applied(&leadership, expire).await;
                proposed.map_err(|error| error.to_string())?;
            }
        }
        for stack in growth.take_due(&limits) {
            let reader = replica.clone();
            let scan = tokio::task::spawn_blocking(move || trim_command(&reader, stack, &limits));
            let scan = scan.await.map_err(|error| error.to_string())?;
            let Some(expire) = scan.map_err(|error| error.to_string())? else {
                continue;
            };
            anneal_telemetry::debug!(%stack, ?expire, "expiring old history");
            let proposed = replica.propose_until_applied(&leadership, expire).await;
            proposed.map_err(|error| error.to_string())?;
        }
        if !growth.on_notification(changes.recv().await, &replica, &limits) {
            return Ok(());
        }
        let round = tokio::time::sleep(PASS_INTERVAL);
        tokio::pin!(round);
        loop {
            tokio::select! {
                () = &mut round => break,
                received = changes.recv() => if !growth.on_notification(received, &replica, &limits) {
                    return Ok(());
                },
            }
        }
    }
}

fn all_stacks(replica: &Replica) -> Vec<StackId> {
    replica.read(|machine| machine.stacks().map(|stack| stack.id).collect())
}

/// Returns the command that trims a stack's history, or `None` if too little would be trimmed to be
/// worth a log entry.
fn trim_command(
    replica: &Replica,
    stack: StackId,
    limits: &HistoryLimits,
) -> io::Result<Option<CommandKind>> {
    let revisions = replica.read(|machine| {
        let newest = machine.stack(stack)?.row.revision.0;
        let oldest = machine.revisions(stack).next()?.revision.0;
        let through = newest.saturating_sub(limits.revisions);
        (through > oldest + limits.revisions / SLACK).then_some(Revision(through))
    });
    let sizes = replica.rows().newest().event_sizes(stack)?;
    let events = first_retained_index(&sizes, limits.event_bytes);
    if revisions.is_none() && events.is_none() {
        return Ok(None);
    }
    Ok(Some(CommandKind::ExpireHistory {
        stack,
        revisions_through: revisions.unwrap_or_default(),
        events_before: events.unwrap_or_default(),
    }))
}

/// Returns the log index of the oldest entry whose events should be kept, or `None` if no events
/// need to be removed.
fn first_retained_index(sizes: &[(u64, u64)], keep: u64) -> Option<u64> {
    let total: u64 = sizes.iter().map(|(_, bytes)| bytes).sum();
    if total <= keep + keep / SLACK {
        return None;
    }
    let mut kept = 0;
    let newest_first = sizes.iter().rev();
    let fits = newest_first.take_while(|(_, bytes)| {
        kept += bytes;
        kept <= keep
    });
    // Always keep the events of the newest entry, even if they exceed the limit.
    fits.last().or(sizes.last()).map(|(index, _)| *index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_newest_events_and_tolerates_small_excess() {
        let sizes: Vec<(u64, u64)> = (1..=10).map(|index| (index, 100)).collect();
        assert_eq!(first_retained_index(&sizes, 1_000), None);
        assert_eq!(first_retained_index(&sizes, 900), None, "within the slack");
        assert_eq!(first_retained_index(&sizes, 300), Some(8));
        assert_eq!(
            first_retained_index(&sizes, 10),
            Some(10),
            "the newest entry is always kept"
        );
        assert_eq!(first_retained_index(&[], 0), None);
    }
}
