//! Records the namespace and the identity for which a supervisor was started.
//!
//! A supervisor outlives changes to the policy. Stacks in different namespaces can also have the
//! same name, so names alone do not prove that a record belongs to the caller.

use serde::{Deserialize, Serialize};

use crate::sandbox::{RunIdentity, Sandbox};

/// The sandbox of a supervisor, without the secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProcessOrigin {
    /// `None` if the namespace had neither a policy nor secrets.
    pub(super) namespace: Option<String>,
    pub(super) identity: Option<RunIdentity>,
}

impl ProcessOrigin {
    /// Returns the origin of a supervisor that the running call would start.
    pub(super) fn current() -> Self {
        let sandbox = Sandbox::current();
        Self {
            namespace: sandbox.namespace().map(str::to_owned),
            identity: sandbox.identity(),
        }
    }

    /// Returns whether the running call may stop and replace the process.
    pub(super) fn may_be_imported(&self) -> bool {
        let sandbox = Sandbox::current();
        !sandbox.has_policy() || self.namespace.as_deref() == sandbox.namespace()
    }
}
