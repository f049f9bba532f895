//! Records which namespace started a supervised process, and as which Unix user.
//!
//! The user is stored because the namespace may switch to another user while the process runs. The
//! namespace is stored because stack and resource names are not unique across namespaces, and so do
//! not prove who owns a process.

use serde::{Deserialize, Serialize};

use anneal_provider_core::sandbox::{RunIdentity, Sandbox};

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

    /// Returns whether the current namespace may import this process.
    ///
    /// A namespace with a sandbox policy may import only its own processes, because an import stops
    /// the process and starts a replacement.
    pub(super) fn may_be_imported(&self) -> bool {
        let sandbox = Sandbox::current();
        !sandbox.has_policy() || self.namespace.as_deref() == sandbox.namespace()
    }
}
