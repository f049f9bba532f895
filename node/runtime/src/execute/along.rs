//! Completes the answer that an object has to be replaced: with the objects that have to go before it.

use std::sync::Arc;

use anneal_definition::Evaluator;
use anneal_provider::{CallContext, Registry};
use anneal_resource::along::{Along, may_take_along};
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_store::replica::Replica;

use super::verdict;
use super::walk::Shared;

/// Asks the providers which dependents are replaced along with the named resource. The planner
/// supplies this function. It blocks, and returns a message if the answer cannot be determined now.
pub type ReplacedAlong =
    fn(&dyn Evaluator, &Registry, &Replica, StackId, &Text) -> Result<Along, String>;

/// Adds the dependents to an answer that demands a replacement. Any other result stays as it is.
pub(super) async fn complete(
    shared: &Shared,
    ctx: &CallContext,
    (stack, instance): (StackId, InstanceId),
    mut result: ActionResult,
) -> ActionResult {
    let ActionResult::NeedsReplace {
        may_share_name,
        along,
        ..
    } = &mut result
    else {
        return result;
    };
    let replica = shared.replica.clone();
    if !replica.read(|state| may_take_along(state, instance, *may_share_name)) {
        return result;
    }
    let registry = Arc::clone(&shared.surroundings.registry);
    let replaced_along = shared.surroundings.replaced_along;
    let evaluator = Arc::clone(&shared.surroundings.evaluator);
    let name = ctx.resource.clone();
    let asked = tokio::task::spawn_blocking(move || {
        replaced_along(&*evaluator, &registry, &replica, stack, &name)
    });
    let found = tokio::select! {
        found = asked => found.unwrap_or_else(|error| Err(error.to_string())),
        why = super::call::over(ctx) => Err(why.to_owned()),
    };
    let found = match found {
        Ok(found) => found,
        Err(why) => {
            return verdict::not_now(format!(
                "it has to be replaced, and what has to go before it can't be told: {why}"
            ));
        }
    };
    match found.create_first {
        Some(above) if found.must_go_first => {
            return verdict::refused(format!(
                "it has to be replaced, and can't be deleted first: {above} stands on it, and is to stay until its own successor \
                 is there. Give both the same replacement_policy"
            ));
        }
        // As with Terraform's `create_before_destroy`, which holds for all that a resource stands on.
        Some(_) => *may_share_name = false,
        None => {}
    }
    // Also if they don't go first: one of them may be protected.
    *along = found.instances;
    result
}
