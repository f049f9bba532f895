//! `OS::stack_id`: the UUID under which the Heat API reports a stack or a nested stack.
//!
//! The root stack's numeric id is unknown during the first compilation. A call therefore holds the
//! UUID that results from the id 0, and the evaluation fills in the real id.

use anneal_definition::stack_uuid::{UuidCodec, path_id};
use anneal_definition::value::Value;

use super::Function;

/// Builds the call for the template at `path`, which is empty for the root template.
pub(crate) fn call(uuid_tag: Option<u32>, path: &str) -> Value {
    let nested = if path.is_empty() { 0 } else { path_id(path) };
    let pattern = uuid_tag.map(|tag| UuidCodec::from_tag(tag).encode(0, nested));
    Value::call(Function::StackId, pattern.map_or(Value::Null, Value::Text))
}

/// Returns the result of a call. `id` is not a number in the preview of a new stack.
pub(crate) fn evaluate(arguments: &Value, id: String) -> String {
    let (Value::Text(pattern), Ok(number)) = (arguments, id.parse()) else {
        return id;
    };
    UuidCodec::with_first(pattern, number).unwrap_or(id)
}
