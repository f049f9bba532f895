//! Wakes running provider calls when the engine's lease expires. Uses a clock that keeps counting
//! while the machine is suspended.

use std::io;
use std::sync::Arc;

use tokio::task::JoinHandle;

use super::clock::BootTimer;
use super::engine::Engine;

/// Spawns the lease watchdog.
///
/// # Errors
///
/// Returns an error if the process has run out of file descriptors.
pub fn spawn_watchdog(engine: Arc<Engine>) -> io::Result<JoinHandle<()>> {
    let timer = BootTimer::new()?;
    Ok(tokio::spawn(async move {
        if let Err(error) = watch(&engine, &timer).await {
            // Only log the failure. Each provider call has its own, less precise timer, so calls
            // are still aborted when the lease expires.
            anneal_telemetry::error!(%error, "the lease timer failed");
        }
    }))
}

async fn watch(engine: &Engine, timer: &BootTimer) -> io::Result<()> {
    let mut end = engine.lease_end();
    loop {
        let until = *end.borrow_and_update();
        if until.has_passed() {
            if end.changed().await.is_err() {
                return Ok(());
            }
            continue;
        }
        tokio::select! {
            reached = timer.until(until) => {
                reached?;
                if *end.borrow() == until {
                    anneal_telemetry::warn!("engine lease expired without renewal");
                    engine.on_lease_expired();
                    end.mark_unchanged();
                }
            }
            changed = end.changed() => if changed.is_err() {
                return Ok(());
            },
        }
    }
}
