//! OpenStack faults. Unlike the simulated cloud, which fails calls throughout a run, the fake
//! OpenStack fails calls only during these faults.

use std::time::{Duration, Instant};

use anneal_openstack_fake::{FakeOpenStack, Fault, JournalEntry};
use tokio::time::sleep;

use super::{
    super::run::{POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind, Requirement,
};

/// How long to wait for OpenStack to receive a mutating request from any stack.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Requires the fake OpenStack, because faults are never injected into a real cloud.
const NEEDS: &[Requirement] = &[Requirement::FakeOpenStack];

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Calls take effect, but a gateway responds with 504.
        FaultKind::new("openstack_loses_answers", NEEDS, |run, hold| {
            Box::pin(run.fail_openstack_calls(hold, |fault| fault.fail_after(504)))
        }),
        // Calls take effect, but the connection closes without a response.
        FaultKind::new("openstack_hangs_up", NEEDS, |run, hold| {
            Box::pin(run.fail_openstack_calls(hold, Fault::cut_off))
        }),
        // Calls are rejected with 503 and a `Retry-After` header.
        FaultKind::new("openstack_is_busy", NEEDS, |run, hold| {
            Box::pin(run.fail_openstack_calls(hold, |fault| fault.refused(503).retry_after(1)))
        }),
    ]
}

impl Run {
    /// Injects the given fault into every mutating OpenStack call for the duration of `hold`.
    async fn fail_openstack_calls(
        &mut self,
        hold: Duration,
        configure: fn(Fault) -> Fault,
    ) -> Result<FaultEvidence, Failure> {
        let before = self.openstack_calls().len();
        for service in ["network", "compute", "volume"] {
            for method in ["POST", "PUT", "DELETE"] {
                if let Some(cloud) = self.openstack.fake() {
                    cloud.fault(configure(Fault::on(service, method, ".")));
                }
            }
        }
        let began = Instant::now();
        while self.failed_calls_since(before) == 0 && !self.stop.is_requested() {
            if began.elapsed() > REQUEST_TIMEOUT {
                return Err("no stack sent a mutating request to OpenStack".into());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.hold(hold).await;
        self.clear_openstack_faults();
        Ok(format!("{} calls", self.failed_calls_since(before)))
    }

    pub(in crate::chaos) fn clear_openstack_faults(&self) {
        if let Some(cloud) = self.openstack.fake() {
            cloud.clear_faults();
        }
    }

    fn openstack_calls(&self) -> Vec<JournalEntry> {
        let cloud = self.openstack.fake();
        cloud.map(FakeOpenStack::journal).unwrap_or_default()
    }

    fn failed_calls_since(&self, before: usize) -> usize {
        let journal = self.openstack_calls();
        let since = journal.iter().skip(before);
        since
            .filter(|call| [0, 503, 504].contains(&call.status))
            .count()
    }
}
