//! Generates names for objects that have no explicit name.

use crate::call::CallContext;
use crate::read_values::digest;

/// Length of the name suffix, which is derived from the instance id. Matches the length of Heat's
/// random suffix.
const NAME_SUFFIX_CHARS: usize = 12;
/// Maximum length of a physical name, as in Heat.
const NAME_MAX_CHARS: usize = 255;

/// Returns a Heat-style physical name, `STACK-RESOURCE-SUFFIX`. Unlike in Heat, the suffix is
/// deterministic for each instance.
pub fn physical_name(ctx: &CallContext) -> String {
    let suffix = &digest(ctx.instance_id.as_bytes())[..NAME_SUFFIX_CHARS];
    format!("{}-{suffix}", name_prefix(ctx))
}

/// Returns `true` if `name` could be the physical name of any instance of this resource, in any
/// cluster.
pub fn is_physical_name_of(ctx: &CallContext, name: &str) -> bool {
    let suffix = name.strip_prefix(&name_prefix(ctx));
    let suffix = suffix.and_then(|rest| rest.strip_prefix('-'));
    suffix.is_some_and(|suffix| {
        suffix.len() == NAME_SUFFIX_CHARS && suffix.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

fn name_prefix(ctx: &CallContext) -> String {
    let head = format!("{}-{}", ctx.stack, ctx.resource);
    let max_chars = NAME_MAX_CHARS - 1 - NAME_SUFFIX_CHARS;
    head.chars().take(max_chars).collect()
}
