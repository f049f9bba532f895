//! Supplies the late inputs of Terraform configurations to provider calls: ephemeral values,
//! write-only arguments and credentials that expire.
//!
//! The member that planned a stack's revision evaluates its late inputs for all engines, because
//! that member holds the ephemeral variables and the open ephemeral resources. If that member is
//! unreachable, the leader takes its place.
//!
//! This module knows nothing about the language. Late values never enter a report to the leader.

mod progress;
mod provider;
mod relay;

use std::sync::Arc;
use std::time::Duration;

use anneal_proto::peer::v1::{
    LateInputRequest, LateInputResponse, late_inputs_server::LateInputsServer,
};
use anneal_provider_core::Registry;
use anneal_store::replica::Replica;
use async_trait::async_trait;
use tokio::task::{JoinHandle, spawn_blocking};
use tonic::service::RoutesBuilder;

use self::{provider::LateProvider, relay::Relay};
use crate::engine::Part;

/// The key under which late inputs are described, in both stack parameters and provider
/// configurations. The value is a JSON string.
///
/// Late inputs are arguments that are evaluated just before each provider call.
const LATE_KEY: &str = "$late";

/// Interval between calls of [`LateEvaluator::sweep`].
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// Evaluates late inputs on this member: Terraform arguments that are computed at call time instead
/// of being stored. All methods block.
pub trait LateEvaluator: Send + Sync {
    /// Returns the requested values, or an error message without secrets.
    fn evaluate(&self, request: &LateInputRequest) -> LateInputResponse;
    /// Renews the ephemeral resources that are still in use, and closes the others.
    fn sweep(&self);
    /// Closes all ephemeral resources and drops the cached values.
    fn close(&self);
}

/// Adds a gRPC service through which other members can use `evaluator`. Also wraps the Terraform
/// provider in `providers`, to fill in late inputs, including expiring credentials, before each
/// call.
pub fn mount(
    replica: &Replica,
    evaluator: Arc<dyn LateEvaluator>,
    providers: &mut Registry,
    routes: &mut RoutesBuilder,
) -> Arc<dyn Part> {
    let relay = Relay {
        replica: replica.clone(),
        evaluator: Arc::clone(&evaluator),
    };
    routes.add_service(LateInputsServer::new(relay.clone()));
    providers.wrap_hosted(|inner| Arc::new(LateProvider { inner, relay }));
    let task = tokio::spawn(sweep(Arc::clone(&evaluator)));
    Arc::new(Sweeper { evaluator, task })
}

async fn sweep(evaluator: Arc<dyn LateEvaluator>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let evaluator = Arc::clone(&evaluator);
        if let Err(error) = spawn_blocking(move || evaluator.sweep()).await {
            anneal_telemetry::warn!(%error, "failed to discard unused ephemeral and write-only \
                values");
        }
    }
}

struct Sweeper {
    evaluator: Arc<dyn LateEvaluator>,
    task: JoinHandle<()>,
}

#[async_trait]
impl Part for Sweeper {
    fn drain(&self) {}

    async fn idle(&self) {}

    async fn stop(&self) {
        self.task.abort();
        let evaluator = Arc::clone(&self.evaluator);
        if let Err(error) = spawn_blocking(move || evaluator.close()).await {
            anneal_telemetry::warn!(%error, "failed to close ephemeral resources");
        }
    }
}

impl Drop for Sweeper {
    fn drop(&mut self) {
        self.task.abort();
    }
}
