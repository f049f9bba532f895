//! Reads the limits within which a namespace's plans run.

use anneal_policy::Policy;
use anneal_provider_core::Sandbox;
use anneal_resource::sandbox;
use anneal_statemachine::StateMachine;

pub(crate) fn isolation(state: &StateMachine, namespace: &str) -> (Policy, Sandbox) {
    let namespace = match namespace {
        "" => "default",
        named => named,
    };
    (
        Policy::of(state, namespace),
        sandbox::of_namespace(state, namespace),
    )
}
