//! Gives the calls of a Terraform configuration what their run has brought, such as credentials.

use std::sync::Arc;

use anneal_provider_core::sandbox::Run;
use anneal_provider_core::{Failure, FailureClass};
use anneal_resource::sandbox::RunPurpose;
use anneal_statemachine::id::StackId;
use anneal_store::replica::Replica;
use tokio::task::spawn_blocking;

use super::request::ProviderEnv;

/// Returns what the stack's current run adds to the sandbox of its namespace.
pub(crate) async fn current(
    replica: &Replica,
    env: &ProviderEnv,
    stack: StackId,
    purpose: RunPurpose,
) -> Run {
    if !replica.read(|state| {
        state
            .stack(stack)
            .is_some_and(|it| it.row.semantics().applies_in_runs)
    }) {
        return Run::default();
    }
    let runs = Arc::clone(&env.runs);
    let run = spawn_blocking(move || runs.current(stack, purpose)).await;
    run.unwrap_or_else(|error| {
        let failure = Failure::nothing_done(FailureClass::Transient, error.to_string());
        Run {
            credentials: Some(Err(failure)),
            ..Run::default()
        }
    })
}
