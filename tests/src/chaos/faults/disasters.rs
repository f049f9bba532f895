//! Disasters: more is lost than a cluster survives, and an operator has a new one begin with what is left. Each happens once, after
//! everything else.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::time::sleep;

use super::{
    super::{
        era::Anew,
        record::now_ns,
        run::{HANG_GUARD, LOOK_EVERY, Run},
    },
    Failure, Kind, Need, Seen,
};
use crate::{cloud::now_us, judge::Beginning};

/// Looks in a row that have to find no call.
const QUIET_LOOKS: u32 = 3;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        // All machines are lost but one voter's, whose files the new cluster begins with.
        Kind::new("lose_quorum", &[Need::Level], |run, hold| {
            Box::pin(run.lose_quorum(hold))
        }),
        // All machines are lost, and there is a backup.
        Kind::new("restore", &[Need::Level], |run, hold| {
            Box::pin(run.restore(hold))
        }),
    ]
}

impl Run {
    async fn lose_quorum(&mut self, hold: Duration) -> Result<Seen, Failure> {
        self.archive_before_disaster().await;
        let survivor = self.any_member_that_votes();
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
        let begun = self.begun(&["recover", "--data-dir", &directory]).await?;
        if begun.index < status.last_log_index {
            return Err(Failure::Product(format!(
                "the survivor had {} entries, and the new cluster begins with {}",
                status.last_log_index, begun.index
            )));
        }
        let anew = Anew {
            at_us: self.nothing_is_left().await,
            known_until_ns: now_ns(),
            ..begun
        };
        let Beginning { index, .. } = anew.beginning();
        self.cluster.members[survivor].restart();
        self.go_on_anew(before, anew, survivor).await?;
        Ok(format!(
            "all but member {survivor} were lost, and a new cluster went on from index {index}"
        ))
    }

    async fn restore(&mut self, hold: Duration) -> Result<Seen, Failure> {
        let file = self.cluster.dir().join(format!("{}.backup", now_us()));
        let file = file.to_string_lossy().into_owned();
        let whole_until_ns = now_ns();
        self.command(&["cluster", "backup", &file]).await?;
        let known_until_ns = now_ns();
        self.command(&["cluster", "inspect", &file]).await?;
        // Writes acknowledged from here on are not in the backup.
        self.await_progress().await;
        self.hold(hold).await;
        self.archive_before_disaster().await;
        for member in 0..self.cluster.members.len() {
            self.kill_now(member)?;
        }
        let before = self.end_era().await?;

        let fresh = self.cluster.dir().join(format!("restored-{}", now_us()));
        let directory = fresh.to_string_lossy();
        let restore = ["restore", &file, "--data-dir", &directory];
        let begun = self.begun(&restore).await?;
        let anew = Anew {
            at_us: self.nothing_is_left().await,
            whole_until_ns,
            known_until_ns,
            ..begun
        };
        let Beginning { index, .. } = anew.beginning();
        let first = self.any_member_that_votes();
        self.cluster.members[first].start_anew(fresh, Vec::new());
        self.go_on_anew(before, anew, first).await?;
        Ok(format!(
            "all was lost, and a new cluster went on from a backup with index {index}"
        ))
    }

    /// Archives the event history, then grants more writes so that some are in flight when the
    /// cluster is destroyed.
    async fn archive_before_disaster(&mut self) {
        self.archive_history().await;
        self.grant_load();
    }

    /// Waits for the calls that the provider got from members before they were killed, and gives the time then. They outlive their
    /// engines, and would be taken for calls of the next cluster.
    async fn nothing_is_left(&self) -> u64 {
        let began = Instant::now();
        // One that is on its way has no file yet.
        let mut quiet = 0;
        while quiet < QUIET_LOOKS && began.elapsed() < HANG_GUARD {
            sleep(LOOK_EVERY).await;
            quiet = if self.plugins.is_busy() { 0 } else { quiet + 1 };
        }
        now_us()
    }

    /// Has a new cluster begin; what it says that it begins with.
    async fn begun(&self, words: &[&str]) -> Result<Anew, Failure> {
        let credentials = self.cluster.credentials();
        let key = credentials.map(|credentials| credentials.encryption_key_file());
        let mut all = [&["cluster"], words, &["-o", "json"]].concat();
        if let Some(key) = &key {
            all.extend(["--encryption-key-file", key]);
        }
        let answer = self.command_once(&all).await?;
        let said: Value = serde_json::from_str(&answer.out).unwrap_or_default();
        match (answer.code, said["last_log_index"].as_u64()) {
            (0, Some(index)) => Ok(Anew {
                cluster_id: said["cluster_id"].as_str().unwrap_or_default().to_owned(),
                index,
                ..Anew::default()
            }),
            _ => Err(Failure::Product(format!(
                "`anneal {}`: {answer:?}",
                all.join(" ")
            ))),
        }
    }
}
