//! Handlers for reading and changing stacks.

pub(crate) mod action;
pub(crate) mod change;
mod export;
mod failed_check;
pub(crate) mod list;
mod nested_template;
mod nested_update;
pub(crate) mod output;
pub(crate) mod preview;
mod reason;
pub(crate) mod show;
pub(crate) mod snapshot;
mod snapshot_data;
pub(crate) mod source;
pub(crate) mod submission;

use serde_json::Value;

use crate::call::JsonObject;

/// Stacks with this tag are listed only if the request sets `show_hidden`.
pub(crate) const HIDDEN_TAG: &str = "hidden";

/// Converts a JSON value into an object. Other values yield an empty object.
pub(crate) fn into_object(value: Value) -> JsonObject {
    match value {
        Value::Object(object) => object,
        _ => JsonObject::new(),
    }
}
