//! Certificates and encryption keys are replaced while everything runs: faults only if somebody notices.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::time::sleep;

use super::{
    super::run::{LOOK_EVERY, Run},
    Failure, Kind, Need, Seen,
};
use crate::Credentials;

/// Time for every member to load new credentials.
const RELOAD_LIMIT: Duration = Duration::from_secs(60);

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        Kind::new("new_certificate", &[Need::Level], |run, _| {
            let taken = "new certificates are in use";
            Box::pin(run.renew(Credentials::renew_certificate, taken))
        }),
        // What was encrypted with the key of before is read all the same; a member that starts next encrypts it anew.
        Kind::new("new_encryption_key", &[Need::Level], |run, _| {
            Box::pin(run.renew(Credentials::new_key, "a new encryption key is in use"))
        }),
    ]
}

impl Run {
    /// Half of the members are told, the others find out by themselves.
    async fn renew(&mut self, replace: fn(&Credentials), taken: &str) -> Result<Seen, Failure> {
        let credentials = self.cluster.credentials();
        let credentials = credentials.ok_or("this cluster has no credentials")?;
        let before: Vec<usize> = self.times_said(taken);
        replace(credentials);
        for member in self.cluster.members.iter_mut().step_by(2) {
            member.signal(Signal::HUP);
        }
        let limit = self.settings.time_limit(RELOAD_LIMIT);
        let began = Instant::now();
        loop {
            let now = self.times_said(taken);
            let waits = now
                .iter()
                .zip(&before)
                .filter(|(now, before)| now <= before)
                .count();
            if waits == 0 || self.stop.is_told() {
                return Ok(format!(
                    "{} members after {:.1} s",
                    now.len(),
                    began.elapsed().as_secs_f64()
                ));
            }
            if began.elapsed() > limit {
                self.guilty(&format!("{waits} members did not say that {taken}"));
                return Ok("not taken".to_owned());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn times_said(&self, words: &str) -> Vec<usize> {
        let members = self.cluster.members.iter();
        members
            .map(|member| member.log().matches(words).count())
            .collect()
    }
}
