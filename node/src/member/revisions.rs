//! Connects the dispatcher to the planner, so that neither has to depend on the other.

use anneal_changes::submitter::Submitter;
use anneal_runtime::dispatch::AutoReviser;
use anneal_statemachine::id::StackId;
use anneal_store::replica::Leadership;
use async_trait::async_trait;

/// Adapts `Submitter` to the `AutoReviser` trait. The dispatcher uses this trait to roll back
/// failed stacks, and to recompile a template when a value that it needs becomes known.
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
