//! The stored form of a resource's desired state. Used in resource rows, staged changes and undo
//! records.

use crate::collections::{SharedDefault, Sparse, sparse_fields};
use crate::command::{Policy, TypeTraits};
use crate::digest::Digest;
use crate::id::{Revision, Text};
use std::sync::LazyLock;

/// The stored desired state of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredRow {
    /// Digest of the definition, or `None` if the resource's condition is false.
    pub definition: Option<Digest>,
    /// Digest of the template fragment that declares the resource.
    pub fragment: Digest,
    /// Capabilities of the resource type.
    pub traits: TypeTraits,
    /// The revision that set this desired state.
    pub revision: Revision,
    pub extras: Sparse<DesiredExtras>,
}

/// The fields of a [`DesiredRow`] that are often unset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredExtras {
    /// Resources that must settle first even though the definition does not reference them.
    pub depends_on: Box<[Text]>,
    /// Parameters that the definition depends on.
    pub parameters_used: Box<[Text]>,
    /// The resource's policy, or `None` for the default policy.
    pub policy: Option<Box<Policy>>,
    /// Set in an undo record if the resource had no object yet, so that a rollback has no object to
    /// recreate.
    pub had_no_object: bool,
}

sparse_fields!(DesiredRow.extras: DesiredExtras);

impl SharedDefault for DesiredExtras {
    #[inline]
    fn shared_default() -> &'static Self {
        // Initialized lazily, because `DesiredExtras` contains boxed slices, which cannot be built
        // in a constant even when empty.
        static DEFAULT: LazyLock<DesiredExtras> = LazyLock::new(DesiredExtras::default);
        &DEFAULT
    }
}

impl DesiredRow {
    /// Returns whether the resource is enabled and protected against deletion.
    pub fn is_protected(&self) -> bool {
        let policy = self.policy.as_deref();
        self.definition.is_some() && policy.is_some_and(|policy| policy.protect)
    }

    /// Sets the resource's previous name, storing a default policy as `None`.
    pub fn set_moved_from(&mut self, name: Option<Text>) {
        let policy = self.policy.as_deref();
        if policy.and_then(|policy| policy.moved_from.as_ref()) == name.as_ref() {
            return;
        }
        let policy = Policy {
            moved_from: name,
            ..policy.cloned().unwrap_or_default()
        };
        let policy = Some(Box::new(policy)).filter(|policy| **policy != Policy::default());
        self.extras.edit(|extras| extras.policy = policy);
    }
}
