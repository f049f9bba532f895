//! Crashes a member at a failpoint, to hit narrow windows between two steps that an external kill
//! would almost always miss. Requires a binary built with failpoints.

use std::{
    os::unix::process::ExitStatusExt,
    time::{Duration, Instant},
};

use anneal_client::v1;
use rustix::process::Signal;
use tokio::time::sleep;

use super::{
    super::run::{KEEP_ENTRIES, POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind, Requirement,
};

/// The activity that makes a member reach a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trigger {
    /// Ordinary client traffic reaches the failpoint, whether or not the member is the leader.
    Load,
    /// The member handles client requests as the leader.
    Lead,
    /// The member is elected leader.
    Elect,
    /// The member is the leader while another member starts up and registers its engine.
    Register,
    /// The member receives a checkpoint, because the log entries that it missed while down have
    /// been purged.
    Receive,
}

/// A place in the member's code at which to inject a crash.
///
/// `trigger` is the activity that makes the member reach this code. `passes` is the range for how
/// many times the code runs normally before the crash.
#[derive(Clone, Copy, Debug)]
struct Failpoint {
    name: &'static str,
    trigger: Trigger,
    passes: (u64, u64),
}

const fn point(name: &'static str, trigger: Trigger, max_passes: u64) -> Failpoint {
    Failpoint {
        name,
        trigger,
        passes: (0, max_passes + 1),
    }
}

const POINTS: [Failpoint; 27] = [
    point("log_before_write", Trigger::Load, 150),
    point("log_before_flush", Trigger::Load, 150),
    point("log_before_watermark", Trigger::Load, 150),
    point("log_before_answer", Trigger::Load, 150),
    point("vote_before_save", Trigger::Elect, 0),
    point("vote_saved", Trigger::Elect, 0),
    point("purge_before_write", Trigger::Load, 1),
    point("purged", Trigger::Load, 1),
    point("apply_begins", Trigger::Load, 150),
    point("apply_mid_group", Trigger::Load, 10),
    point("group_applied", Trigger::Load, 150),
    point("rows_written", Trigger::Load, 150),
    point("checkpoint_unflushed", Trigger::Load, 1),
    point("checkpoint_unnamed", Trigger::Load, 1),
    point("checkpoint_named", Trigger::Load, 1),
    point("checkpoint_half_removed", Trigger::Load, 1),
    point("checkpoint_half_received", Trigger::Receive, 2),
    point("checkpoint_received", Trigger::Receive, 0),
    point("install_unnamed", Trigger::Receive, 0),
    point("install_named", Trigger::Receive, 0),
    point("installed", Trigger::Receive, 0),
    point("assign_proposed", Trigger::Lead, 10),
    point("report_received", Trigger::Lead, 10),
    point("report_decided", Trigger::Lead, 10),
    point("registered", Trigger::Register, 0),
    point("call_begins", Trigger::Load, 10),
    point("call_ended", Trigger::Load, 10),
];

/// Time limit for a member to crash after its failpoint has been enabled.
const CRASH_TIMEOUT: Duration = Duration::from_secs(90);

/// Time limit for a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

/// Minimum interval between leadership transfer requests, since the previous transfer may still be
/// in progress.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for the cluster's log to advance so far that a stopped member needs a
/// checkpoint to catch up.
const LAG_TIMEOUT: Duration = Duration::from_secs(90);

/// Time to wait for a log purge. The leader checks for purgeable entries once per second.
const PURGE_DELAY: Duration = Duration::from_millis(1_500);

/// Maximum attempts to force a checkpoint transfer. An attempt fails if the member can still catch
/// up from the log.
const ATTEMPTS: usize = 3;

/// How often to restart another member while waiting for the leader to crash at a failpoint in
/// engine registration. Each restart sends the leader a new registration.
const REGISTER_INTERVAL: Duration = Duration::from_secs(8);

pub(super) fn kinds() -> Vec<FaultKind> {
    let kind = |point: Failpoint| {
        FaultKind::new(
            format!("die_at_{}", point.name),
            &[Requirement::Failpoints],
            move |run, hold| Box::pin(run.die_at(point, hold)),
        )
    };
    POINTS.map(kind).to_vec()
}

/// Checks that the failpoints in the binary are exactly those in [`POINTS`].
pub(in crate::chaos) fn check_failpoints(available: &[String]) -> Result<(), String> {
    let planned = |name: &String| POINTS.iter().any(|point| point.name == name);
    if let Some(name) = available.iter().find(|name| !planned(name)) {
        return Err(format!("no fault is defined for failpoint {name}"));
    }
    let available = |point: &&Failpoint| !available.iter().any(|name| name == point.name);
    match POINTS.iter().find(available) {
        Some(point) => Err(format!("the binary has no failpoint {}", point.name)),
        None => Ok(()),
    }
}

impl Run {
    async fn die_at(&mut self, point: Failpoint, hold: Duration) -> Result<FaultEvidence, Failure> {
        let passes = self.chance.between(point.passes.0, point.passes.1);
        let armed = match passes {
            0 => format!("{}=return(die)", point.name),
            passes => format!("{}={passes}*off->return(die)", point.name),
        };
        let chosen = self.follower().await?;
        match point.trigger {
            Trigger::Receive => {
                self.crash_during_checkpoint_transfer(chosen, &armed)
                    .await?
            }
            trigger => {
                self.stop_for_restart(chosen).await?;
                self.cluster.members[chosen].restart_with_failpoints(&armed);
                self.drive_to_crash(chosen, trigger).await?;
            }
        }
        self.hold(hold).await;
        self.cluster.members[chosen].restart();
        Ok(format!(
            "member {chosen} crashed at the failpoint after {passes} passes"
        ))
    }

    /// Stops a member with either SIGTERM or SIGKILL, so that the caller can restart it.
    pub(super) async fn stop_for_restart(&mut self, chosen: usize) -> Result<(), Failure> {
        if self.chance.per_mille(500) {
            return self.kill_now(chosen);
        }
        self.cluster.members[chosen].signal(Signal::TERM);
        match self.await_exit(chosen).await {
            Some(status) if status.success() => Ok(()),
            ended => {
                let reason =
                    format!("member {chosen} did not exit cleanly after SIGTERM: {ended:?}");
                Err(Failure::Product(reason))
            }
        }
    }

    /// Waits until member `chosen` crashes at its enabled failpoint. Meanwhile, provokes the
    /// activity that `trigger` describes, for example by making the member the leader.
    async fn drive_to_crash(&mut self, chosen: usize, trigger: Trigger) -> Result<(), Failure> {
        let began = Instant::now();
        let (mut registered, mut requested_at): (Option<Instant>, _) = (None, None);
        loop {
            if self.has_crashed(chosen)? {
                return Ok(());
            }
            if began.elapsed() > CRASH_TIMEOUT {
                return Err(format!("the member did not crash within {CRASH_TIMEOUT:?}").into());
            }
            let leads =
                trigger != Trigger::Load && self.poll_leadership(chosen, &mut requested_at).await;
            let due = registered.is_none_or(|at| at.elapsed() > REGISTER_INTERVAL);
            if leads && trigger == Trigger::Register && due {
                let mut others = (0..self.cluster.members.len()).filter(|n| *n != chosen);
                let other = others
                    .next_back()
                    .ok_or("no other member is available to register")?;
                self.kill_now(other)?;
                self.cluster.members[other].restart();
                registered = Some(Instant::now());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether the member has crashed at its failpoint. An exit for any other reason is
    /// reported as a bug in Anneal.
    pub(super) fn has_crashed(&mut self, chosen: usize) -> Result<bool, Failure> {
        match self.cluster.members[chosen].exit_status() {
            None => Ok(false),
            Some(status) if status.signal() == Some(Signal::KILL.as_raw()) => Ok(true),
            Some(status) => {
                let reason = format!("member {chosen} exited unexpectedly: {status}");
                Err(Failure::Product(reason))
            }
        }
    }

    /// Returns whether `chosen` is the leader. If not, requests a leadership transfer, at most once
    /// per [`TRANSFER_INTERVAL`].
    async fn poll_leadership(&self, chosen: usize, requested_at: &mut Option<Instant>) -> bool {
        let Ok(reply) = self.client.members(false).await else {
            return false;
        };
        let address = self.cluster.members[chosen].address();
        let Some(member) = reply.members.iter().find(|m| m.address == address) else {
            return false;
        };
        if member.id == reply.leader {
            return true;
        }
        if requested_at.is_some_and(|at| at.elapsed() < TRANSFER_INTERVAL) {
            return false;
        }
        *requested_at = Some(Instant::now());
        let request = v1::MemberVerbRequest {
            member: member.id,
            ..Default::default()
        };
        // Ignore errors. A member that has just restarted cannot become leader until it has caught
        // up, and a later poll repeats the request.
        let _ = self.client.transfer_leader(request).await;
        false
    }

    /// Transfers leadership to `chosen` and waits until the transfer completes.
    pub(super) async fn make_leader(&self, chosen: usize) -> Result<(), Failure> {
        let began = Instant::now();
        let mut requested_at = None;
        while !self.poll_leadership(chosen, &mut requested_at).await {
            if began.elapsed() > TRANSFER_TIMEOUT {
                return Err(format!("leadership did not move to member {chosen}").into());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Crashes a member while it receives a checkpoint. To force the transfer, the member is killed
    /// first and restarted with the failpoint only after the entries that it missed have been
    /// purged.
    async fn crash_during_checkpoint_transfer(
        &mut self,
        chosen: usize,
        armed: &str,
    ) -> Result<(), Failure> {
        for _ in 0..ATTEMPTS {
            let purged_index = self.leave_behind(chosen).await?;
            self.cluster.members[chosen].restart_with_failpoints(armed);
            let began = Instant::now();
            while began.elapsed() < CRASH_TIMEOUT {
                if self.has_crashed(chosen)? {
                    return Ok(());
                }
                if let Ok(client) = self.client_of(chosen)
                    && let Ok(status) = client.cluster_status(true).await
                    && status.last_log_index >= purged_index
                {
                    // The member caught up without crashing. The leader still had the missing log
                    // entries and sent no checkpoint, so the failpoint was not reached. Start
                    // another attempt.
                    break;
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Err("the member never received a checkpoint".into())
    }

    /// Kills a member and waits until the leader has purged entries that the member lacks. Returns
    /// the index up to which the log was purged.
    async fn leave_behind(&mut self, chosen: usize) -> Result<u64, Failure> {
        let status = self.client_of(chosen)?.cluster_status(true).await;
        let end = status.map_err(|error| error.to_string())?.last_log_index;
        self.kill_now(chosen)?;
        let began = Instant::now();
        let purged_index = loop {
            let leader = self.leader().await?;
            let status = self.client_of(leader)?.cluster_status(true).await;
            let checkpoint = status.map_or(0, |status| status.snapshot_index);
            if checkpoint > end + KEEP_ENTRIES {
                break checkpoint - KEEP_ENTRIES;
            }
            if began.elapsed() > LAG_TIMEOUT {
                return Err("the load is too low to make a member fall behind the log".into());
            }
            sleep(POLL_INTERVAL).await;
        };
        self.hold(PURGE_DELAY).await;
        Ok(purged_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_with_different_failpoints_is_rejected() {
        let mut available: Vec<_> = POINTS.iter().map(|one| one.name.to_owned()).collect();
        assert_eq!(check_failpoints(&available), Ok(()));
        available.push("new".to_owned());
        assert!(check_failpoints(&available).is_err());
        available.truncate(POINTS.len() - 1);
        assert!(check_failpoints(&available).is_err());
    }
}
