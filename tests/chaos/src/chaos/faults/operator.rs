//! Operator procedures under load, using the documented commands: replacing a lost machine,
//! draining a member, and growing and shrinking the cluster.

use std::time::{Duration, Instant};

use anneal_client::v1;
use tokio::time::sleep;

use super::{
    super::run::{HANG_GUARD, POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind,
};
use anneal_test_harness::CommandOutput;

/// Name of the fault that grows a single-member cluster to three voters.
pub(in crate::chaos) const GROW_AND_SHRINK: &str = "grow_and_shrink";

/// Number of voters to which a single-member cluster grows.
pub(in crate::chaos) const GROWN_VOTERS: usize = 3;

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Lose a voter's machine, join a new member, and swap it in with `cluster replace`.
        FaultKind::new("replace_member", &[], |run, _| {
            Box::pin(run.replace_member())
        }),
        // Drain a member, wait until its engine is idle, then undrain the member.
        FaultKind::new("drain", &[], |run, hold| Box::pin(run.drain_for(hold))),
        // Add two voters, then remove them again. A single-member cluster first grows permanently
        // to three voters.
        FaultKind::new(GROW_AND_SHRINK, &[], |run, hold| {
            Box::pin(run.grow_and_shrink(hold))
        }),
    ]
}

impl Run {
    /// Runs a CLI command and retries on failure, as an operator would. All commands used here are
    /// safe to repeat.
    pub(in crate::chaos) async fn command(&self, args: &[&str]) -> Result<String, Failure> {
        let began = Instant::now();
        loop {
            let CommandOutput { code, out, err } = self.command_once(args).await?;
            if code == 0 {
                return Ok(out);
            }
            if began.elapsed() > HANG_GUARD {
                let args = args.join(" ");
                return Err(Failure::Product(format!(
                    "`anneal {args}` kept failing with exit code {code}: {out}{err}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a CLI command once and returns its output, even on failure. The load continues in the
    /// meantime.
    pub(in crate::chaos) async fn command_once(
        &self,
        args: &[&str],
    ) -> Result<CommandOutput, Failure> {
        let anneal = self.cluster.anneal();
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        let ended = tokio::task::spawn_blocking(move || {
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            anneal.run(&args)
        });
        Ok(ended
            .await
            .map_err(|e| format!("failed to run a command: {e}"))?)
    }

    async fn replace_member(&mut self) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_voter();
        let old = self.member_info(chosen).await?.id;
        self.kill_now(chosen)?;
        self.cluster.restart_as_new_member(chosen);
        self.grant_load();
        let within = format!("{}s", HANG_GUARD.as_secs());
        let id = old.to_string();
        let mut replace = vec!["cluster", "replace", &id, "--within", &within];
        let new;
        if self.settings.learners > 0 {
            // Name the new member explicitly with `--by`. Otherwise, `cluster replace` could pick
            // one of the existing learners.
            new = self.await_replacement(old, chosen).await?.to_string();
            replace.extend(["--by", &new]);
        }
        let CommandOutput { code, out, err } = self.command_once(&replace).await?;
        let members = self.client.members(false).await;
        let members = members.map_err(|error| Failure::Product(error.to_string()))?;
        let is_listed = members.members.iter().any(|member| member.id == old);
        match (code, is_listed) {
            (0, false) => Ok(format!("member {old} was lost; {}", out.trim())),
            _ => Err(Failure::Product(format!(
                "`cluster replace {old}` exited with code {code}: {out}{err}; members: {:?}",
                members.members
            ))),
        }
    }

    /// Waits until a new member has joined at `position`, and returns its id. The old member is
    /// still listed under the same address.
    async fn await_replacement(&self, old: u64, position: usize) -> Result<u64, Failure> {
        let address = self.cluster.members[position].address();
        let began = Instant::now();
        loop {
            let members = self.client.members(false).await;
            let members = members.map(|reply| reply.members).unwrap_or_default();
            let is_new =
                |candidate: &&v1::Member| candidate.address == address && candidate.id != old;
            if let Some(new) = members.iter().find(is_new) {
                return Ok(new.id);
            }
            if began.elapsed() > HANG_GUARD {
                let reason = format!("no new member joined at {address}: {members:?}");
                return Err(Failure::Product(reason));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn drain_for(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.any_member();
        let member = self.member_info(chosen).await?.id;
        let id = member.to_string();
        self.command(&["cluster", "drain", &id, "--wait=60s"])
            .await?;
        let began = Instant::now();
        while began.elapsed() < hold && !self.stop.is_requested() {
            self.grant_load();
            if let Some(engine) = self.engine_of(member).await
                && engine.in_flight > 0
            {
                let reason =
                    format!("member {member} is drained but still runs actions: {engine:?}");
                return Err(Failure::Product(reason));
            }
            sleep(POLL_INTERVAL).await;
        }
        self.command(&["cluster", "undrain", &id]).await?;
        let began = Instant::now();
        while self
            .engine_of(member)
            .await
            .is_none_or(|candidate| candidate.in_flight == 0)
        {
            self.grant_load();
            if self.stop.is_requested() {
                return Ok(format!("member {member} was drained"));
            }
            if began.elapsed() > HANG_GUARD {
                let reason =
                    format!("member {member} is back in service but receives no assignments");
                return Err(Failure::Product(reason));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(format!(
            "member {member} was drained and runs actions again"
        ))
    }

    async fn engine_of(&self, member: u64) -> Option<v1::Engine> {
        let engines = self.client.engines(false).await.ok()?;
        engines
            .into_iter()
            .find(|candidate| candidate.member_id == member)
    }

    async fn grow_and_shrink(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let began_with = self.settings.members;
        if began_with < GROWN_VOTERS {
            self.join(GROWN_VOTERS - began_with).await?;
            self.settings.members = GROWN_VOTERS;
            self.client = self.client_of_all()?;
            self.await_healthy().await;
        }
        let stay = self.cluster.members.len();
        let changed = async {
            let joined = self.join(2).await?;
            self.hold(hold).await;
            for member in &joined {
                self.remove(*member).await?;
            }
            Ok(joined)
        };
        let changed: Result<_, Failure> = changed.await;
        while self.cluster.members.len() > stay {
            self.cluster.discard(self.cluster.members.len() - 1);
        }
        let joined = changed?;
        let voters = self.settings.members;
        Ok(format!(
            "grew from {began_with} to {} voters and shrank to {voters}: {joined:?} joined \
             and were removed",
            voters + joined.len()
        ))
    }

    /// Adds `count` members at once, and returns their ids when all are voters.
    async fn join(&mut self, count: usize) -> Result<Vec<u64>, Failure> {
        let flags = self.settings.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let first = self.cluster.members.len();
        for _ in 0..count {
            self.cluster.add(&flags);
        }
        let mut joined = Vec::new();
        for position in first..first + count {
            let member = self.member_info(position).await?.id;
            self.await_role(member, "voter").await?;
            joined.push(member);
        }
        Ok(joined)
    }
}
