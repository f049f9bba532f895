//! Raises an alarm while a member's engine cannot get a lease, and so runs no action.

use std::{sync::Arc, time::Duration};

use anneal_store::replica::Replica;
use anneal_telemetry::alarms::Alarms;

use super::Engine;

const ALARM: &str = "engine_expired";
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Number of consecutive checks without a lease that raise the alarm. Longer than an election and a
/// new registration take together.
const MAX_CHECKS_WITHOUT_LEASE: u32 = 6;

/// Keeps the alarm up to date until the task is aborted.
pub(crate) async fn run(replica: Replica, engine: Arc<Engine>) {
    // Until then, the engine does not ask for a lease.
    replica.level().until_live().await;
    let mut watch = LeaseWatch::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_working = engine.holds_lease() || *engine.draining().borrow();
        watch.check(replica.alarms(), is_working, engine.link_error().as_deref());
    }
}

#[derive(Default)]
struct LeaseWatch {
    checks_without_lease: u32,
}

impl LeaseWatch {
    fn check(&mut self, alarms: &Alarms, is_working: bool, link_error: Option<&str>) {
        self.checks_without_lease = if is_working {
            0
        } else {
            self.checks_without_lease.saturating_add(1)
        };
        let text = || {
            format!(
                "the engine of this member has no lease, and runs no actions or drift checks: {}",
                link_error.unwrap_or("the leader does not renew the lease")
            )
        };
        let is_expired = self.checks_without_lease >= MAX_CHECKS_WITHOUT_LEASE;
        alarms.set(ALARM, is_expired.then(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_expiry_raises_the_alarm() {
        let (mut watch, alarms) = (LeaseWatch::default(), Alarms::default());
        let mut checks = |count, is_working| {
            (0..count).for_each(|_| watch.check(&alarms, is_working, Some("expired certificate")));
            alarms.all()
        };
        assert_eq!(checks(MAX_CHECKS_WITHOUT_LEASE - 1, false), []);
        assert_eq!(checks(1, true), []);
        assert_eq!(checks(MAX_CHECKS_WITHOUT_LEASE - 1, false), []);
        assert!(checks(1, false)[0].text.ends_with("expired certificate"));
        assert_eq!(checks(1, true), []);
    }
}
