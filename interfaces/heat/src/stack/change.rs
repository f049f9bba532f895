//! Stacks are created, changed and deleted. Clients are answered at once, and look how it goes on.

use anneal_client::RequestId;
use anneal_proto::v1;
use axum::http::{HeaderValue, StatusCode, header};
use serde_json::json;

use super::submission::{Extent, Submission};
use crate::{
    address::{address, link},
    call::{Answer, Call, answer, done},
    failure::Failure,
    nested::Stack,
};

/// `POST /stacks`.
pub(crate) async fn create(call: Call) -> Answer {
    let body = call.body()?;
    let name = stack_name(&body)?;
    let submission = Submission::read(&call, body, &name, Extent::Create)?;
    let created = call.member.stacks().submit(submission.chunks()).await;
    let created = created.map_err(Failure::of_stack(&name))?.into_inner();
    let id = call.uids.stack(created.stack_id);
    let address = address(&call.base, &name, &id);
    let body = json!({ "stack": { "id": id, "links": [link("self", &address)] } });
    let mut answer = answer(StatusCode::CREATED, &body);
    if let Ok(address) = HeaderValue::from_str(&address) {
        answer.headers_mut().insert(header::LOCATION, address);
    }
    Ok(answer)
}

/// The name that a body gives a new stack.
///
/// # Errors
/// It gives none.
pub(crate) fn stack_name(body: &crate::call::Object) -> Result<String, Failure> {
    let name = body.get("stack_name").and_then(|name| name.as_str());
    let name = name.filter(|name| !name.is_empty());
    name.map(str::to_owned)
        .ok_or_else(|| Failure::bad_request("No stack name specified"))
}

/// `PUT S`.
pub(crate) async fn replace(call: Call) -> Answer {
    update(call, Extent::Replace).await
}

/// `PATCH S`.
pub(crate) async fn alter(call: Call) -> Answer {
    update(call, Extent::Alter).await
}

async fn update(call: Call, extent: Extent) -> Answer {
    let stack = call.whole_stack().await?;
    may_change(&stack)?;
    let body = call.body()?;
    let submission = Submission::read(&call, body, &stack.name, extent)?;
    let updated = call.member.stacks().submit(submission.chunks()).await;
    updated.map_err(Failure::of_stack(&stack.name))?;
    done(StatusCode::ACCEPTED)
}

/// One that is to go does not come back, and one that sleeps is woken first.
fn may_change(stack: &Stack) -> Result<(), Failure> {
    let how = match (&*stack.state.action, stack.suspended) {
        ("DELETE", _) => "deleting",
        (_, true) => "suspended",
        _ => return Ok(()),
    };
    let text = format!("Updating a stack when it is {how} is not supported.");
    Err(Failure::new(StatusCode::BAD_REQUEST, "NotSupported", text))
}

/// `DELETE S`.
pub(crate) async fn delete(call: Call) -> Answer {
    let stack = call.whole_stack().await?;
    let request = v1::DeleteRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: stack.namespace.clone(),
        name: stack.name.clone(),
        ..Default::default()
    };
    let deleted = call.member.stacks().delete(request).await;
    deleted.map_err(Failure::of_stack(&stack.name))?;
    done(StatusCode::NO_CONTENT)
}
