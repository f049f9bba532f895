//! Handles submissions that update a nested stack directly. The request's `nested_update` is stored
//! in the root stack's hidden parameters. The compiler then reads and applies the update.

use anneal_definition::ParameterValues;
use anneal_definition::nested::{clear_overrides, store_override};
use anneal_proto::v1;
use serde_json::{Map, Value};

use crate::submission::{
    blobs::read_fragment,
    error::SubmitError,
    reader::{CurrentStack, StackReader},
};

/// Updates the nested stack overrides in `values`. A submission that targets a nested stack is
/// stored as an override. A submission that targets the root stack clears all overrides.
///
/// # Errors
///
/// Returns an error if the update is malformed, or its nested stack does not exist.
pub(super) fn record(
    header: &v1::SubmitHeader,
    stored: &dyn StackReader,
    current: &CurrentStack,
    values: &mut ParameterValues,
) -> Result<(), SubmitError> {
    let Some(update) = &header.nested_update else {
        clear_overrides(values);
        return Ok(());
    };
    let path = &update.path;
    let invalid = |reason: &str| {
        SubmitError::Argument(format!("cannot update the nested stack {path:?}: {reason}"))
    };
    if !header.keep_absent {
        return Err(invalid("`keep_absent` must be set"));
    }
    let nests = match stored.desired(current.id, path) {
        Some(desired) => read_fragment(&stored.blob(desired.fragment)?)?.nests,
        None => false,
    };
    if !nests {
        return Err(invalid("the stack has no such nested template or group"));
    }
    let change = serde_json::from_str::<Map<String, Value>>(&update.json).ok();
    let change = change.filter(is_well_formed).ok_or_else(|| {
        invalid("expected a JSON object with `template` and `parameters`, or with `members`")
    })?;
    store_override(values, path, change);
    Ok(())
}

fn is_well_formed(change: &Map<String, Value>) -> bool {
    change
        .iter()
        .all(|(key, value)| match (key.as_str(), value) {
            ("template", Value::String(_)) | ("parameters", Value::Object(_)) => true,
            ("members", Value::Object(members)) => members.values().all(Value::is_object),
            _ => false,
        })
}
