//! Names for what has none of its own.

use crate::call::CallContext;
use crate::read_values::digest;

/// How much of the instance id's digest a physical name ends with. Heat's random part has 12 letters.
const NAME_SUFFIX_CHARS: usize = 12;
/// A physical name is at most this long, as in Heat.
const NAME_MAX_CHARS: usize = 255;

/// The physical name, as Heat forms it, but with a last part that is always the same for an instance.
pub fn physical_name(ctx: &CallContext) -> String {
    let suffix = &digest(ctx.instance_id.as_bytes())[..NAME_SUFFIX_CHARS];
    format!("{}-{suffix}", head(ctx))
}

/// Whether a name is that of some instance of the same resource, in whatever cluster.
pub fn is_physical_name_of(ctx: &CallContext, name: &str) -> bool {
    let suffix = name.strip_prefix(&head(ctx));
    let suffix = suffix.and_then(|rest| rest.strip_prefix('-'));
    suffix.is_some_and(|suffix| {
        suffix.len() == NAME_SUFFIX_CHARS && suffix.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

fn head(ctx: &CallContext) -> String {
    let head = format!("{}-{}", ctx.stack, ctx.resource);
    let most = NAME_MAX_CHARS - 1 - NAME_SUFFIX_CHARS;
    head.chars().take(most).collect()
}
