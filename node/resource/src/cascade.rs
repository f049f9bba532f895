//! Describes the dependents that are replaced along with an object. The planner computes them, and
//! the runtime reports them.

use anneal_provider_core::is_hosted;
use anneal_statemachine::{
    StateMachine,
    command::ReplacementPolicy,
    id::{InstanceId, ResourceId, Text},
};

/// The dependents that must be deleted before the object that they depend on.
#[derive(Default)]
pub struct ReplacementCascade {
    pub instances: Vec<InstanceId>,
    /// The name of the first affected dependent that uses the `create_first` replacement policy, if
    /// any.
    pub create_first: Option<Text>,
    /// Whether the resource being replaced explicitly sets `delete_first`, overriding the default
    /// of its type.
    pub forces_delete_first: bool,
}

/// Returns whether replacing instance `id` may force its dependents to be replaced too. The
/// instance must be a Terraform object, be deleted before its replacement is created, and have
/// Terraform dependents.
///
/// Planning the dependents requires the predicted attributes of the replacement, and only Terraform
/// providers supply those.
pub fn may_cascade(state: &StateMachine, id: InstanceId, may_share_name: bool) -> bool {
    let Some(instance) = state.instance(id) else {
        return false;
    };
    let deletes_first =
        replacement_policy(state, instance.row.resource).deletes_first(may_share_name);
    let is_plugin = |id| {
        let type_name = state.resource_brief(id).and_then(|it| it.type_name());
        type_name.is_some_and(|type_name| is_hosted(type_name))
    };
    let own = instance.row.resource;
    deletes_first && is_plugin(own) && state.required_by(own).any(is_plugin)
}

/// Returns the replacement policy of a resource.
pub fn replacement_policy(state: &StateMachine, id: ResourceId) -> ReplacementPolicy {
    let policy = state.resource(id).and_then(|it| it.policy);
    policy.map(|it| it.replacement).unwrap_or_default()
}
