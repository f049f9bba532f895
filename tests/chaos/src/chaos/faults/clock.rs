//! Wall clock faults. Anneal uses wall time for display, so a skewed clock must not affect leases
//! or backoff.

use std::time::Duration;

use anneal_client::{Read, RequestId, StackName, Submission};

use super::{super::run::Run, Failure, FaultEvidence, FaultKind, Requirement};
use anneal_test_harness::cloud::now_us;

/// A template without resources, so that the stack needs no engine.
const EMPTY: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

/// Minimum and maximum amount by which to shift a member's wall clock, in milliseconds. The maximum
/// is less than the time for which the cluster remembers request ids.
const SKEW_MS: (u64, u64) = (60 * 60 * 1000, 12 * 60 * 60 * 1000);

/// Tolerance when measuring the skew, in milliseconds, to allow for slow requests.
const SKEW_TOLERANCE_MS: u64 = 60 * 1000;

/// Maximum number of leadership transfer attempts. Another member may win an election between the
/// transfer and the check.
const ATTEMPTS: usize = 3;

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Elect a leader whose wall clock is hours ahead or behind. Log timestamps jump when it
        // takes over, and jump back when the next leader does.
        FaultKind::new("wall_clock", &[Requirement::Failpoints], |run, hold| {
            Box::pin(run.wall_clock(hold))
        }),
    ]
}

impl Run {
    async fn wall_clock(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.follower().await?;
        let skew_ms = self.chance.between(SKEW_MS.0, SKEW_MS.1).cast_signed();
        let skew_ms = if self.chance.per_mille(500) {
            skew_ms
        } else {
            -skew_ms
        };
        self.stop_for_restart(chosen).await?;
        let armed = format!("wall_clock=return({skew_ms})");
        self.cluster.members[chosen].restart_with_failpoints(&armed);
        let stamped_ms = self.await_skewed_timestamp(chosen, skew_ms).await?;
        self.hold(hold).await;
        self.stop_for_restart(chosen).await?;
        self.cluster.members[chosen].restart();
        Ok(format!(
            "member {chosen} led with a wall clock skew of {skew_ms} ms; a stack was created \
             at {stamped_ms}"
        ))
    }

    /// Verifies that the wall clock of member `chosen` is off by `skew_ms`. Makes that member the
    /// leader, creates a stack, and checks the stack's creation time. Retries on a mismatch.
    ///
    /// Returns the creation time, in milliseconds since the Unix epoch.
    async fn await_skewed_timestamp(&self, chosen: usize, skew_ms: i64) -> Result<u64, Failure> {
        for _ in 0..ATTEMPTS {
            self.make_leader(chosen).await?;
            let stamped_ms = self.leader_timestamp().await?;
            let found_ms = stamped_ms.cast_signed() - (now_us() / 1000).cast_signed();
            if found_ms.abs_diff(skew_ms) <= SKEW_TOLERANCE_MS {
                return Ok(stamped_ms);
            }
        }
        Err(format!("no stack got a timestamp with a skew of {skew_ms} ms").into())
    }

    /// Creates a temporary stack and returns the creation time that the leader recorded, in
    /// milliseconds since the Unix epoch.
    async fn leader_timestamp(&self) -> Result<u64, Failure> {
        let name = StackName::new(format!("clock-{}", now_us()));
        let harness_failure = |error: anneal_client::Error| Failure::Harness(error.to_string());
        let submission = Submission::up(name.clone(), "clock.yaml", EMPTY);
        self.client
            .submit(&submission)
            .await
            .map_err(harness_failure)?;
        let stack = self.client.show_stack(&name, Read::default()).await;
        let created_ms = stack.map_err(harness_failure)?.created_ms;
        let request = RequestId::fresh();
        let deleted = self.client.delete_stack(&request, &name, None).await;
        deleted.map_err(harness_failure)?;
        Ok(created_ms)
    }
}
