//! Rotates certificates and encryption keys under load. Clients should not notice the rotation.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::time::sleep;

use super::{
    super::run::{POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind,
};
use anneal_test_harness::Credentials;

/// Time limit for all members to load new credentials.
const RELOAD_LIMIT: Duration = Duration::from_secs(60);

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        FaultKind::new("new_certificate", &[], |run, _| {
            let expected_log = "reloaded the certificates";
            Box::pin(run.renew(Credentials::renew_certificate, expected_log))
        }),
        // Rotate the encryption key. Data encrypted with the previous key stays readable, and each
        // member re-encrypts that data on its next start.
        FaultKind::new("new_encryption_key", &[], |run, _| {
            Box::pin(run.renew(Credentials::new_key, "a new encryption key is in use"))
        }),
    ]
}

impl Run {
    /// Rotates the credentials and waits until every member logs `expected_log`. Half of the
    /// members get SIGHUP, and the rest must detect the change themselves.
    async fn renew(
        &mut self,
        replace: fn(&Credentials),
        expected_log: &str,
    ) -> Result<FaultEvidence, Failure> {
        let credentials = self.cluster.credentials();
        let credentials = credentials.ok_or("this cluster has no credentials")?;
        let before: Vec<usize> = self.count_log_matches(expected_log);
        replace(credentials);
        for member in self.cluster.members.iter_mut().step_by(2) {
            member.signal(Signal::HUP);
        }
        let limit = self.settings.time_limit(RELOAD_LIMIT);
        let began = Instant::now();
        loop {
            let now = self.count_log_matches(expected_log);
            let pending = now
                .iter()
                .zip(&before)
                .filter(|(now, before)| now <= before)
                .count();
            if pending == 0 || self.stop.is_requested() {
                return Ok(format!(
                    "{} members after {:.1} s",
                    now.len(),
                    began.elapsed().as_secs_f64()
                ));
            }
            if began.elapsed() > limit {
                self.violation(&format!("{pending} members did not log `{expected_log}`"));
                return Ok("the new credentials were not loaded".to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn count_log_matches(&self, pattern: &str) -> Vec<usize> {
        let members = self.cluster.members.iter();
        members
            .map(|member| member.log().matches(pattern).count())
            .collect()
    }
}
