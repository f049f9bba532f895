//! Disk faults: slow, hung and full disks, torn writes, and corruption.

use std::time::{Duration, Instant};

use anneal_client::{Client, RequestId, StackName, Submission};
use tokio::time::{sleep, timeout};

use super::{
    super::run::{POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind, Requirement,
};
use anneal_test_harness::{Damage, SmallDisk, Wal};

/// The failpoint that simulates slow and hung disks.
const FLUSH: &str = "log_before_flush";

/// Range of the flush latency on a slow disk, in milliseconds.
const SLOW_MS: (u64, u64) = (50, 501);

/// Total time for which the disk is slow, in milliseconds.
const SLOW_FOR_MS: u64 = 10_000;

/// Minimum and maximum number of disk flushes to let through before the fault starts.
///
/// Enabling the fault requires restarting the member. For faults that target the leader, these
/// flushes give the restarted member time to get elected.
const FLUSHES_BEFORE: (u64, u64) = (120, 200);

/// Maximum number of attempts to trigger the fault while the member has the required role (leader
/// or follower).
const ATTEMPTS: usize = 3;

/// Time limit for a disk fault to trigger, or for a member to notice a full disk, under continuous
/// load.
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(60);

/// Time limit for a member to exit after logging a fatal error.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Time limit for the cluster to commit a change while one member's disk hangs.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to wait for one member before sending the change to the next member.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The template of a stack without resources.
const EMPTY: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

/// Free space on the small disk: enough for the member to start.
const SPARE_BYTES: u64 = 32 << 20;

/// The messages that a member may log on a fatal error.
const FATAL_ERROR_MESSAGES: [&str; 2] = [
    "this member cannot continue",
    "the member stopped after a fatal error",
];

pub(super) fn kinds() -> Vec<FaultKind> {
    const POINTS: &[Requirement] = &[Requirement::Failpoints, Requirement::Disks];
    const DISKS: &[Requirement] = &[Requirement::Disks];
    vec![
        FaultKind::new("slow_disk_leader", POINTS, |run, _| {
            Box::pin(run.slow_disk(true))
        }),
        FaultKind::new("slow_disk_follower", POINTS, |run, _| {
            Box::pin(run.slow_disk(false))
        }),
        // Block one flush long enough for the engine's lease to expire and for a new leader to be
        // elected.
        FaultKind::new("hanging_disk_leader", POINTS, |run, hold| {
            Box::pin(run.hanging_disk(true, hold))
        }),
        FaultKind::new("hanging_disk_follower", POINTS, |run, hold| {
            Box::pin(run.hanging_disk(false, hold))
        }),
        // Simulate a power failure in the middle of a write.
        FaultKind::new("torn_log", POINTS, |run, hold| Box::pin(run.torn_log(hold))),
        // Corrupt or truncate data that was already flushed.
        FaultKind::new("damaged_log", DISKS, |run, hold| {
            Box::pin(run.damaged_log(hold))
        }),
        FaultKind::new("full_disk", DISKS, |run, hold| {
            Box::pin(run.full_disk(hold))
        }),
    ]
}

impl Run {
    async fn slow_disk(&mut self, leads: bool) -> Result<FaultEvidence, Failure> {
        let ms = self.chance.between(SLOW_MS.0, SLOW_MS.1);
        let times = SLOW_FOR_MS / ms;
        let chosen = self.arm_flush_delay(leads, times, ms).await?;
        let delays_before = self.count_flush_delays(chosen);
        let began = Instant::now();
        while self.count_flush_delays(chosen) < delays_before + times as usize - 1 {
            if began.elapsed() > TRIGGER_TIMEOUT {
                return Err("too few flushes happened to trigger the disk fault".into());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(format!(
            "{times} flushes of member {chosen} took {ms} ms each; was leader: {leads}"
        ))
    }

    /// Returns how many disk flushes the failpoint has delayed, according to the member's log
    /// output.
    fn count_flush_delays(&self, chosen: usize) -> usize {
        let pattern = format!("failpoint {FLUSH}: sleeping");
        self.cluster.members[chosen].log().matches(&pattern).count()
    }

    /// Slows down the disk of the leader if `leads` is set, or of a follower otherwise. Returns the
    /// member's index once the first flush is delayed.
    ///
    /// The member is restarted with a failpoint. The failpoint lets some flushes through, then
    /// delays the next `times` flushes by `ms` milliseconds each.
    async fn arm_flush_delay(
        &mut self,
        leads: bool,
        times: u64,
        ms: u64,
    ) -> Result<usize, Failure> {
        for _ in 0..ATTEMPTS {
            let chosen = self.follower().await?;
            self.stop_for_restart(chosen).await?;
            let delays_before = self.count_flush_delays(chosen);
            let (low, high) = FLUSHES_BEFORE;
            let flushes = self.chance.between(low, high);
            let armed = format!("{FLUSH}={flushes}*off->{times}*return(sleep {ms})");
            self.cluster.members[chosen].restart_with_failpoints(&armed);
            if leads {
                self.make_leader(chosen).await?;
            }
            let began = Instant::now();
            while self.count_flush_delays(chosen) == delays_before {
                if began.elapsed() > TRIGGER_TIMEOUT {
                    return Err("too few flushes happened to trigger the disk fault".into());
                }
                sleep(POLL_INTERVAL / 5).await;
            }
            if self.is_reported_leader(chosen).await == leads {
                return Ok(chosen);
            }
            self.await_healthy().await;
        }
        Err(format!("the disk fault never triggered in the required role (leader: {leads})").into())
    }

    /// Blocks a single disk flush on one member, and checks that the cluster still commits changes.
    async fn hanging_disk(
        &mut self,
        leads: bool,
        hold: Duration,
    ) -> Result<FaultEvidence, Failure> {
        let long = self.settings.lease_expiry_wait() + hold;
        let ms = u64::try_from(long.as_millis()).unwrap_or(u64::MAX);
        let chosen = self.arm_flush_delay(leads, 1, ms).await?;
        let hangs = Instant::now();
        let taken_ms = self.measure_commit_without(chosen, hangs).await?;
        let left = long.saturating_sub(hangs.elapsed());
        self.hold(left).await;
        Ok(format!(
            "the disk of member {chosen} hung for {ms} ms; was leader: {leads}; a change was \
             committed after {taken_ms} ms"
        ))
    }

    /// Returns a client for each member except `chosen`.
    fn clients_except(&self, chosen: usize) -> Vec<Client> {
        let others = (0..self.cluster.members.len()).filter(|n| *n != chosen);
        others.filter_map(|n| self.client_of(n).ok()).collect()
    }

    /// Returns whether another member reports `chosen` as the leader.
    async fn is_reported_leader(&self, chosen: usize) -> bool {
        let address = self.cluster.members[chosen].address();
        for client in self.clients_except(chosen) {
            if let Ok(reply) = client.members(true).await {
                let leads = |m: &&anneal_client::v1::Member| m.id == reply.leader;
                return reply
                    .members
                    .iter()
                    .find(leads)
                    .is_some_and(|m| m.address == address);
            }
        }
        false
    }

    /// Submits a change through any member except `chosen`. Returns the milliseconds from `began`
    /// until the cluster acknowledges the change.
    async fn measure_commit_without(
        &mut self,
        chosen: usize,
        began: Instant,
    ) -> Result<u128, Failure> {
        let name = StackName::new("probe");
        // All attempts share one request id, so retries are idempotent.
        let submission = Submission::up(name.clone(), "probe.yaml", EMPTY);
        loop {
            for client in self.clients_except(chosen) {
                if let Ok(Ok(_)) = timeout(ATTEMPT_TIMEOUT, client.submit(&submission)).await {
                    let taken_ms = began.elapsed().as_millis();
                    let deleted = client.delete_stack(&RequestId::fresh(), &name, None).await;
                    deleted.map_err(|error| Failure::Harness(error.to_string()))?;
                    return Ok(taken_ms);
                }
            }
            if began.elapsed() > COMMIT_TIMEOUT {
                let reason = format!("one hung disk blocked all changes for {COMMIT_TIMEOUT:?}");
                return Err(Failure::Product(reason));
            }
        }
    }

    async fn torn_log(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_member();
        let (low, high) = FLUSHES_BEFORE;
        let flushes = self.chance.between(low / 10, high);
        self.stop_for_restart(chosen).await?;
        let armed = format!("{FLUSH}={flushes}*off->return(die)");
        self.cluster.members[chosen].restart_with_failpoints(&armed);
        let began = Instant::now();
        while !self.has_crashed(chosen)? {
            if began.elapsed() > TRIGGER_TIMEOUT {
                return Err("the member did not crash at the failpoint".into());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.hold(hold).await;
        let wal = Wal::newest_of(self.cluster.members[chosen].data_dir());
        let wal = wal.map_err(|error| error.to_string())?;
        let (how, torn) = if self.chance.per_mille(500) {
            ("removed half of the last write", wal.tear_last())
        } else {
            ("appended half of a write", wal.append_partial_record())
        };
        torn.map_err(|error| error.to_string())?;
        self.cluster.members[chosen].restart();
        Ok(format!("member {chosen}: {how}"))
    }

    async fn damaged_log(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_member();
        let id = self.member_info(chosen).await?.id;
        self.kill_now(chosen)?;
        self.hold(hold).await;
        let all = [Damage::Flipped, Damage::Endless, Damage::CutOff];
        let damage = *self
            .chance
            .choose(&all)
            .ok_or("no kind of damage to choose from")?;
        Wal::newest_of(self.cluster.members[chosen].data_dir())
            .and_then(|mut wal| wal.damage(damage))
            .map_err(|error| error.to_string())?;
        self.cluster.members[chosen].restart();
        let output = self.expect_startup_failure(chosen).await?;
        if !output.contains("remove this one from the cluster") {
            let reason = format!(
                "{damage:?}: member {chosen} exited without recovery instructions: {output}"
            );
            return Err(Failure::Product(reason));
        }
        self.remove(id).await?;
        self.cluster.restart_as_new_member(chosen);
        Ok(format!(
            "member {chosen} refused to start from a damaged log: {damage:?}"
        ))
    }

    fn disk(&self) -> Result<&SmallDisk, Failure> {
        Ok(self
            .cluster
            .disk
            .as_ref()
            .ok_or("no small disk is mounted")?)
    }

    async fn full_disk(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_member();
        self.stop_for_restart(chosen).await?;
        let data_dir = self.cluster.members[chosen].data_dir().to_owned();
        if self.cluster.disk.is_some() {
            return Err("a member is still on a small disk".into());
        }
        self.cluster.disk = Some(SmallDisk::mount(&data_dir, SPARE_BYTES)?);
        self.cluster.members[chosen].restart();
        self.await_healthy().await;
        let logged = self.cluster.members[chosen].log().len();
        self.disk()?.fill()?;
        let filled = Instant::now();
        let (mut error_logged_at, mut status) = (None, None);
        while status.is_none() {
            let member = &mut self.cluster.members[chosen];
            status = member.exit_status();
            let log = member.log().split_off(logged);
            if error_logged_at.is_none()
                && FATAL_ERROR_MESSAGES
                    .iter()
                    .any(|message| log.contains(message))
            {
                error_logged_at = Some(Instant::now());
            }
            if error_logged_at.map_or(filled.elapsed() > TRIGGER_TIMEOUT, |at| {
                at.elapsed() > EXIT_TIMEOUT
            }) {
                let reason = format!("member {chosen} is still running on a full disk; log: {log}");
                return Err(Failure::Product(reason));
            }
            // Fill the disk again, in case the member has freed some space.
            self.disk()?.fill()?;
            sleep(POLL_INTERVAL / 10).await;
        }
        let (ended, log) = (
            Instant::now(),
            self.cluster.members[chosen].log().split_off(logged),
        );
        let code = status.and_then(|status| status.code());
        if code != Some(1) || !log.contains("No space left on device") {
            let reason = format!("unexpected exit on a full disk: status {status:?}, log: {log}");
            return Err(Failure::Product(reason));
        }
        self.hold(hold).await;
        self.disk()?.free()?;
        self.cluster.members[chosen].restart();
        self.await_healthy().await;
        self.stop_for_restart(chosen).await?;
        if let Some(disk) = self.cluster.disk.take() {
            disk.restore()?;
        }
        self.cluster.members[chosen].restart();
        let since = |from: Instant| ended.saturating_duration_since(from).as_millis();
        Ok(format!(
            "member {chosen} exited {} ms after its disk filled up, {} ms after logging the error",
            since(filled),
            since(error_logged_at.unwrap_or(ended))
        ))
    }
}
