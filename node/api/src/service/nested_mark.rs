//! Validates a request to mark a nested template or group as healthy or unhealthy. The request
//! applies to every object inside.

use anneal_changes::submission::SubmitError;
use anneal_changes::submitter::ChangeContext;
use anneal_statemachine::{StateMachine, id::Text};

/// Maximum number of resources that a request can mark as healthy or unhealthy. A single log entry
/// updates them all, and that entry must be quick to apply.
const MAX_MARKED_RESOURCES: usize = 1000;

/// Returns whether `name` is a nested template or group with objects that can be marked healthy or
/// unhealthy.
///
/// # Errors
///
/// Returns an error if `name` contains too many resources.
pub(super) fn check(
    state: &StateMachine,
    target: &ChangeContext,
    name: &str,
) -> Result<bool, SubmitError> {
    let Some(stack) = state.stack_named(&target.namespace, &target.name) else {
        return Ok(false);
    };
    let prefix = Text::from(format!("{name}/"));
    let inside: Vec<_> = state
        .resources_after(stack, Some(&prefix))
        .filter_map(|id| state.resource(id))
        .take_while(|resource| resource.name.starts_with(&*prefix))
        .take(MAX_MARKED_RESOURCES + 1)
        .collect();
    if inside.is_empty() {
        return Ok(false);
    }
    if inside.len() > MAX_MARKED_RESOURCES {
        return Err(SubmitError::Argument(format!(
            "cannot mark {name}: it contains more than {MAX_MARKED_RESOURCES} resources; mark \
             the resources inside it ({name}/NAME) instead"
        )));
    }
    Ok(inside.iter().any(|resource| resource.current.is_some()))
}
