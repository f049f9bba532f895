//! Leader tasks that drive the state machine's background work: applying the rest of a large
//! change, firing deadlines, and expiring old request ids.
//!
//! The tasks make no decisions. They only propose a log entry when such work is pending.

use std::time::Duration;

use anneal_statemachine::command::CommandKind;
use anneal_statemachine::outcome::Outcome;
use anneal_store::replica::{Leadership, ProposeError, Replica};
use tokio::sync::watch;

/// Interval between `ExpireRequests` proposals. Much shorter than the retention period of requests,
/// but long enough that the cost is negligible.
const EXPIRE_REQUESTS_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum interval between deadline checks. A single log entry fires all deadlines that are due.
const DEADLINE_RESOLUTION: Duration = Duration::from_millis(20);

/// Proposes `Advance` while the state machine has queued work, until the leadership ends. If the
/// first entry does not finish the work, entries are proposed in pairs, so that the second is
/// replicated while the first is applied.
pub(super) async fn advance_queues(
    replica: Replica,
    leadership: Leadership,
) -> Result<(), ProposeError> {
    let mut applied = replica.applied();
    let advance = async || {
        let advanced = replica
            .propose_until_applied(&leadership, CommandKind::Advance)
            .await?;
        Ok::<_, ProposeError>(advanced.outcome == Outcome::Advanced { more: true })
    };
    loop {
        while replica.read(|machine| machine.wants_advance()) {
            let mut more = advance().await?;
            while more {
                let (first, second) = tokio::try_join!(advance(), advance())?;
                more = first && second;
            }
        }
        wait_for_change(&mut applied).await;
    }
}

/// Proposes `FireDeadlines` whenever a deadline is due.
pub(super) async fn fire_deadlines(
    replica: Replica,
    leadership: Leadership,
) -> Result<(), ProposeError> {
    let mut applied = replica.applied();
    loop {
        let next_ms = replica.read(|machine| machine.deadline_due_ms());
        let wait_ms = next_ms.map(|next_ms| next_ms.saturating_sub(leadership.state_ms()));
        if wait_ms == Some(0) {
            let fire = CommandKind::FireDeadlines;
            replica.propose_until_applied(&leadership, fire).await?;
        }
        tokio::time::sleep(DEADLINE_RESOLUTION).await;
        let wait = wait_ms.map_or(Duration::MAX, Duration::from_millis);
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = wait_for_change(&mut applied) => {}
        }
    }
}

/// Periodically proposes `ExpireRequests`.
pub(super) async fn expire_requests(
    replica: Replica,
    leadership: Leadership,
) -> Result<(), ProposeError> {
    loop {
        tokio::time::sleep(EXPIRE_REQUESTS_INTERVAL).await;
        replica
            .propose_until_applied(&leadership, CommandKind::ExpireRequests)
            .await?;
    }
}

/// Waits until the replica has applied more entries.
///
/// Watches only the applied index instead of subscribing to `Replica::changes`. A subscription
/// would buffer all events while the caller is busy or asleep, which is often the case.
async fn wait_for_change(applied: &mut watch::Receiver<u64>) {
    if applied.changed().await.is_err() {
        std::future::pending().await
    }
}
