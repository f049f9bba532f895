//! The control runtime: the threads that carry Raft, leases and health checks.
//!
//! Users' work can keep a thread busy for seconds: it evaluates templates, starts processes and
//! syncs files. That work runs on the runtime that started the member, so that it cannot cost the
//! member an election or its lease. Tasks on the control runtime must do none of these things.

use std::{io, num::NonZero, panic::resume_unwind, thread::available_parallelism};

use anneal_provider_core::blocking::CONTROL_THREAD;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Applying a large log entry occupies one thread, so heartbeats need another.
const MIN_THREADS: usize = 2;
/// Enough to encrypt the traffic of a busy member.
const MAX_THREADS: usize = 4;

/// The control runtime of one member.
pub(super) struct ControlRuntime {
    handle: Handle,
    stop: CancellationToken,
}

/// Shuts a runtime down without blocking, which async code must not do.
struct ShutdownOnDrop(Option<Runtime>);

impl Drop for ShutdownOnDrop {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl ControlRuntime {
    /// Starts the threads. They end together with the current runtime, or on [`Self::stop`].
    pub(super) fn start() -> io::Result<Self> {
        let cores = available_parallelism().map_or(1, NonZero::get);
        let runtime = Builder::new_multi_thread()
            .worker_threads(cores.clamp(MIN_THREADS, MAX_THREADS))
            .thread_name(CONTROL_THREAD)
            .enable_all()
            .build()?;
        let (handle, stop) = (runtime.handle().clone(), CancellationToken::new());
        let (runtime, stopped) = (ShutdownOnDrop(Some(runtime)), stop.clone());
        tokio::spawn(async move {
            stopped.cancelled().await;
            drop(runtime);
        });
        Ok(Self { handle, stop })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `future`, and every task that it spawns, on the control runtime.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let joined = self.handle.spawn(future).await;
        joined.map_err(|error| match error.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            Err(cancelled) => io::Error::other(cancelled),
        })
    }

    /// Returns a guard that stops the runtime unless it is disarmed.
    pub(super) fn stop_on_drop(&self) -> DropGuard {
        self.stop.clone().drop_guard()
    }

    pub(super) fn stop(&self) {
        self.stop.cancel();
    }
}
