//! Generated names for objects whose name is a DNS label or a segment of a URL. The names of stacks
//! and resources may contain characters that such a name cannot.

use anneal_provider::{CallContext, physical_name};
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

/// Returns whether `name` is the label of any instance of this resource. A label that was shortened
/// never matches, because it may belong to another resource.
pub(crate) fn is_label_of(ctx: &CallContext, name: &str) -> bool {
    let own = sanitized(&physical_name(ctx));
    let prefix = |name: &str| name.rsplit_once('-').map(|it| it.0.to_owned());
    name.len() == own.len() && prefix(name) == prefix(&own)
}

/// If the `name` in `candidate` is a label of this resource, replaces the label with the full
/// generated name, which adoption searches for. Only the JSON changes, not the cloud object.
pub(crate) fn restore_name(ctx: &CallContext, candidate: &mut Value) {
    if candidate["name"]
        .as_str()
        .is_some_and(|it| is_label_of(ctx, it))
    {
        candidate["name"] = physical_name(ctx).into();
    }
}
