//! Sleeps within a provider call, waking early if the call is cancelled or its deadline or lease
//! expires.

use std::time::Duration;

use crate::call::{BootTime, CallContext};
use crate::failure::{Failure, FailureClass};

/// Maximum duration of a single sleep. The clock must be rechecked regularly, because the lease may
/// be renewed and timers stop while the machine is suspended.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Sleeps for `seconds`, or indefinitely if `seconds` is negative.
///
/// Use this function only before the provider call has changed anything. An interrupted sleep
/// returns a failure that tells the engine that the call had no side effects.
pub async fn wait_seconds(ctx: &CallContext, seconds: f64) -> Result<(), Failure> {
    if seconds == 0.0 {
        return Ok(());
    }
    let until = match Duration::try_from_secs_f64(seconds) {
        Ok(wait) => BootTime::now().after(wait),
        Err(_) => BootTime::NEVER,
    };
    while !until.has_passed() {
        pause(ctx, until).await?;
    }
    Ok(())
}

/// Waits until the call is cancelled, its deadline passes or its lease lapses without a renewal.
/// Returns the failure for work that was still running then, whose outcome is unknown.
pub async fn interruption(ctx: &CallContext) -> Failure {
    loop {
        if let Err(failure) = pause(ctx, BootTime::NEVER).await {
            return Failure::unknown_outcome(failure.class, failure.message);
        }
    }
}

async fn pause(ctx: &CallContext, until: BootTime) -> Result<(), Failure> {
    let remaining = until.min(ctx.ends_at()).remaining().min(POLL_INTERVAL);
    tokio::select! {
        () = tokio::time::sleep(remaining) => {}
        () = ctx.cancel.cancelled() => {}
    }
    ensure_active(ctx)
}

/// Returns a failure if the call was cancelled, or if the lease or the deadline has expired.
pub fn ensure_active(ctx: &CallContext) -> Result<(), Failure> {
    let nothing_done = |class, message: &str| Err(Failure::nothing_done(class, message));
    if ctx.cancel.is_cancelled() {
        nothing_done(FailureClass::Aborted, "cancelled")
    } else if ctx.lease.borrow().has_passed() {
        nothing_done(FailureClass::Aborted, "the engine's lease ended")
    } else if ctx.not_after.has_passed() {
        nothing_done(FailureClass::Transient, crate::TIMED_OUT)
    } else {
        Ok(())
    }
}
