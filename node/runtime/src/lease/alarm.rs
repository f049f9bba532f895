//! Raises an alarm while a member's engine cannot get a lease, and so runs no action.

use std::{sync::Arc, time::Duration};

use anneal_store::replica::Replica;

use super::Engine;

const ALARM: &str = "engine_expired";
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Number of consecutive checks without a lease that raise the alarm. Longer than an election and a
/// new registration take together.
const MAX_CHECKS_WITHOUT_LEASE: u32 = 6;

/// Keeps the alarm up to date until the task is aborted.
pub(crate) async fn run(replica: Replica, engine: Arc<Engine>) {
    let mut checks_without_lease = 0;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if engine.holds_lease() || *engine.draining().borrow() {
            checks_without_lease = 0;
        } else {
            checks_without_lease += 1;
        }
        let text = || {
            let reason = engine.link_error();
            format!(
                "the engine of this member has no lease, and runs no actions or drift checks: {}",
                reason
                    .as_deref()
                    .unwrap_or("the leader does not renew the lease")
            )
        };
        let is_expired = checks_without_lease >= MAX_CHECKS_WITHOUT_LEASE;
        replica.alarms().set(ALARM, is_expired.then(text));
    }
}
