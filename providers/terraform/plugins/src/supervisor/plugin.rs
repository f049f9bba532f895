//! Decides when to restart a plugin process, and retires the old process.
//!
//! Most providers read credential files only when they are configured, so only a new process picks
//! up renewed credentials. A process is never replaced while it changes an object, because the
//! locks with which a provider serializes conflicting calls do not extend to another process.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use anneal_provider_core::provider_log::Level;
use bytes::Bytes;
use prost::Message as _;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};
use tonic::Status;

use super::busy::{ActivityCounter, ActivityGuard};
use super::message::Lifetime;
use super::process::PluginProcess;
use crate::diagnostics::{error_summary, is_authentication_error};
use crate::wire::{
    ApplyResourceChangeResponse, DiagnosticsResponse, ImportResourceStateResponse,
    PlanResourceChangeResponse, ReadDataSourceResponse, ReadResourceResponse,
};

/// Number of authentication failures after which a process is replaced. A single failure may be a
/// fluke. The failures need not be consecutive, because many calls succeed without using the
/// credentials.
pub(super) const AUTH_FAILURES_MAX: u32 = 2;
/// After a plugin restart, the old process keeps running until its reads finish. This is the
/// maximum number of such old processes. Each can use hundreds of MiB, so further restarts are
/// postponed at this limit.
pub(super) const RETIRING_MAX: usize = 3;

/// A plugin process and the state that determines when to restart it.
pub(super) struct Plugin {
    pub(super) process: PluginProcess,
    lifetime: Lifetime,
    started: Instant,
    /// When the process started, or when the last attempt to replace it failed.
    last_restart: Mutex<Instant>,
    auth_failures: AtomicU32,
    /// The stack's revision when the process started.
    revision: u64,
    has_sent_schemas: OnceCell<()>,
    calls: ActivityCounter,
    /// The calls that change an object.
    writes: ActivityCounter,
    /// The writes that must not be stopped. See [`super::cancel`].
    wanted: ActivityCounter,
    is_stopped: AtomicBool,
}

/// Whether a call can change an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

/// A handle to a plugin process for the duration of a call. After a restart, the old process is
/// stopped only when all its handles have been dropped.
pub(super) struct PluginGuard {
    pub(super) plugin: Arc<Plugin>,
    _call: ActivityGuard,
    _write: Option<ActivityGuard>,
    /// Keeps the process from being stopped during a write.
    pub(super) wanted: Option<ActivityGuard>,
}

/// A plugin's response to a call.
pub(super) struct PluginResponse {
    pub(super) bytes: Bytes,
    pub(super) is_auth_failure: bool,
}

impl Plugin {
    pub(super) fn new(process: PluginProcess, lifetime: Lifetime, revision: u64) -> Arc<Self> {
        Arc::new(Self {
            process,
            lifetime,
            started: Instant::now(),
            last_restart: Mutex::new(Instant::now()),
            auth_failures: AtomicU32::new(0),
            revision,
            has_sent_schemas: OnceCell::new(),
            calls: ActivityCounter::default(),
            writes: ActivityCounter::default(),
            wanted: ActivityCounter::default(),
            is_stopped: AtomicBool::new(false),
        })
    }

    pub(super) fn guard(self: &Arc<Self>, access: Access) -> PluginGuard {
        PluginGuard {
            plugin: Arc::clone(self),
            _call: self.calls.begin(),
            _write: (access == Access::Write).then(|| self.writes.begin()),
            wanted: (access == Access::Write).then(|| self.wanted.begin()),
        }
    }

    /// Returns whether the process has received `Stop`. Such a process must serve no new call,
    /// because some providers cancel every later call too.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Sends `Stop` once the process runs no wanted change, and kills the process once no response
    /// to a change is awaited. Only that ends a cancelled call which ignores its context.
    pub(super) async fn stop_when_unwanted(self: Arc<Self>) {
        self.wanted.idle().await;
        if self.is_stopped.swap(true, Ordering::Relaxed) {
            return;
        }
        let path = match self.process.version {
            5 => "/tfplugin5.Provider/Stop",
            _ => "/tfplugin6.Provider/StopProvider",
        };
        let kill = async {
            self.writes.idle().await;
            self.process.kill().await;
        };
        // The response to `Stop` makes no difference, and may never arrive.
        let _ = tokio::join!(self.process.call(path, Bytes::new()), kill);
    }

    /// Asks the process for its schemas once, and discards them. Plugins that were built with
    /// releases of the plugin framework before 1.4.1 know their resource types only afterwards.
    pub(super) async fn request_schemas(&self) -> Result<(), Status> {
        let path = match self.process.version {
            5 => "/tfplugin5.Provider/GetSchema",
            _ => "/tfplugin6.Provider/GetProviderSchema",
        };
        let request = async || self.process.call(path, Bytes::new()).await.map(drop);
        self.has_sent_schemas
            .get_or_try_init(request)
            .await
            .copied()
    }

    /// Returns whether the process must be replaced before it serves the stack's `revision`, and
    /// logs at `level`.
    pub(super) fn is_outdated(&self, revision: u64, level: Option<Level>) -> bool {
        (self.revision < revision || self.process.log_level() != level) && self.writes.is_idle()
    }

    pub(super) fn may_restart(&self) -> bool {
        let last = self.last_restart.lock();
        let age = last.unwrap_or_else(PoisonError::into_inner).elapsed();
        age >= self.lifetime.min && self.writes.is_idle()
    }

    pub(super) fn needs_restart(&self) -> bool {
        let is_rejected = self.auth_failures.load(Ordering::Relaxed) >= AUTH_FAILURES_MAX;
        self.may_restart() && (is_rejected || self.started.elapsed() >= self.lifetime.max)
    }

    pub(super) fn postpone_restart(&self) {
        let last = self.last_restart.lock();
        *last.unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// Stops a plugin process that has been replaced, after waiting for its running calls to
    /// finish. `permit` counts towards the limit on such processes, and is released at the end.
    pub(super) async fn retire(self: Arc<Self>, permit: Option<OwnedSemaphorePermit>) {
        self.calls.idle().await;
        self.process.stop().await;
        drop(permit);
    }
}

impl PluginGuard {
    /// Forwards a call, and counts the response if it reports an authentication failure.
    pub(super) async fn call(&self, path: &str, request: Bytes) -> Result<PluginResponse, Status> {
        let bytes = self.plugin.process.call(path, request).await?;
        let is_auth_failure = is_auth_failure(path, bytes.clone());
        if is_auth_failure {
            self.plugin.auth_failures.fetch_add(1, Ordering::Relaxed);
        }
        Ok(PluginResponse {
            bytes,
            is_auth_failure,
        })
    }
}

fn is_auth_failure(path: &str, response: Bytes) -> bool {
    let diagnostics = match path.rsplit('/').next().unwrap_or_default() {
        // The plugin may cache a configuration error, so a retry in the same process may never
        // succeed. Count every such error as an authentication failure, because those failures
        // restart the plugin.
        "Configure" | "ConfigureProvider" => {
            let response = DiagnosticsResponse::decode(response);
            return response.is_ok_and(|it| error_summary(&it.diagnostics).is_some());
        }
        "ReadResource" => ReadResourceResponse::decode(response).map(|it| it.diagnostics),
        "ReadDataSource" => ReadDataSourceResponse::decode(response).map(|it| it.diagnostics),
        "PlanResourceChange" => {
            PlanResourceChangeResponse::decode(response).map(|it| it.diagnostics)
        }
        "ApplyResourceChange" => {
            ApplyResourceChangeResponse::decode(response).map(|it| it.diagnostics)
        }
        "ImportResourceState" => {
            ImportResourceStateResponse::decode(response).map(|it| it.diagnostics)
        }
        _ => return false,
    };
    error_summary(&diagnostics.unwrap_or_default()).is_some_and(|it| is_authentication_error(&it))
}
