//! Refills the clients' request quotas during a chaos run, and waits until the clients have made
//! progress.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{
    finish::lock,
    history::Outcome,
    record::lock_records,
    run::{HANG_GUARD, POLL_INTERVAL, Run},
};
use anneal_test_harness::cloud::{Fault, JournalEvent};

/// Ratio of a reader's operation quota to a writer's. Readers send requests about five times as
/// often as writers.
const READS_PER_WRITE: u32 = 5;

/// Interval for polls that are expensive for the harness or the cluster.
pub(super) const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(400);

/// Initial interval at which the harness refills the clients' request quotas while it waits for
/// progress. The interval grows over time, to relieve an overloaded cluster.
const FIRST_REGRANT: Duration = Duration::from_millis(400);

impl Run {
    /// Lets every client run a few more operations. The harness calls this when it injects a fault,
    /// while the fault is active, and during recovery. Does nothing if the run does not limit
    /// operations.
    pub(super) fn grant_load(&self) {
        let Some(writes) = self.settings.writes_per_step else {
            return;
        };
        if let Some((pacer, _)) = &self.load {
            pacer.grant(writes);
        }
        if let Some(witnesses) = &self.auxiliary_clients {
            witnesses.pacer.grant(writes * READS_PER_WRITE);
        }
    }

    /// Keeps the clients running until the cluster has acknowledged `settings.stacks` more writes.
    /// Also waits until the checkers have some replica reads and member status samples to examine.
    pub(super) async fn await_progress(&mut self) {
        self.await_writes(self.acknowledged() + self.settings.stacks)
            .await;
    }

    /// Like [`Self::await_progress`], until the current cluster has acknowledged `target` writes.
    pub(super) async fn await_writes(&mut self, target: usize) {
        let began = Instant::now();
        let mut granted_at = None;
        while !self.stop.is_requested()
            && (self.acknowledged() < target || !self.has_observations())
        {
            if began.elapsed() > HANG_GUARD {
                return self.violation(&format!("the load made no progress in {HANG_GUARD:?}"));
            }
            if granted_at
                .is_none_or(|at: Instant| at.elapsed() > began.elapsed() / 4 + FIRST_REGRANT)
            {
                self.grant_load();
                granted_at = Some(Instant::now());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Keeps the clients running until the simulated cloud has injected every kind of `Fault` into
    /// at least one API call. Gives up after [`HANG_GUARD`], and the run's report then lists the
    /// missing kinds.
    pub(super) async fn await_call_faults(&self) -> Result<(), String> {
        let began = Instant::now();
        while !self.stop.is_requested() && began.elapsed() < HANG_GUARD {
            let journal = self.cloud.journal()?;
            let occurred = |kind: &Fault| {
                journal.iter().any(
                    |record| matches!(record.what, JournalEvent::In { fault, .. } if fault == Some(*kind)),
                )
            };
            if Fault::ALL.iter().all(occurred) {
                break;
            }
            self.grant_load();
            sleep(SLOW_POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn acknowledged(&self) -> usize {
        let per_stack = self.histories.iter().map(|history| {
            let history = lock(history);
            let outcomes = history.writes.iter().map(|done| &done.outcome);
            outcomes
                .filter(|it| matches!(it, Outcome::Ok { .. }))
                .count()
        });
        per_stack.sum()
    }

    fn has_observations(&self) -> bool {
        self.auxiliary_clients.as_ref().is_none_or(|witnesses| {
            let records = lock_records(&witnesses.records);
            !records.local.is_empty() && !records.samples.is_empty()
        })
    }
}
