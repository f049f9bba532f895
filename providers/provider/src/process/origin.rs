//! Records the namespace that started a process supervisor, and the user that runs the process.
//!
//! Both must be stored. The namespace's policy may name another user while the supervisor is still
//! running. Stacks in different namespaces can also have the same name, so matching stack and
//! resource names do not prove that a process belongs to the caller.

use serde::{Deserialize, Serialize};

use crate::sandbox::{RunIdentity, Sandbox};

/// The namespace and the user for which a supervisor was started. Contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProcessOrigin {
    /// The namespace that started the supervisor. `None` if the namespace was not sandboxed, that
    /// is, had neither a policy nor secrets.
    pub(super) namespace: Option<String>,
    pub(super) identity: Option<RunIdentity>,
}

impl ProcessOrigin {
    /// Returns the namespace and the user of the running provider call.
    pub(super) fn current() -> Self {
        let sandbox = Sandbox::current();
        Self {
            namespace: sandbox.namespace().map(str::to_owned),
            identity: sandbox.identity(),
        }
    }

    /// Returns whether the current call's namespace may import a process with this origin.
    /// Importing stops the process and starts a replacement, so a namespace with a policy may
    /// import only the processes that it started.
    pub(super) fn may_be_imported(&self) -> bool {
        let sandbox = Sandbox::current();
        !sandbox.has_policy() || self.namespace.as_deref() == sandbox.namespace()
    }
}
