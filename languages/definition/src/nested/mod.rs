//! Resources that expand to other resources, such as nested templates and groups.
//!
//! A front end flattens them into one graph, in which each resource is named by its path
//! (`web/server`). State that must outlive a compilation is stored among the stack's hidden
//! parameters, under the reserved names defined here. The planner and the front end both use it.

mod bookkeeping;
mod deployed;
mod inside;
mod overrides;
mod scale;

use crate::definition::ParameterValues;
use crate::source_stack::{BACKEND, RECORD_PREFIX};

pub use bookkeeping::{
    clear_rejections, is_sensitive, mark_sensitive_properties, reject_on_rollback, reject_resolved,
    store_resolved, with_marks,
};
pub use deployed::{DeployedGroups, MemberHealth, MemberReferences, reference_text};
pub use inside::{ALL_GROUPS, NestedView};
pub use overrides::{
    OVERRIDE_BASE, OVERRIDE_PREFIX, clear_overrides, override_file, store_override,
};
pub use scale::{
    COOLDOWN, GENERATION, GROUP_COOLDOWN, LAST_SCALING, LastScaling, SCALED_MS, SCALED_TO, Scale,
    declared_cooldown, generation,
};

/// Name of the hidden parameter that marks a stack as containing nested templates or groups.
pub const NESTED: &str = "$nested";

/// The value of [`NESTED`] if the stack's first nested template or group was submitted through the
/// Heat API. When the cluster later recompiles such a stack on its own, any new groups also follow
/// Heat's conventions.
pub const HEAT_FORM: &str = "heat";

/// Prefix of the hidden parameters that store the state of groups.
pub const GROUP_STATE_PREFIX: &str = "$group.";

/// Prefix of the hidden parameters that store the resolved values of deferred properties. A
/// deferred property determines the contents of a nested template or group, but depends on another
/// resource's attribute.
///
/// The helper resources that resolve these properties are recorded as using a parameter with
/// exactly this name.
pub const RESOLVED_PREFIX: &str = "$known.";

/// Name suffix of a resolver: a generated resource that evaluates the deferred properties of a
/// nested template or group. User-defined names cannot contain `/`, so the name cannot collide with
/// theirs.
pub const RESOLVER_SUFFIX: &str = "//known";

/// Suffix of the helper resource that completes when a group's rolling update has finished. The
/// state machine recognizes the same suffix, and deletes removed members only afterwards.
pub const ROLLOUT_SUFFIX: &str = "//rollout";

/// The key in a group member's stored source that marks the member as added by a rolling update.
pub const ADDED_BY_ROLLOUT: &str = "added_by_rollout";

/// The resource type that scales a group when signalled. The compiler lists such resources as users
/// of the parameter [`RESOLVED_PREFIX`], which is how the dispatcher finds the resources that can
/// change a stack's contents.
pub const SCALING_POLICY: &str = "OS::Heat::ScalingPolicy";

/// Returns whether `type_name` is [`SCALING_POLICY`] or its CloudFormation variant.
pub fn is_scaling_policy(type_name: &str) -> bool {
    matches!(
        type_name,
        SCALING_POLICY | "AWS::AutoScaling::ScalingPolicy"
    )
}

/// Prefix of the hidden parameters that store the log index of the last processed signal of each
/// scaling policy.
pub const LAST_SIGNAL_PREFIX: &str = "$scaled.";

/// Prefix of the hidden parameters that record a failed expansion of a nested template or group:
/// the values of the deferred properties that were tried, and why the values were rejected.
pub const REJECTED_PREFIX: &str = "$refused.";

/// The attribute of a generated resolver resource (see `RESOLVER_SUFFIX`) that holds the evaluated
/// values of the deferred properties.
pub const RESOLVED_ATTRIBUTE: &str = "known";

/// Returns whether `name` is the path of a resource inside a nested template or group.
pub fn is_nested(name: &str) -> bool {
    name.contains('/')
}

/// Returns whether a hidden parameter holds the stack's internal bookkeeping, as opposed to a
/// secret.
pub fn is_internal_parameter(name: &str) -> bool {
    [NESTED, BACKEND, crate::provider::COMPUTED_MARKER].contains(&name)
        || [
            RECORD_PREFIX,
            GROUP_STATE_PREFIX,
            RESOLVED_PREFIX,
            LAST_SIGNAL_PREFIX,
            REJECTED_PREFIX,
            OVERRIDE_PREFIX,
        ]
        .iter()
        .any(|begin| name.starts_with(begin))
}

/// Returns whether `resource` is a group other than a `ResourceChain`.
pub fn is_group(values: &ParameterValues, resource: &str) -> bool {
    values.contains_key(&format!("{GROUP_STATE_PREFIX}{resource}"))
}
