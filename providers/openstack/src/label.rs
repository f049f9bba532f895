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

/// Returns whether `label` could have produced `name` for any instance of this resource, ignoring
/// the suffix after the last `-`. A truncated name never matches, because that name may belong to
/// another resource.
pub(crate) fn is_label_of(ctx: &CallContext, name: &str) -> bool {
    let own = sanitized(&physical_name(ctx));
    let prefix = |name: &str| name.rsplit_once('-').map(|it| it.0.to_owned());
    name.len() == own.len() && prefix(name) == prefix(&own)
}

/// Prepares the object JSON `candidate` for adoption, which searches for the resource's generated
/// name. If the object's `name` is the sanitized form of such a name (see `label`), replaces `name`
/// with the unsanitized name. The cloud object is not modified.
pub(crate) fn restore_name(ctx: &CallContext, candidate: &mut Value) {
    if candidate["name"]
        .as_str()
        .is_some_and(|it| is_label_of(ctx, it))
    {
        candidate["name"] = physical_name(ctx).into();
    }
}
