//! Calls that only look at objects, for somebody who waits for a preview.

use std::{sync::Arc, time::Duration};

use anneal_provider::{BootTime, CallContext, Failure, Provider, default_host_dir};
use anneal_resource::{config::Configured, secrets::masked};
use anneal_statemachine::command::Definition;
use anneal_store::replica::Replica;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::walk::Walk;

/// Reads under way at a time.
pub(super) const AT_A_TIME: usize = 32;
/// How long one object may take to answer.
const READ_WITHIN: Duration = Duration::from_secs(60);

impl Walk<'_> {
    /// Makes such a call of the provider of a definition. Its failure is in words, without the provider's secrets.
    pub(super) async fn ask<T>(
        &self,
        resource: &str,
        definition: &Definition,
        call: impl AsyncFnOnce(&dyn Provider, &CallContext) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let type_name = &*definition.type_name;
        let provider = self.provider(type_name);
        let provider = provider.ok_or(format!("this member has no provider of {type_name}"))?;
        let configured = self.configured(definition);
        let (_lease, lease) = watch::channel(BootTime::NEVER);
        let ctx = looking(self.replica(), resource, &configured, READ_WITHIN, lease);
        match tokio::time::timeout(READ_WITHIN, call(&**provider, &ctx)).await {
            Ok(answer) => answer.map_err(|failure| masked(failure.message, &configured.secrets)),
            Err(_) => Err(format!("no answer within {} s", READ_WITHIN.as_secs())),
        }
    }
}

/// The context of such a call. Nothing is made or changed in it, so no instance and no lease stands behind it.
pub(super) fn looking(
    replica: &Replica,
    resource: &str,
    configured: &Configured,
    within: Duration,
    lease: watch::Receiver<BootTime>,
) -> CallContext {
    CallContext {
        instance_id: "preview".to_owned(),
        idempotency_key: "preview".to_owned(),
        fencing_token: 0,
        host_bound: false,
        stack: "preview".into(),
        resource: resource.into(),
        not_after: BootTime::now().after(within),
        lease,
        cancel: CancellationToken::new(),
        host_dir: Arc::from(default_host_dir()),
        seals: replica.host_seals(),
        signal_url: Arc::default(),
        config: Arc::clone(&configured.config),
        nested_id: None,
        progress: None,
    }
}
