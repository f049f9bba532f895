//! Resources that expand to other resources, such as nested templates and groups.
//!
//! A front end flattens them into one graph, in which each resource is named by its path
//! (`web/server`). State that must outlive a compilation is stored among the stack's hidden
//! parameters, under the reserved names defined here. The planner and the front end both use it.

mod deployed;
mod inside;
mod known;
mod scale;

use crate::definition::ParameterValues;

pub use deployed::{DeployedGroups, MemberHealth, MemberReferences, reference_text};
pub use inside::{ALL_GROUPS, Inside};
pub use known::{
    forget_refused, is_sensitive, mark_known, put_known, refuse_known, refuse_used, with_marks,
};
pub use scale::{GROUP_COOLDOWN, LAST_SCALING, LastScaling, SCALED_MS, SCALED_TO, Scale};

/// The name among the hidden parameters that says that something stands for others in a stack.
pub const NESTED: &str = "$nested";

/// What the names begin with under which groups keep something among the hidden parameters.
pub const KEPT: &str = "$group.";

/// What the names begin with under which values of resources are kept that say which others there are. Resources that have such
/// values are users of it as of a parameter.
pub const KNOWN: &str = "$known.";

/// What the names of these end with. Nobody else can name one so.
pub const KNOWN_AT: &str = "//known";

/// The type of resources whose signals scale groups. They are users of [`KNOWN`] too.
pub const SCALING_POLICY: &str = "OS::Heat::ScalingPolicy";

/// What the names begin with under which it is kept which signals of a policy were heard: the log index of the last.
pub const SCALED: &str = "$scaled.";

/// What the names begin with under which it stands why such values can't be used.
pub const REFUSED: &str = "$refused.";

/// The attribute that is it.
pub const KNOWN_ATTRIBUTE: &str = "known";

/// Whether a resource is one that others stand for: its name is a path, and the template does not have it.
pub fn is_nested(name: &str) -> bool {
    name.contains('/')
}

/// Whether this stands among the hidden parameters only because the stack keeps it for itself there. It is no secret.
pub fn is_kept(name: &str) -> bool {
    name == NESTED
        || [KEPT, KNOWN, SCALED, REFUSED]
            .iter()
            .any(|begin| name.starts_with(begin))
}

/// Whether a resource of a stack is a group of members alike.
pub fn is_group(values: &ParameterValues, resource: &str) -> bool {
    values.contains_key(&format!("{KEPT}{resource}"))
}
