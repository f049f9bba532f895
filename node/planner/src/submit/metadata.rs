//! What a resource says as its `metadata`. Knows nothing of signals.

use anneal_proto::stored::v1 as proto;
use anneal_statemachine::id::StackId;

use super::{reading::Stored, refusal::Refused, stored::read_fragment};

/// To be evaluated like an output of its stack; `None`: it says nothing. What it refers to came before the resource.
///
/// # Errors
/// If rows can't be read.
pub fn metadata(
    stored: &dyn Stored,
    stack: StackId,
    resource: &str,
) -> Result<Option<proto::Output>, Refused> {
    let Some(desired) = stored.desired(stack, resource) else {
        return Ok(None);
    };
    let body = read_fragment(&stored.blob(desired.fragment)?)?.metadata;
    Ok((!body.is_empty()).then(|| proto::Output {
        body: body.into(),
        ..Default::default()
    }))
}
