//! Lists what forgetting a host would do.

use anneal_proto::v1;
use anneal_statemachine::{StateMachine, id::InstanceId, outcome::Rejection};

/// Maximum number of objects in a reply. Further objects are only counted.
const MAX_LISTED: usize = 1_000;

pub(super) fn preview(
    state: &StateMachine,
    host: &str,
) -> Result<v1::ForgetHostPreview, Rejection> {
    let host = host.into();
    state.check_forget_host(&host)?;
    let lost = state.objects_on(&host);
    let mut preview = v1::ForgetHostPreview::default();
    for id in lost {
        preview.total += 1;
        if preview.objects.len() < MAX_LISTED {
            preview.objects.extend(describe(state, id));
        }
    }
    Ok(preview)
}

fn describe(state: &StateMachine, id: InstanceId) -> Option<v1::forget_host_preview::Object> {
    let resource = state.resource(state.instance(id)?.row.resource)?;
    let stack = state.stack(resource.stack)?.row;
    let is_declared = resource
        .desired
        .is_some_and(|desired| desired.definition.is_some());
    Some(v1::forget_host_preview::Object {
        namespace: stack.namespace.to_string(),
        stack: stack.name.to_string(),
        resource: resource.name.to_string(),
        r#type: resource
            .type_name
            .map(ToString::to_string)
            .unwrap_or_default(),
        is_recreated: is_declared && resource.current.is_some_and(|current| current.id == id),
    })
}
