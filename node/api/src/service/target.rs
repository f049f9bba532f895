//! The stack or resource that a request names, and the reply to a change of that stack.

use anneal_changes::submission::{author, namespace, request_id};
use anneal_changes::submitter::{Authorship, ChangeContext, SubmitOutcome};
use anneal_proto::v1;
use anneal_statemachine::id::Revision;
use anneal_statemachine::outcome::Rejection;
use tonic::{Response, Status};

use crate::status::to_status;

/// Parses the request id, target stack and base revision of a change request.
pub(crate) fn parse_target(
    request: &str,
    given_namespace: &str,
    name: &str,
    base: Option<u64>,
) -> Result<ChangeContext, Status> {
    Ok(ChangeContext {
        request: request_id(request).map_err(to_status)?,
        namespace: namespace(given_namespace).map_err(to_status)?.to_owned(),
        name: name.to_owned(),
        base: base.map(Revision),
        by: None,
        credentials: None,
        authorship: Authorship::Inherited,
    })
}

/// Adds the author to a change request. The author is recorded in any resulting revision.
pub(crate) fn with_author(by: &str, target: ChangeContext) -> Result<ChangeContext, Status> {
    let by = author(by).map_err(to_status)?;
    Ok(ChangeContext { by, ..target })
}

pub(crate) fn stack_not_found(name: &str) -> Status {
    let name = name.into();
    to_status(anneal_statemachine::outcome::Rejection::StackNotFound { name }.into())
}

pub(crate) fn resource_not_found(name: &str) -> Status {
    let name = name.into();
    to_status(Rejection::ResourceNotFound { name }.into())
}

/// Builds the response to a stack change that does not upload a template.
pub(crate) fn change_reply(outcome: SubmitOutcome) -> Response<v1::ChangeReply> {
    Response::new(v1::ChangeReply {
        stack_id: outcome.stack.0,
        revision: outcome.revision.0,
        changed: outcome.changed,
        index: outcome.index,
    })
}
