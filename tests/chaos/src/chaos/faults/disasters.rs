//! Disasters: faults that the cluster cannot survive, after which the operator bootstraps a new
//! cluster from the remaining data. Each disaster occurs once, after all other faults.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::time::sleep;

use super::{
    super::{
        era::Rebootstrap,
        record::now_ns,
        run::{HANG_GUARD, POLL_INTERVAL, Run},
    },
    Failure, FaultEvidence, FaultKind, Requirement,
};
use crate::checker::RecoveryPoint;
use anneal_test_harness::cloud::now_us;

/// Number of consecutive polls that must find no provider call in progress.
const IDLE_POLLS: u32 = 3;

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Lose every machine except one voter, and recover the cluster from that voter's data
        // directory.
        FaultKind::new("lose_quorum", &[Requirement::CurrentBuild], |run, hold| {
            Box::pin(run.lose_quorum(hold))
        }),
        // Lose every machine, and restore the cluster from a backup.
        FaultKind::new("restore", &[Requirement::CurrentBuild], |run, hold| {
            Box::pin(run.restore(hold))
        }),
    ]
}

impl Run {
    async fn lose_quorum(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        self.archive_before_disaster().await;
        let survivor = self.any_voter();
        for lost in (0..self.cluster.members.len()).filter(|n| *n != survivor) {
            self.kill_now(lost)?;
        }
        self.hold(hold).await;
        let status = self
            .client_with_long_timeout(survivor)?
            .cluster_status(true)
            .await;
        let status = status.map_err(|error| Failure::Product(error.to_string()))?;
        self.kill_now(survivor)?;
        let before = self.end_era().await?;

        let directory = self.cluster.members[survivor].data_dir().to_owned();
        let directory = directory.to_string_lossy();
        let recovered = self
            .rebootstrap_cluster(&["recover", "--data-dir", &directory])
            .await?;
        if recovered.index < status.last_log_index {
            return Err(Failure::Product(format!(
                "the survivor had {} entries, but the new cluster starts with only {}",
                status.last_log_index, recovered.index
            )));
        }
        let rebootstrap = Rebootstrap {
            at_us: self.await_provider_calls().await,
            known_until_ns: now_ns(),
            ..recovered
        };
        let RecoveryPoint { index, .. } = rebootstrap.recovery_point();
        self.cluster.members[survivor].restart();
        self.complete_recovery(before, rebootstrap, survivor)
            .await?;
        Ok(format!(
            "all members except {survivor} were lost; a new cluster recovered from index {index}"
        ))
    }

    async fn restore(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let file = self.cluster.dir().join(format!("{}.backup", now_us()));
        let file = file.to_string_lossy().into_owned();
        let whole_until_ns = now_ns();
        self.command(&["cluster", "backup", &file]).await?;
        let known_until_ns = now_ns();
        self.command(&["cluster", "inspect", &file]).await?;
        // Let the clients make more writes. These writes are not in the backup, so the restore
        // loses them.
        self.await_progress().await;
        self.hold(hold).await;
        self.archive_before_disaster().await;
        for member in 0..self.cluster.members.len() {
            self.kill_now(member)?;
        }
        let before = self.end_era().await?;

        let fresh = self.cluster.dir().join(format!("restored-{}", now_us()));
        let directory = fresh.to_string_lossy();
        let restore = [
            "restore",
            &file,
            "--data-dir",
            &directory,
            "--keep-certificates",
        ];
        let begun = self.rebootstrap_cluster(&restore).await?;
        let rebootstrap = Rebootstrap {
            at_us: self.await_provider_calls().await,
            whole_until_ns,
            known_until_ns,
            ..begun
        };
        let RecoveryPoint { index, .. } = rebootstrap.recovery_point();
        let first = self.any_voter();
        self.cluster.members[first].restart_with_data_dir(fresh, Vec::new());
        self.complete_recovery(before, rebootstrap, first).await?;
        Ok(format!(
            "all members were lost; a new cluster was restored from a backup at index {index}"
        ))
    }

    /// Archives the event history, then lets the clients send more writes, so that some are in
    /// flight when the cluster is destroyed.
    async fn archive_before_disaster(&mut self) {
        self.archive_history().await;
        self.grant_load();
    }

    /// Waits for provider calls from the killed members to finish, and returns the current time.
    /// Such calls outlive their engines, and would otherwise be attributed to the next cluster.
    async fn await_provider_calls(&self) -> u64 {
        let began = Instant::now();
        // Require several idle polls in a row. `is_busy` looks for the file in which a provider
        // call is recorded, so a single poll can miss a call that was sent but has no file yet.
        let mut quiet = 0;
        while quiet < IDLE_POLLS && began.elapsed() < HANG_GUARD {
            sleep(POLL_INTERVAL).await;
            quiet = if self.plugins.is_busy() { 0 } else { quiet + 1 };
        }
        now_us()
    }

    /// Runs `anneal cluster` with a recovery subcommand, and returns the new cluster's id and last
    /// log index.
    async fn rebootstrap_cluster(&self, args: &[&str]) -> Result<Rebootstrap, Failure> {
        let credentials = self.cluster.credentials();
        let key = credentials.map(|credentials| credentials.encryption_key_file());
        let mut all = [&["cluster"], args, &["-o", "json"]].concat();
        if let Some(key) = &key {
            all.extend(["--encryption-key-file", key]);
        }
        let answer = self.command_once(&all).await?;
        let output: Value = serde_json::from_str(&answer.out).unwrap_or_default();
        match (answer.code, output["last_log_index"].as_u64()) {
            (0, Some(index)) => Ok(Rebootstrap {
                cluster_id: output["cluster_id"].as_str().unwrap_or_default().to_owned(),
                index,
                ..Rebootstrap::default()
            }),
            _ => Err(Failure::Product(format!(
                "`anneal {}`: {answer:?}",
                all.join(" ")
            ))),
        }
    }
}
