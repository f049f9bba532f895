//! Process faults: SIGKILL, SIGSTOP and SIGTERM.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::time::sleep;

use super::{
    super::{
        recovery::LossKind,
        run::{HANG_GUARD, POLL_INTERVAL, Run},
    },
    Failure, FaultEvidence, FaultKind, Requirement,
};

/// Maximum delay between two kills in `kill_quorum`, in milliseconds.
const KILLS_APART_MS: u64 = 500;

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Kill a member with SIGKILL, and restart it later.
        FaultKind::new("kill_leader", &[], |run, hold| {
            Box::pin(async move {
                let leader = run.leader().await?;
                run.kill(leader, hold).await
            })
        }),
        FaultKind::new("kill_follower", &[], |run, hold| {
            Box::pin(async move {
                let follower = run.follower().await?;
                run.kill(follower, hold).await
            })
        }),
        FaultKind::new("kill_learner", &[Requirement::Learner], |run, hold| {
            Box::pin(async move { run.kill(run.learner(), hold).await })
        }),
        // Kill voters in sequence until the cluster loses its quorum.
        FaultKind::new("kill_quorum", &[], |run, hold| {
            Box::pin(run.kill_quorum(hold))
        }),
        // Kill all members at once.
        FaultKind::new("kill_all", &[], |run, hold| Box::pin(run.kill_all(hold))),
        // Send SIGSTOP, wait until the member's lease has expired, then send SIGCONT.
        FaultKind::new("freeze_leader", &[], |run, hold| {
            Box::pin(async move {
                let leader = run.leader().await?;
                run.freeze(leader, hold).await
            })
        }),
        FaultKind::new("freeze_follower", &[], |run, hold| {
            Box::pin(async move {
                let follower = run.follower().await?;
                run.freeze(follower, hold).await
            })
        }),
        FaultKind::new("freeze_learner", &[Requirement::Learner], |run, hold| {
            Box::pin(async move { run.freeze(run.learner(), hold).await })
        }),
        // Stop a member with SIGTERM, then restart it.
        FaultKind::new("restart", &[], |run, hold| Box::pin(run.restart_one(hold))),
    ]
}

impl Run {
    /// Sends SIGKILL to a member. Fails if the member has already exited.
    pub(super) fn kill_now(&mut self, member: usize) -> Result<(), Failure> {
        let member = &mut self.cluster.members[member];
        if member.has_exited() {
            let address = member.address();
            return Err(Failure::Product(format!("{address} exited unexpectedly")));
        }
        member.kill();
        Ok(())
    }

    /// Waits until a newly started member exits with code 1, and returns its output.
    pub(super) async fn expect_startup_failure(
        &mut self,
        chosen: usize,
    ) -> Result<String, Failure> {
        let began = Instant::now();
        loop {
            let member = &mut self.cluster.members[chosen];
            let (ended, output) = (member.exit_status(), member.current_log());
            match ended {
                Some(status) if status.code() == Some(1) => return Ok(output),
                None if began.elapsed() < HANG_GUARD => sleep(POLL_INTERVAL).await,
                ended => {
                    let reason = format!(
                        "member {chosen} should have refused its data directory; exit \
                         status: {ended:?}, output: {output}"
                    );
                    return Err(Failure::Product(reason));
                }
            }
        }
    }

    async fn kill(&mut self, chosen: usize, hold: Duration) -> Result<FaultEvidence, Failure> {
        let member_info = self.member_info(chosen).await?;
        let since = Instant::now();
        self.kill_now(chosen)?;
        self.track_loss(LossKind::Killed, member_info, since, &[])
            .await;
        self.hold(hold).await;
        self.cluster.members[chosen].restart();
        Ok(format!("member {} was killed", member_info.id))
    }

    async fn kill_quorum(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let mut order: Vec<_> = (0..self.settings.members).collect();
        self.chance.shuffle(&mut order);
        let rest = order.split_off(self.settings.members / 2 + 1);
        for (n, member) in order.iter().enumerate() {
            if n > 0 {
                let apart = self.chance.between(0, KILLS_APART_MS);
                self.hold(Duration::from_millis(apart)).await;
            }
            self.kill_now(*member)?;
        }
        let since = Instant::now();
        for member in &rest {
            let answered = self.client_of(*member)?.cluster_status(false).await;
            if let Ok(status) = answered {
                let reason = format!("a read succeeded without a quorum: {status:?}");
                return Err(Failure::Product(reason));
            }
        }
        self.hold(hold.saturating_sub(since.elapsed())).await;
        for member in &order {
            self.cluster.members[*member].restart();
        }
        Ok(format!(
            "members {order:?} were killed, and {rest:?} rejected reads"
        ))
    }

    async fn kill_all(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let all = self.cluster.members.len();
        for member in 0..all {
            self.kill_now(member)?;
        }
        self.hold(hold).await;
        for member in &mut self.cluster.members {
            member.restart();
        }
        Ok(format!("{all} members were killed"))
    }

    async fn freeze(&mut self, chosen: usize, hold: Duration) -> Result<FaultEvidence, Failure> {
        let member_info = self.member_info(chosen).await?;
        self.cluster.members[chosen].signal(Signal::STOP);
        let since = Instant::now();
        while !self.cluster.members[chosen].is_stopped() {
            if since.elapsed() > HANG_GUARD {
                return Err(format!("member {chosen} did not stop after SIGSTOP").into());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.track_loss(LossKind::Frozen, member_info, since, &[])
            .await;
        self.hold(self.settings.lease_expiry_wait() + hold).await;
        let successor = if member_info.is_leader {
            Some(self.await_new_leader(&member_info, &[]).await?)
        } else {
            None
        };
        let frozen_ms = since.elapsed().as_millis();
        self.cluster.members[chosen].signal(Signal::CONT);
        let id = member_info.id;
        Ok(match successor {
            None => format!("member {id} was frozen for {frozen_ms} ms"),
            Some(next) => {
                format!("member {id} was frozen for {frozen_ms} ms, and {next} became leader")
            }
        })
    }

    async fn restart_one(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_member();
        self.cluster.members[chosen].signal(Signal::TERM);
        match self.await_exit(chosen).await {
            None => self.violation("a member did not exit in time after SIGTERM"),
            Some(status) if status.success() => {}
            Some(status) => self.violation(&format!("a member exited with {status} after SIGTERM")),
        }
        self.hold(hold).await;
        self.cluster.members[chosen].restart();
        Ok(format!("member {chosen} was stopped and restarted"))
    }
}
