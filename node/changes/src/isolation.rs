//! Reads the limits within which a namespace's plans run.

use anneal_policy::{Policy, PolicyScope};
use anneal_proto::v1;
use anneal_provider_core::Sandbox;
use anneal_resource::sandbox;
use anneal_statemachine::StateMachine;

pub(crate) fn isolation(state: &StateMachine, scope: PolicyScope<'_>) -> (Policy, Sandbox) {
    (
        Policy::of_scope(state, scope),
        sandbox::of_scope(state, scope),
    )
}

/// Returns whether the preview that `header` asks for runs as the namespace's user, like a
/// submission. Every other preview runs as the plan user, if the namespace has one.
///
/// The API has cleared the field for a caller who could not commit the plan alone.
pub(crate) fn is_part_of_apply(header: &v1::SubmitHeader) -> bool {
    (header.configuration.as_ref()).is_some_and(|settings| settings.is_part_of_apply)
}
