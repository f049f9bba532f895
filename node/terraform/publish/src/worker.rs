//! The leader's task for a single stack, which decides when to make an attempt.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anneal_changes::configuration::publication::{
    blocking_outcome, is_destroyed, progress, settled_version,
};
use anneal_proto::stored::v1::publication::Outcome;
use anneal_statemachine::{StateMachine, id::StackId};
use anneal_store::{publication::awaits_backend_lock, replica::Leadership};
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

/// Tells a worker to check its stack.
#[derive(Default)]
pub(crate) struct Wake {
    notify: Notify,
    /// Whether the stack's objects or its record may have changed since the last check.
    has_changed: AtomicBool,
}

impl Wake {
    pub(crate) fn wake(&self, has_changed: bool) {
        self.has_changed.fetch_or(has_changed, Ordering::SeqCst);
        self.notify.notify_one();
    }
}

pub(crate) struct Worker {
    pub(crate) context: Context,
    pub(crate) leadership: Leadership,
    pub(crate) stack: StackId,
    pub(crate) wake: Arc<Wake>,
    /// Limits the concurrent attempts of the stack's namespace.
    pub(crate) turns: Arc<Semaphore>,
}

impl Worker {
    pub(crate) async fn run(self) {
        let (mut attempted, mut retry_at) = (None, Instant::now());
        let (mut attempts, mut failures) = (0_u32, 0_u32);
        let (mut is_idle, mut had_outcome) = (false, false);
        loop {
            is_idle &= !self.wake.has_changed.swap(false, Ordering::SeqCst);
            let is_last = self.context.finish.is_cancelled();
            let is_open = (self.context.gate.as_ref()).is_none_or(|is_open| is_open(self.stack));
            let checked_ms = self.leadership.state_ms();
            let due = |state: &StateMachine| self.due(state, is_last, &mut is_idle);
            let work = is_open.then(|| self.context.replica.read(due)).flatten();
            // A plan asks for an immediate attempt by clearing the outcome's version.
            let has_outcome = work.is_some() && self.has_outcome();
            let is_requested = std::mem::replace(&mut had_outcome, has_outcome) && !has_outcome;
            if work != attempted || is_requested {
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
                let notified = self.wake.notify.notified();
                match work {
                    Some(_) => drop(timeout_at(retry_at, notified).await),
                    None if is_open => match self.next_failed_retry(checked_ms) {
                        Some(due_at) => drop(timeout_at(due_at, notified).await),
                        None => notified.await,
                    },
                    // The gate opens without a log entry, so it is polled.
                    None => {}
                }
            };
            self.context.finish.run_until_cancelled(woken).await;
        }
    }

    fn has_outcome(&self) -> bool {
        let progress = (self.context.replica).read(|state| progress(state, self.stack));
        progress.is_some_and(|progress| !progress.version.is_empty())
    }

    /// Returns when the stack will need the lock to retry a failed action, if that is after
    /// `checked_ms`. No log entry marks that time.
    fn next_failed_retry(&self, checked_ms: u64) -> Option<Instant> {
        let due_ms = (self.context.replica).read(|state| state.failed_retry_ms(self.stack))?;
        let wait = Duration::from_millis(due_ms.saturating_sub(self.leadership.state_ms()));
        (due_ms > checked_ms).then(|| Instant::now() + wait)
    }

    /// Returns the work that is due. `is_idle` remembers that the stack's objects need no attempt, so
    /// that an unchanged stack's instances are not visited again.
    fn due(&self, state: &StateMachine, is_last: bool, is_idle: &mut bool) -> Option<Work> {
        let (view, progress) = (state.stack(self.stack)?, progress(state, self.stack)?);
        let (row, was_idle) = (view.row, std::mem::take(is_idle));
        let is_withdrawn = row.abandoning || !row.options.publishes_state;
        // A cluster restored from a backup starts paused, and may be a copy of a running cluster.
        if state.is_paused() && !(is_withdrawn && progress.lock_id.is_empty()) {
            return None;
        }
        if is_withdrawn {
            return Some(Work::Withdraw);
        }
        let is_retry_due = || {
            (state.failed_retry_ms(self.stack))
                .is_some_and(|due_ms| due_ms <= self.leadership.state_ms())
        };
        if !is_last && !is_destroyed(state, self.stack) && (view.can_progress || is_retry_due()) {
            let awaits_lock = awaits_backend_lock(state, self.stack, self.leadership.nonce);
            let is_stopped = blocking_outcome(state, self.stack) == Some(Outcome::Conflict);
            return (awaits_lock && !is_stopped).then_some(Work::Lock(row.revision));
        }
        if was_idle && !is_last {
            *is_idle = true;
            return None;
        }
        // With local state, unfinished work stops when the command exits.
        let version = if is_last && self.context.gate.is_some() {
            state.objects_version(self.stack)
        } else {
            settled_version(state, self.stack)
        }?;
        let is_final = matches!(progress.outcome(), Outcome::Published | Outcome::Conflict);
        *is_idle = is_final && progress.version == version && progress.lock_id.is_empty();
        (!*is_idle).then_some(Work::Publish(version))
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
