//! Upgrade and downgrade faults. Members can switch between the released build and the current
//! build as long as the cluster stays at the released build's feature level. Once the level is
//! raised, they can no longer be downgraded.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::{task::spawn_blocking, time::sleep};

use super::{
    super::run::{POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind, Requirement,
};
use anneal_test_harness::Build;

/// Time limit for a new feature level to take effect.
const RAISE_LEVEL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const UPGRADE: &str = "upgrade";
pub(super) const DOWNGRADE: &str = "downgrade";
pub(super) const RAISE_LEVEL: &str = "raise_level";
pub(super) const TOO_OLD: &str = "too_old";

pub(super) fn kinds() -> Vec<FaultKind> {
    const BUILDS: &[Requirement] = &[Requirement::Released];
    vec![
        // During a large change, stop a member that runs the released build and restart it on the
        // current build, keeping its data directory.
        FaultKind::new(UPGRADE, BUILDS, |run, hold| {
            Box::pin(async move {
                let (released, current) = run.settings.builds()?;
                run.replace_build(&released, current, hold).await
            })
        }),
        // Downgrade a member from the current build to the previous release. The cluster's feature
        // level cannot be raised while any member runs that release.
        FaultKind::new(DOWNGRADE, BUILDS, |run, hold| {
            Box::pin(async move {
                let (released, current) = run.settings.builds()?;
                let seen = run.replace_build(&current, released, hold).await?;
                run.check_level_cannot_be_raised().await?;
                Ok(seen)
            })
        }),
        // The operator raises the feature level once all members run the current build.
        FaultKind::new(RAISE_LEVEL, BUILDS, |run, _| Box::pin(run.raise_level())),
        // Restart a member on the previous release after the cluster's feature level has been
        // raised. The old binary must refuse to start.
        FaultKind::new(TOO_OLD, BUILDS, |run, hold| {
            Box::pin(run.start_too_old(hold))
        }),
    ]
}

impl Run {
    /// Switches a random member from build `from` to build `to` by restarting it with the same data
    /// directory. A large change is submitted first, so that the restart interrupts work in
    /// progress.
    async fn replace_build(
        &mut self,
        from: &Build,
        to: Build,
        hold: Duration,
    ) -> Result<FaultEvidence, Failure> {
        let members = self.cluster.members.iter().enumerate();
        let of_build = members.filter(|(_, member)| member.build() == from);
        let of_build: Vec<_> = of_build.map(|(position, _)| position).collect();
        let chosen = self.chance.choose(&of_build).copied();
        let chosen = chosen.ok_or("no member runs the build to be replaced")?;
        let member_info = self.member_info(chosen).await?;
        self.change_large().await;
        self.stop_for_restart(chosen).await?;
        self.hold(hold).await;
        let binary = to.binary.display().to_string();
        self.cluster.build = to.clone();
        self.cluster.members[chosen].restart_with_build(to);
        Ok(format!(
            "member {} restarted with {binary}; was leader: {}",
            member_info.id, member_info.is_leader
        ))
    }

    /// Runs a CLI command and returns its JSON output.
    async fn command_json(&self, args: &'static [&'static str]) -> Result<Value, String> {
        let anneal = self.cluster.anneal();
        let response = spawn_blocking(move || anneal.json(args)).await;
        response.map_err(|error| error.to_string())?
    }

    async fn level(&self) -> Result<u64, String> {
        let status = self.command_json(&["cluster", "status"]).await?;
        let level = status["feature_level"].as_u64();
        level.ok_or_else(|| format!("no feature level in {status}"))
    }

    /// Checks that `cluster upgrade` does not raise the feature level while a member does not
    /// support the next level.
    async fn check_level_cannot_be_raised(&self) -> Result<(), Failure> {
        let before = self.level().await?;
        let response = self.command_json(&["cluster", "upgrade"]).await;
        let after = self.level().await?;
        if after == before {
            return Ok(());
        }
        Err(Failure::Product(format!(
            "the feature level was raised from {before} to {after}, which a member does not \
             support: {response:?}"
        )))
    }

    async fn raise_level(&mut self) -> Result<FaultEvidence, Failure> {
        let before = self.level().await?;
        let began = Instant::now();
        let mut response = self.command_json(&["cluster", "upgrade"]).await;
        loop {
            match self.level().await {
                Ok(level) if level > before => {
                    return Ok(format!("raised the feature level from {before} to {level}"));
                }
                seen if began.elapsed() > RAISE_LEVEL_TIMEOUT => {
                    return Err(Failure::Product(format!(
                        "the feature level did not rise from {before} within \
                         {RAISE_LEVEL_TIMEOUT:?} (now {seen:?}); `cluster upgrade` returned \
                         {response:?}"
                    )));
                }
                _ => sleep(POLL_INTERVAL).await,
            }
            if response.is_err() {
                // Retry, because the cluster may have briefly had no leader.
                response = self.command_json(&["cluster", "upgrade"]).await;
            }
        }
    }

    async fn start_too_old(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let (released, current) = self.settings.builds()?;
        let chosen = self.any_member();
        self.stop_for_restart(chosen).await?;
        self.cluster.members[chosen].restart_with_build(released);
        let output = self.expect_startup_failure(chosen).await?;
        self.hold(hold).await;
        self.cluster.members[chosen].restart_with_build(current);
        Ok(format!(
            "member {chosen} refused to start on the released build: {output}"
        ))
    }
}
