//! A running plugin process and the state that belongs to that process.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use anneal_hcl_value::Value;
use anneal_terraform::wire::{CloseEphemeralResourceRequest, Diagnostic, IdentitySchema};
use anneal_terraform::{CallError, ChildPlugin};
use tokio::sync::OnceCell;

use super::lock;
use super::pool::Origin;

/// How long a provider may take to close an ephemeral resource at the end of a run.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Session {
    pub(super) process: ChildPlugin,
    pub(super) origin: Origin,
    pub(super) started: Instant,
    /// The provider configuration for which the process is reserved.
    pub(super) config: OnceLock<Value>,
    pub(super) has_sent_schemas: OnceCell<()>,
    /// The identity schemas by resource type, requested when an object first has an identity.
    pub(super) identities: OnceCell<BTreeMap<String, IdentitySchema>>,
    /// The diagnostics of the only request to configure the process.
    pub(super) configuration: OnceCell<Vec<Diagnostic>>,
    /// The open ephemeral resources, in the order of their opening.
    pub(super) ephemerals: Mutex<Vec<CloseEphemeralResourceRequest>>,
}

impl Session {
    pub(super) fn new(process: ChildPlugin, origin: Origin) -> Self {
        Self {
            process,
            origin,
            started: Instant::now(),
            config: OnceLock::new(),
            has_sent_schemas: OnceCell::new(),
            identities: OnceCell::new(),
            configuration: OnceCell::new(),
            ephemerals: Mutex::default(),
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

    /// Closes the ephemeral resources. A failure cannot change the result of the run any more.
    pub(super) async fn close_ephemerals(&self) {
        let open = std::mem::take(&mut *lock(&self.ephemerals));
        for request in open.iter().rev() {
            let closing = self.process.client().close_ephemeral(request);
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
        }
    }
}
