//! Reads the `metadata` that a resource declares. Does not include metadata set by signals.

use anneal_proto::stored::v1 as proto;
use anneal_statemachine::id::StackId;

use crate::submission::{blobs::read_fragment, error::SubmitError, reader::StackReader};

/// Returns the resource's `metadata` as a compiled expression, or `None` if the resource declares
/// none. Evaluate the expression like a stack output. The expression refers only to resources that
/// precede `resource`.
///
/// # Errors
///
/// Returns an error if storage cannot be read.
pub fn metadata(
    stored: &dyn StackReader,
    stack: StackId,
    resource: &str,
) -> Result<Option<proto::Output>, SubmitError> {
    let Some(desired) = stored.desired(stack, resource) else {
        return Ok(None);
    };
    let body = read_fragment(&stored.blob(desired.fragment)?)?.metadata;
    Ok((!body.is_empty()).then(|| proto::Output {
        body: body.into(),
        ..Default::default()
    }))
}
