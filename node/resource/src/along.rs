//! Describes the dependents that are replaced along with an object. The planner computes them, and
//! the runtime reports them.

use anneal_provider::is_hosted;
use anneal_statemachine::{
    StateMachine,
    command::ReplacementPolicy,
    id::{InstanceId, ResourceId, Text},
};

/// The objects that can't outlive another.
#[derive(Default)]
pub struct Along {
    pub instances: Vec<InstanceId>,
    /// The first of them that is to stay until its own successor is there.
    pub create_first: Option<Text>,
    /// The object below them goes first whatever its type would choose.
    pub must_go_first: bool,
}

/// Whether an object of Terraform's providers that is to be replaced would be deleted from under another. Other providers don't tell
/// which values a successor will have.
pub fn may_take_along(state: &StateMachine, id: InstanceId, may_share_name: bool) -> bool {
    let Some(instance) = state.instance(id) else {
        return false;
    };
    let goes_first = replacement(state, instance.row.resource).deletes_first(may_share_name);
    let hosted = |id| {
        let type_name = state.glance(id).and_then(|it| it.type_name());
        type_name.is_some_and(|type_name| is_hosted(type_name))
    };
    let own = instance.row.resource;
    goes_first && hosted(own) && state.required_by(own).any(hosted)
}

/// Returns the replacement policy of a resource.
pub fn replacement(state: &StateMachine, id: ResourceId) -> ReplacementPolicy {
    let policy = state.resource(id).and_then(|it| it.policy);
    policy.map(|it| it.replacement).unwrap_or_default()
}
