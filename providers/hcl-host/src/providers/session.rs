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

/// Maximum number of remembered provider configurations. A plan validates up to two for each
/// provider block: with unknown variables, and with their values.
const MAX_ACCEPTED_CONFIGS: usize = 64;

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
    /// The provider configurations that passed validation, with their warnings, oldest first. The
    /// plugin SDK checks the schemas of all resource types in that call, which is slow for AWS.
    accepted_configs: Mutex<Vec<(Value, Vec<Diagnostic>)>>,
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
            accepted_configs: Mutex::default(),
        }
    }

    /// Returns whether the process is unconfigured or has exactly this configuration.
    pub(super) fn accepts(&self, config: &Value) -> bool {
        self.config.get().is_none_or(|own| own == config)
    }

    /// Returns the warnings about a provider configuration that the process has already accepted.
    pub(super) fn accepted_config(&self, config: &Value) -> Option<Vec<Diagnostic>> {
        let accepted = lock(&self.accepted_configs);
        let (_, warnings) = accepted.iter().find(|(other, _)| other == config)?;
        Some(warnings.clone())
    }

    pub(super) fn remember_accepted_config(&self, config: &Value, warnings: Vec<Diagnostic>) {
        let mut accepted = lock(&self.accepted_configs);
        if accepted.len() == MAX_ACCEPTED_CONFIGS {
            accepted.remove(0);
        }
        accepted.push((config.clone(), warnings));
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
