//! A running plugin process and the state that belongs to that process.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anneal_terraform::wire::{
    CloseEphemeralResourceRequest, Diagnostic, RenewEphemeralResourceRequest, RenewalTime, Severity,
};
use anneal_terraform::{CallError, ChildPlugin, ReadSource};
use anneal_tf_value::Value;
use tokio::sync::OnceCell;

use super::known_build::KnownBuild;
use super::lock;
use super::pool::Origin;
use super::reads::KeptReads;

/// How long a provider may take to renew or close an ephemeral resource.
const EPHEMERAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A Terraform ephemeral resource, such as a temporary credential, that the provider has opened.
/// Holds the request that will close the resource, and the time of its next renewal.
pub(super) struct OpenEphemeral {
    pub(super) close: CloseEphemeralResourceRequest,
    pub(super) renew_at: Option<RenewalTime>,
}

pub(super) struct Session {
    pub(super) process: ChildPlugin,
    pub(super) origin: Origin,
    pub(super) started: Instant,
    /// The provider configuration assigned to this plugin process. Once set, the process cannot
    /// serve a different configuration.
    pub(super) config: OnceLock<Value>,
    /// Set together with `config`. Passes the reads to the actions of a local command.
    pub(super) read_source: OnceLock<Option<ReadSource>>,
    pub(super) has_sent_schemas: OnceCell<()>,
    pub(super) build: Arc<KnownBuild>,
    /// The diagnostics that the provider returned when it was configured. A process is configured
    /// only once.
    pub(super) configuration: OnceCell<Vec<Diagnostic>>,
    /// The open ephemeral resources, in the order of their opening.
    pub(super) ephemerals: Mutex<Vec<OpenEphemeral>>,
    pub(super) reads: Mutex<KeptReads>,
}

impl Session {
    pub(super) fn new(process: ChildPlugin, origin: Origin, build: Arc<KnownBuild>) -> Self {
        Self {
            process,
            origin,
            started: Instant::now(),
            config: OnceLock::new(),
            read_source: OnceLock::new(),
            has_sent_schemas: OnceCell::new(),
            build,
            configuration: OnceCell::new(),
            ephemerals: Mutex::default(),
            reads: Mutex::default(),
        }
    }

    /// Returns whether the process is unconfigured or has exactly this configuration.
    pub(super) fn accepts(&self, config: &Value) -> bool {
        self.config.get().is_none_or(|own| own == config)
    }

    /// Converts the error of a call to a message, which includes the output of a crashed plugin.
    pub(super) async fn response<T>(&self, result: Result<T, CallError>) -> Result<T, String> {
        match result {
            Ok(response) => Ok(response),
            Err(error) => Err(self.process.describe(&error).await),
        }
    }

    /// Renews the ephemeral resources that are due. Returns `false` if a renewal has failed. The
    /// caller must not open or close a resource meanwhile.
    pub(super) async fn renew_ephemerals(&self) -> bool {
        let now = UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs()
            .cast_signed();
        let mut open = std::mem::take(&mut *lock(&self.ephemerals));
        let mut is_renewed = true;
        for resource in &mut open {
            if resource.renew_at.take_if(|at| at.seconds <= now).is_none() {
                continue;
            }
            let request = RenewEphemeralResourceRequest {
                type_name: resource.close.type_name.clone(),
                private: resource.close.private.clone(),
            };
            let renewal = self.process.client().renew_ephemeral(&request);
            let is_error = |it: &Diagnostic| it.severity() != Severity::Warning;
            match tokio::time::timeout(EPHEMERAL_TIMEOUT, renewal).await {
                Ok(Ok(response)) if !response.diagnostics.iter().any(is_error) => {
                    resource.close.private = response.private;
                    resource.renew_at = response.renew_at;
                }
                _ => is_renewed = false,
            }
        }
        *lock(&self.ephemerals) = open;
        is_renewed
    }

    /// Closes all open ephemeral resources, newest first. Errors and timeouts are ignored, because
    /// the run that used the resources has already finished.
    pub(super) async fn close_ephemerals(&self) {
        let open = std::mem::take(&mut *lock(&self.ephemerals));
        for resource in open.iter().rev() {
            let closing = self.process.client().close_ephemeral(&resource.close);
            let _ = tokio::time::timeout(EPHEMERAL_TIMEOUT, closing).await;
        }
    }
}
