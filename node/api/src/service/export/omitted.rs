//! Lists the stateful objects of an unfinished change that Heat's export format cannot hold, because
//! that format has a single id for each declared resource. An adoption refuses such an export.

use anneal_provider_core::shown_id;
use anneal_statemachine::{
    StateMachine,
    id::StackId,
    view::{ResourceView, Status},
};
use serde_json::{Value, json};

/// Returns the resource name, the reason and, if `shows_ids` is set, any known id of each object.
pub(super) fn list(state: &StateMachine, stack: StackId, shows_ids: bool) -> Vec<Value> {
    let status = state.stack(stack).map(|stack| stack.status);
    if status == Some(Status::Converged) {
        return Vec::new();
    }
    let mut omitted = Vec::new();
    for resource in (state.resources_after(stack, None)).filter_map(|id| state.resource(id)) {
        let mut add = |reason: &str, id: Option<&str>| {
            let id = id.filter(|_| shows_ids).map(shown_id);
            omitted.push(json!({ "name": &**resource.name, "reason": reason, "resource_id": id }));
        };
        let removed = resource.current.filter(|_| !is_declared(&resource));
        for old in state.deposed(resource.id).chain(removed) {
            if old.row.may_exist() && state.is_stateful(old.id) {
                add("not deleted yet", old.row.physical_id.as_deref());
            }
        }
        if !lacks_stateful_object(&resource) {
            continue;
        }
        if let Some(import) = resource.import {
            add("not imported yet", Some(&*import.physical_id));
        } else if status == Some(Status::Converging)
            || resource
                .current
                .is_some_and(|current| current.row.may_exist())
        {
            add("being created", None);
        }
    }
    omitted
}

fn is_declared(resource: &ResourceView<'_>) -> bool {
    resource
        .desired
        .is_some_and(|desired| desired.definition.is_some())
}

fn lacks_stateful_object(resource: &ResourceView<'_>) -> bool {
    let declared = resource.policy.and_then(|policy| policy.stateful);
    is_declared(resource)
        && resource
            .desired
            .is_some_and(|desired| declared.unwrap_or(desired.traits.is_stateful()))
        && resource
            .current
            .is_none_or(|current| current.row.physical_id.is_none() && !current.row.seen_present)
}
