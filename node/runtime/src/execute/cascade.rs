//! Finds the dependents that must be deleted before an object can be replaced.

use std::sync::Arc;

use anneal_definition::Evaluator;
use anneal_provider_core::{CallContext, Registry};
use anneal_resource::cascade::{ReplacementCascade, may_cascade};
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_store::replica::Replica;

use super::executor::Executor;
use super::outcome;

/// A blocking function, supplied by the planner, that asks providers which dependents would be
/// replaced along with the named resource. Returns an error message if that cannot be determined at
/// the moment.
pub type CascadeLookup =
    fn(&dyn Evaluator, &Registry, &Replica, StackId, &Text) -> Result<ReplacementCascade, String>;

/// If `result` is `NeedsReplace`, adds the dependents that must be replaced along with the object.
/// Other results are returned unchanged.
pub(super) async fn add_dependents(
    shared: &Executor,
    ctx: &CallContext,
    (stack, instance): (StackId, InstanceId),
    mut result: ActionResult,
) -> ActionResult {
    let ActionResult::NeedsReplace {
        may_share_name,
        cascade: along,
        ..
    } = &mut result
    else {
        return result;
    };
    let replica = shared.replica.clone();
    if !replica.read(|state| may_cascade(state, instance, *may_share_name)) {
        return result;
    }
    let registry = Arc::clone(&shared.env.registry);
    let replaced_along = shared.env.replaced_along;
    let evaluator = Arc::clone(&shared.env.evaluator);
    let name = ctx.resource.clone();
    let planning = tokio::task::spawn_blocking(move || {
        replaced_along(&*evaluator, &registry, &replica, stack, &name)
    });
    let found = tokio::select! {
        found = planning => found.unwrap_or_else(|error| Err(error.to_string())),
        reason = super::call::wait_for_abort(ctx) => Err(reason.to_owned()),
    };
    let found = match found {
        Ok(found) => found,
        Err(reason) => {
            return outcome::transient_failure(format!(
                "the resource must be replaced, but the dependents to delete first could not \
                 be determined: {reason}"
            ));
        }
    };
    match found.create_first {
        Some(dependent) if found.forces_delete_first => {
            return outcome::permanent_failure(format!(
                "conflicting replacement order: this resource must be deleted before it is \
                 recreated, but its dependent {dependent} cannot be deleted until a new \
                 {dependent} exists. Use the same replacement_policy for both resources"
            ));
        }
        // A dependent uses `create_first`, so this object must be replaced in that order too. Clear
        // `may_share_name`, which would cause the old object to be deleted first. Terraform
        // propagates `create_before_destroy` in the same way.
        Some(_) => *may_share_name = false,
        None => {}
    }
    // Report the dependents that will be replaced regardless of the replacement order, because some
    // may be protected against replacement.
    *along = found.instances;
    result
}
