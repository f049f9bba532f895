//! Connects the dispatcher to the planner, so that neither has to depend on the other.

use anneal_planner::submitter::Submitter;
use anneal_runtime::dispatch::AutoReviser;
use anneal_statemachine::id::StackId;
use anneal_store::replica::Leadership;
use async_trait::async_trait;

/// Lets the dispatcher ask the submitter to roll back a stack, or to recompile its template once
/// deferred values are known.
pub(super) struct Revisions(pub(super) Submitter);

#[async_trait]
impl AutoReviser for Revisions {
    async fn roll_back(&self, _: &Leadership, stack: StackId) -> Result<(), String> {
        self.0.roll_back_failed(stack).await
    }

    async fn expand(&self, _: &Leadership, stack: StackId) -> Result<bool, String> {
        let expanded = self.0.propose_expansion(stack).await;
        expanded.map_err(|refused| refused.to_string())
    }
}
