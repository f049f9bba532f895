//! Proposes `ExpireEngine` for engines whose lease has run out, and `DrainEngine` for engines that
//! report draining.
//!
//! The `LeaseTable` makes the decisions. This task waits for their deadlines and proposes them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anneal_statemachine::command::CommandKind;
use anneal_statemachine::id::EngineRef;
use anneal_statemachine::row::LeaseState;
use anneal_store::replica::{Leadership, Replica};
use tokio::sync::broadcast;

use crate::lease::clock::{BootTime, BootTimeExt, BootTimer};
use crate::lease::hub::EngineHub;
use crate::lease::table::LeaseStatus;

/// Wake-up interval when no lease is pending expiry.
const IDLE_INTERVAL_MS: u64 = 60_000;
/// Delay after a failed expiry proposal. Long enough for a quorum to recover, but short compared to
/// a lease.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Expires engines until the leadership ends.
///
/// # Errors
///
/// Returns an error if the kernel timer fails.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    hub: Arc<EngineHub>,
) -> io::Result<()> {
    let timer = BootTimer::new()?;
    let mut changes = replica.changes();
    let mut availability = hub.availability();
    loop {
        hub.sync_registrations();
        let now = BootTime::now();
        let due = hub.with_table(|table| table.expire_due(now));
        for engine in due {
            expire(&replica, &leadership, &hub, engine).await;
        }
        propose_drains(&replica, &leadership, &hub).await;
        let next = hub
            .with_table(|table| table.next_due())
            .unwrap_or_else(|| now.plus_ms(IDLE_INTERVAL_MS));
        tokio::select! {
            waited = timer.until(next) => waited?,
            _ = availability.changed() => {}
            () = engines_changed(&mut changes) => {}
        }
    }
}

async fn expire(replica: &Replica, leadership: &Leadership, hub: &EngineHub, engine: EngineRef) {
    anneal_telemetry::warn!(%engine, "engine did not renew its lease; marking it as expired");
    let proposed = replica.propose_as(leadership, CommandKind::ExpireEngine(engine));
    if let Err(error) = proposed.await {
        anneal_telemetry::warn!(%engine, %error, "failed to mark the engine as expired; retrying");
        hub.with_table(|table| table.retry_expiry(engine));
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn propose_drains(replica: &Replica, leadership: &Leadership, hub: &EngineHub) {
    let live: Vec<EngineRef> = replica.read(|machine| {
        machine
            .engines()
            .filter(|found| found.row.lease == LeaseState::Live)
            .map(|found| found.engine)
            .collect()
    });
    for engine in live {
        if hub.lease_status(engine) == LeaseStatus::Draining {
            let proposed = replica.propose_as(leadership, CommandKind::DrainEngine(engine));
            if let Err(error) = proposed.await {
                anneal_telemetry::debug!(%engine, %error, "failed to commit engine drain");
            }
        }
    }
}

/// Waits until the set of registered engines may have changed.
async fn engines_changed(
    changes: &mut broadcast::Receiver<Arc<anneal_store::replica::AppliedChanges>>,
) {
    loop {
        match changes.recv().await {
            Ok(applied) if applied.engines || applied.all => return,
            Ok(_) => {}
            Err(broadcast::error::RecvError::Lagged(_)) => return,
            Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
        }
    }
}
