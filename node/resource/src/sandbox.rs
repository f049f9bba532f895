//! Builds the sandbox of a namespace from its policy and secrets.

use anneal_policy::{Policy, PolicyScope};
use anneal_provider_core::sandbox::Run;
use anneal_provider_core::{
    FailureClass, ProcessLimits, Sandbox, SandboxSettings, default_host_dir,
};
use anneal_statemachine::{StateMachine, id::StackId, row::StackRow};

use crate::credentials;

/// Returns the sandbox for the provider calls and file reads of `scope`. Performs no I/O.
pub fn of_scope(state: &StateMachine, scope: PolicyScope<'_>) -> Sandbox {
    build(state, scope.namespace, Policy::of_scope(state, scope))
}

/// Returns the sandbox of the namespace's stored policy, which tells who owns the namespace's
/// directories. Work for a stack needs [`of_scope`], which may allow less.
pub fn of_namespace(state: &StateMachine, namespace: &str) -> Sandbox {
    build(state, namespace, Policy::of(state, namespace))
}

fn build(state: &StateMachine, namespace: &str, policy: Policy) -> Sandbox {
    let secrets = credentials::of_namespace(state, namespace);
    if !policy.is_set() && secrets.is_empty() {
        return Sandbox::default();
    }
    let mut settings = SandboxSettings::default();
    namespace.clone_into(&mut settings.namespace);
    settings.has_policy = policy.is_set();
    settings.deny_host_access = !policy.allows_host_access();
    settings.limits = policy.is_set().then(|| ProcessLimits {
        namespace: namespace.to_owned(),
        memory_bytes: policy.max_memory_bytes,
        cpus: policy.max_cpus,
        processes: policy.max_processes,
    });
    settings.user = policy.user;
    settings.plan_user = policy.plan_user;
    settings.secrets = secrets;
    settings.secrets_version = credentials::secrets_version(state, namespace);
    settings.host_dir = default_host_dir();
    Sandbox::new(settings)
}

/// Returns the sandbox in which provider calls for `stack` run, or `None` if the stack no longer
/// exists.
pub fn of_stack(state: &StateMachine, stack: StackId) -> Option<Sandbox> {
    Some(of_row(state, state.stack(stack)?.row))
}

/// Like [`of_stack`], for a stack that the caller has already read.
pub fn of_row(state: &StateMachine, row: &StackRow) -> Sandbox {
    of_scope(state, PolicyScope::of_row(row))
}

/// Returns why `run` must wait for its credentials. Passed credentials that have ended for good are
/// no obstacle, because a backend's settings may hold its own.
pub fn obstacle(run: &Run) -> Option<String> {
    let failure = run.credentials.as_ref()?.as_ref().err()?;
    (failure.class != FailureClass::Permanent).then(|| failure.message.clone())
}

/// What needs the sandbox of a Terraform configuration's stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPurpose {
    /// An action, which needs the credentials that the run has passed, or the `apply` token.
    Change,
    /// A drift check, which never gets either.
    Check,
    /// Locking or writing a backend, which needs the same as an action.
    Publish,
    /// Reading a backend that already has the revision. Unlike `Publish`, gets the `check` token.
    Compare,
}

/// The runs of Terraform configurations.
pub trait Runs: Send + Sync {
    /// Returns what the run of the stack's current revision adds to its namespace's sandbox. Blocks.
    fn current(&self, stack: StackId, purpose: RunPurpose) -> Run;
}
