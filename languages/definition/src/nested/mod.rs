//! Resources that expand to other resources, such as nested templates and groups.
//!
//! A front end flattens them into one graph, in which each resource is named by its path
//! (`web/server`). Some data, such as a group's size, must persist between compilations. The
//! planner and the front end share that data through hidden stack parameters, whose reserved names
//! are defined here.

mod bookkeeping;
mod deployed;
mod overrides;
mod rollout;
mod scale;
mod view;

use crate::definition::ParameterValues;
use crate::source_stack::{BACKEND, IMPORTED_STATE, RECORD_PREFIX, SOURCE_IMPORTED_STATES};

pub use bookkeeping::{
    SENSITIVE_KEY, clear_rejections, is_sensitive, mark_sensitive_properties, reject_on_rollback,
    reject_resolved, store_resolved, with_marks,
};
pub use deployed::{DeployedGroups, MemberHealth, MemberReferences, reference_text};
pub use overrides::{
    OVERRIDE_BASE, OVERRIDE_PREFIX, clear_overrides, override_file, store_override,
};
pub use rollout::{ROLLOUT, UndoneRollouts};
pub use scale::{
    COOLDOWN, GENERATION, GROUP_COOLDOWN, LAST_SCALING, LastScaling, SCALED_MS, SCALED_TO, Scale,
    declared_cooldown, generation,
};
pub use view::{ALL_GROUPS, NestedView};

/// Name of the hidden parameter that marks a stack as containing nested templates or groups.
pub const NESTED: &str = "$nested";

/// If the [`NESTED`] parameter has this value, the stack's groups name and arrange their resources
/// as OpenStack Heat does.
///
/// A stack gets this value if its first nested template or group was submitted through the Heat
/// API. Storing the choice lets later automatic recompilations build new groups in the same way.
pub const HEAT_FORM: &str = "heat";

/// Name prefix of the hidden stack parameters that store each resource group's state, such as its
/// size, between compilations.
pub const GROUP_STATE_PREFIX: &str = "$group.";

/// Prefix of the hidden parameters that store the results of resolver resources (see
/// `RESOLVER_SUFFIX`).
///
/// The bare prefix also serves as a tag. The compiler adds the tag to each resolver's list of used
/// parameters, so that looking up the users of `$known.` finds all resolvers.
pub const RESOLVED_PREFIX: &str = "$known.";

/// Name suffix of a generated resolver resource.
///
/// The contents of a nested template or group may be unknown at compile time. For example, a
/// group's `count` may come from another resource's attribute. A resolver waits for the other
/// resource, and then evaluates such properties.
///
/// User-defined names cannot contain `/`, so they never collide with a resolver's name.
pub const RESOLVER_SUFFIX: &str = "//known";

/// Name suffix of a generated resource that completes when a group's rolling update has finished.
/// The state machine identifies this resource by the suffix, and waits for it before deleting the
/// members that were removed from the group.
pub const ROLLOUT_SUFFIX: &str = "//rollout";

/// Marks a group member that a rolling update added. The marker is a key in the source text that is
/// stored for the member.
pub const ADDED_BY_ROLLOUT: &str = "added_by_rollout";

/// The resource type that resizes a group when it receives a signal.
///
/// The compiler tags each scaling policy by adding [`RESOLVED_PREFIX`] to the policy's list of used
/// parameters. The dispatcher searches for that tag to find every resource that can change a
/// stack's contents.
pub const SCALING_POLICY: &str = "OS::Heat::ScalingPolicy";

/// Returns whether `type_name` is [`SCALING_POLICY`] or its CloudFormation variant.
pub fn is_scaling_policy(type_name: &str) -> bool {
    matches!(
        type_name,
        SCALING_POLICY | "AWS::AutoScaling::ScalingPolicy"
    )
}

/// Prefix of the hidden parameters that track processed signals. Each scaling policy has one
/// parameter, which holds the log index of its last processed signal.
pub const LAST_SIGNAL_PREFIX: &str = "$scaled.";

/// Prefix of the hidden parameters that record why a nested template or group could not be
/// expanded. Expansion may depend on property values that come from other resources. Each record
/// holds the values that were tried, and the reason why they were rejected.
pub const REJECTED_PREFIX: &str = "$refused.";

/// The attribute in which a resolver resource (see `RESOLVER_SUFFIX`) returns the property values
/// that it evaluated.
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
            IMPORTED_STATE,
            SOURCE_IMPORTED_STATES,
            crate::source_stack::STATE_VERSION,
            crate::provider::PLAN_CONDITIONS_KEY,
            crate::provider::RUN_KEY,
        ]
        .contains(&name)
        || [
            RECORD_PREFIX,
            crate::public_settings::PREFIX,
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
