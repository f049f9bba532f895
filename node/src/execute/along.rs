//! Completes the answer that an object has to be replaced: with the objects that have to go before it.

use std::sync::Arc;

use anneal_provider::CallContext;
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::{InstanceId, StackId};

use super::verdict;
use super::walk::Shared;
use crate::preview::{may_take_along, replaced_along};

/// Any other result stays as it is.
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
    let name = ctx.resource.clone();
    let asked =
        tokio::task::spawn_blocking(move || replaced_along(&registry, &replica, stack, &name));
    let found = tokio::select! {
        found = asked => found.unwrap_or_else(|error| Err(error.to_string())),
        why = super::call::over(ctx) => Err(why.to_owned()),
    };
    match found {
        // As with Terraform's `create_before_destroy`, which holds for all that a resource stands on.
        Ok(found) if found.create_first => *may_share_name = false,
        Ok(found) => *along = found.instances,
        Err(why) => {
            return verdict::not_now(format!(
                "it has to be replaced, and what has to go before it can't be told: {why}"
            ));
        }
    }
    result
}
