//! Decides how long a member that shuts down waits for its running actions.

use std::{sync::Arc, time::Duration};

use anneal_store::replica::Replica;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::{Context, Part};

/// The end of the drain time, in which stopped plugins respond and their results are committed.
/// Providers usually respond within a second.
const STOP_TIME: Duration = Duration::from_secs(5);
/// How long to wait for results to be committed while no leader is in contact. Outlasts several
/// elections, and keeps the last members of a stopping cluster from waiting for minutes.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(10);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits up to `limit` for the running actions, and returns whether they have finished.
pub(super) async fn finish_actions(
    context: &Context,
    parts: &[Arc<dyn Part>],
    limit: Duration,
) -> bool {
    let idle = join_all(parts.iter().map(|part| part.idle()));
    if context.config.plugins_survive {
        return timeout(limit, idle).await.is_ok();
    }
    let finished = async {
        let is_reported = tokio::select! {
            _ = idle => true,
            () = until_leaderless(&context.replica) => false,
        };
        // A result that cannot be committed still reaches the call's record in the host directory.
        join_all(parts.iter().map(|part| part.plugins_idle())).await;
        is_reported
    };
    tokio::pin!(finished);
    let stop_time = STOP_TIME.min(limit / 2);
    if let Ok(is_reported) = timeout(limit.saturating_sub(stop_time), &mut finished).await {
        return is_reported;
    }
    tracing::warn!("the drain time is ending; stopping the running calls of provider plugins");
    parts.iter().for_each(|part| part.stop_plugins());
    timeout(stop_time, finished).await.unwrap_or(false)
}

async fn until_leaderless(replica: &Replica) {
    let mut last_contact = Instant::now();
    while last_contact.elapsed() < LEADERLESS_TIMEOUT {
        sleep(LEADER_POLL_INTERVAL).await;
        if replica.has_active_leader() {
            last_contact = Instant::now();
        }
    }
}
