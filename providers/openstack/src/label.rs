//! Generates object names that are valid as a DNS label or a URL segment. A generated name includes
//! the stack and resource names, so their special characters must be replaced.

use anneal_provider_core::{CallContext, physical_name};
use serde_json::Value;

fn sanitized(name: &str) -> String {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_';
    name.replace(|c| !is_allowed(c), "-")
}

/// Returns the instance's generated name, with only letters, digits, `-` and `_`.
pub(crate) fn label(ctx: &CallContext, max_bytes: usize) -> String {
    let name = sanitized(&physical_name(ctx));
    let (prefix, suffix) = name.split_at(name.rfind('-').unwrap_or_default());
    let room = max_bytes.saturating_sub(suffix.len());
    format!("{}{suffix}", &prefix[..prefix.len().min(room)])
}

/// Returns whether the `label` function could have generated `name` for any instance of this
/// resource. Ignores the instance-specific suffix after the last `-`.
///
/// A truncated name never matches, because another resource could have the same truncated name.
pub(crate) fn is_label_of(ctx: &CallContext, name: &str) -> bool {
    let own = sanitized(&physical_name(ctx));
    let prefix = |name: &str| name.rsplit_once('-').map(|it| it.0.to_owned());
    name.len() == own.len() && prefix(name) == prefix(&own)
}

/// Replaces a sanitized name in `candidate` with the original generated name, which is the form
/// that adoption searches for. Changes only the JSON, not the cloud object.
pub(crate) fn restore_name(ctx: &CallContext, candidate: &mut Value) {
    if candidate["name"]
        .as_str()
        .is_some_and(|it| is_label_of(ctx, it))
    {
        candidate["name"] = physical_name(ctx).into();
    }
}
