//! Decides whether an apply deletes or forgets each deposed object: an old object that an earlier
//! apply replaced but has not yet deleted.

use anneal_tf_plan::{Action, DeposedObject, PlannedChanges};

/// Decides what happens to a deposed object, which is an old object that was replaced but not yet
/// deleted.
///
/// Normally returns [`Action::Delete`]. Returns [`Action::Forget`] (remove from the state without
/// deleting) for `destroy = false`, or if the resource at the same address is being forgotten or
/// moved to another resource type.
pub(crate) fn action(plan: &PlannedChanges, object: &DeposedObject) -> Action {
    let is_forgotten = plan.resources.iter().any(|change| {
        let previous = change.previous_address.as_ref().unwrap_or(&change.address);
        let changes_type = previous.resource.type_name != change.address.resource.type_name;
        *previous == object.address && (change.action == Action::Forget || changes_type)
    });
    if is_forgotten || object.skip_destroy {
        Action::Forget
    } else {
        Action::Delete
    }
}
