//! The leader's task for a single stack, which decides when to make an attempt.

use std::{sync::Arc, time::Duration};

use anneal_planner::configuration::publication::{progress, settled_version};
use anneal_proto::stored::v1::publication::Outcome;
use anneal_statemachine::{StateMachine, id::StackId};
use anneal_store::replica::Leadership;
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, sleep, timeout_at},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Context,
    attempt::{Attempt, Ending, Work},
};

/// The delay after the first unsuccessful attempt, which doubles with each further attempt.
const FIRST_DELAY: Duration = Duration::from_millis(250);
/// The longest delay while someone else holds the lock. An apply may be waiting.
const MAX_LOCKED_DELAY: Duration = Duration::from_secs(10);
const MAX_FAILED_DELAY: Duration = Duration::from_secs(120);
/// Number of failed attempts that are repeated before a failure is reported.
const UNREPORTED_FAILURES: u32 = 2;
/// The least time between two checks of a stack, each of which may visit all of its instances.
const CHECK_DELAY: Duration = Duration::from_millis(50);

pub(crate) struct Worker {
    pub(crate) context: Context,
    pub(crate) leadership: Leadership,
    pub(crate) stack: StackId,
    pub(crate) wake: Arc<Notify>,
    /// Limits the concurrent attempts of the stack's namespace.
    pub(crate) turns: Arc<Semaphore>,
}

impl Worker {
    pub(crate) async fn run(self) {
        let (mut attempted, mut retry_at) = (None, Instant::now());
        let (mut attempts, mut failures) = (0_u32, 0_u32);
        loop {
            let is_last = self.context.finish.is_cancelled();
            let is_open = (self.context.gate.as_ref()).is_none_or(|is_open| is_open(self.stack));
            let work = is_open
                .then(|| self.context.replica.read(|state| self.due(state, is_last)))
                .flatten();
            if work != attempted {
                (attempts, failures, retry_at) = (0, 0, Instant::now());
                attempted.clone_from(&work);
            }
            if let Some(work) = work.clone().filter(|_| Instant::now() >= retry_at) {
                let reports_failure = is_last || failures >= UNREPORTED_FAILURES;
                let ending = self.attempt(work, reports_failure).await;
                let limit = if ending == Ending::Failed {
                    MAX_FAILED_DELAY
                } else {
                    MAX_LOCKED_DELAY
                };
                let delay = FIRST_DELAY.saturating_mul(2_u32.saturating_pow(attempts));
                retry_at = Instant::now() + delay.min(limit);
                attempts += 1;
                failures += u32::from(ending == Ending::Failed);
            }
            if is_last {
                return;
            }
            sleep(CHECK_DELAY).await;
            let woken = async {
                match work {
                    Some(_) => drop(timeout_at(retry_at, self.wake.notified()).await),
                    None if is_open => self.wake.notified().await,
                    // The gate opens without a log entry, so it is polled.
                    None => {}
                }
            };
            self.context.finish.run_until_cancelled(woken).await;
        }
    }

    fn due(&self, state: &StateMachine, is_last: bool) -> Option<Work> {
        let (row, progress) = (state.stack(self.stack)?.row, progress(state, self.stack)?);
        let is_withdrawn = row.abandoning || !row.options.publishes_state;
        // A cluster restored from a backup starts paused, and may be a copy of a running cluster.
        if state.is_paused() && !(is_withdrawn && progress.lock_id.is_empty()) {
            return None;
        }
        if is_withdrawn {
            return Some(Work::Withdraw);
        }
        // With local state, unfinished work stops when the command exits.
        let version = if is_last && self.context.gate.is_some() {
            state.objects_version(self.stack)
        } else {
            settled_version(state, self.stack)
        };
        let Some(version) = version else {
            // An apply can take hours, during which an earlier leader's lock would block Terraform.
            let may_hold_lock = !progress.lock_id.is_empty();
            return may_hold_lock.then_some(Work::Unlock);
        };
        let is_final = matches!(progress.outcome(), Outcome::Published | Outcome::Conflict);
        let is_done = is_final && progress.version == version && progress.lock_id.is_empty();
        (!is_done).then_some(Work::Publish(version))
    }

    /// Runs an attempt on a thread that may block. Dropping the future cancels the attempt.
    async fn attempt(&self, work: Work, reports_failure: bool) -> Ending {
        let _turn = self.turns.acquire().await;
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let (context, leadership, stack) =
            (self.context.clone(), self.leadership.clone(), self.stack);
        let task = tokio::task::spawn_blocking(move || {
            Attempt::new(&context, &leadership, stack)?.run(work, reports_failure, &cancel)
        });
        task.await.ok().flatten().unwrap_or(Ending::Failed)
    }
}
