//! Reporting of fatal errors, such as a storage failure or the exit of an essential background
//! task.
//!
//! The component that hits the error reports it here. The member's owner waits for the report and
//! exits the process. This module does not depend on the failing components.

use std::{
    any::Any,
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::FutureExt;
use tokio::{sync::watch, task::JoinHandle};

use super::Replica;

/// Shared slot for a fatal error. Only the first error is kept, since later errors usually result
/// from it.
#[derive(Clone, Debug)]
pub(super) struct FatalErrorSlot {
    error: watch::Sender<Option<String>>,
    is_excluded: Arc<AtomicBool>,
}

impl FatalErrorSlot {
    pub(super) fn new() -> Self {
        Self {
            error: watch::Sender::new(None),
            is_excluded: Arc::default(),
        }
    }

    pub(super) fn report(&self, why: impl Display) {
        self.error.send_if_modified(|error| {
            let first = error.is_none();
            if first {
                anneal_telemetry::error!(%why, "this member cannot continue");
                *error = Some(why.to_string());
            }
            first
        });
    }

    pub(super) async fn error(&self) -> String {
        let mut error = self.error.subscribe();
        let error = error.wait_for(Option::is_some).await;
        let error = error.expect("`self` keeps the sender alive");
        error
            .clone()
            .expect("`wait_for` ensured that the value is set")
    }
}

impl Replica {
    /// Reports a fatal error, which causes the process to exit. Row read failures are reported
    /// automatically.
    pub fn fail(&self, reason: impl Display) {
        self.inner.fatal.report(reason);
    }

    /// Reports a fatal error for a member that is no longer part of its cluster. Restarting the
    /// member would fail in the same way.
    pub fn fail_excluded(&self, reason: impl Display) {
        self.inner.fatal.is_excluded.store(true, Ordering::Release);
        self.fail(reason);
    }

    /// Returns whether this member failed because it is no longer part of its cluster.
    pub fn is_excluded(&self) -> bool {
        self.inner.fatal.is_excluded.load(Ordering::Acquire)
    }

    /// Waits for a fatal error and returns its message. Never completes after a requested shutdown.
    pub async fn failed(&self) -> String {
        tokio::select! {
            biased;
            stopped = self.stopped() => match stopped {
                Some(reason) => reason,
                None => std::future::pending().await,
            },
            reason = self.inner.fatal.error() => reason,
        }
    }

    /// Supervises an essential task that must run until the replica stops or the task is aborted. A
    /// panic or an early exit is a fatal error.
    pub fn supervise(&self, name: &'static str, task: JoinHandle<()>) {
        self.spawn_supervisor(name, task, Self::fail_on_unexpected_exit);
    }

    /// Like [`Self::supervise`], but the task may finish normally. Only a panic is fatal.
    pub fn supervise_finite(&self, name: &'static str, task: JoinHandle<()>) {
        self.spawn_supervisor(name, task, |_, _| {});
    }

    fn spawn_supervisor(&self, name: &'static str, task: JoinHandle<()>, on_exit: fn(&Self, &str)) {
        let replica = self.clone();
        tokio::spawn(async move {
            match task.await {
                Ok(()) => on_exit(&replica, name),
                Err(error) => {
                    if let Ok(panic) = error.try_into_panic() {
                        replica.fail(format_args!(
                            "{name} has panicked: {}",
                            panic_message(&*panic)
                        ));
                    }
                }
            }
        });
    }

    fn fail_on_unexpected_exit(&self, name: &str) {
        // Background tasks exit when Raft stops, so an exit is unexpected only while Raft is
        // running.
        if self.stopped().now_or_never().is_none() {
            self.fail(format_args!("{name} exited unexpectedly"));
        }
    }
}

/// Extracts the message from a panic payload.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no panic message")
}
