//! Counts a stack's declared resources and computes how a change affects the counts. This module
//! does not enforce limits.

use anneal_model::id::{Revision, StackId, Text};
use anneal_model::row::DesiredRow;

/// Counts of declared resources, including resources whose condition is false.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeclaredCounts {
    pub names: u64,
    /// Number of declared resources that are protected.
    pub protected: u64,
}

impl DeclaredCounts {
    /// Adds a resource to the counts.
    pub fn count(&mut self, declared: bool, protects: bool) {
        self.names += u64::from(declared);
        self.protected += u64::from(protects);
    }

    /// Adds a resource with the given desired state to the counts.
    pub fn count_desired(&mut self, desired: Option<&DesiredRow>) {
        self.count(
            desired.is_some(),
            desired.is_some_and(DesiredRow::is_protected),
        );
    }

    /// Returns a stack's counts after a change, as `self - before + after`. `before` and `after`
    /// count only the changed resources. Panics if `before` exceeds `self`.
    pub fn replaced(self, before: DeclaredCounts, after: DeclaredCounts) -> DeclaredCounts {
        let replace = |current: u64, before, after: u64| {
            let remaining = current.checked_sub(before);
            remaining.expect("the changed resources are included in the declared counts") + after
        };
        DeclaredCounts {
            names: replace(self.names, before.names, after.names),
            protected: replace(self.protected, before.protected, after.protected),
        }
    }

    fn plus(self, other: DeclaredCounts) -> DeclaredCounts {
        DeclaredCounts {
            names: self.names + other.names,
            protected: self.protected + other.protected,
        }
    }
}

/// How a change affects a stack's resource counts, and whether it would destroy a protected
/// resource. Covers only the resources that the change sets or removes.
#[derive(Clone, Debug)]
pub struct ChangeComparison {
    /// The stack and revision that the change was compared with, or `None` for a new stack.
    pub base: Option<(StackId, Revision)>,
    /// The resource counts before the change. Only resources that the change sets or removes are
    /// counted.
    pub before: DeclaredCounts,
    /// The resource counts after the change, for the same resources as `before`.
    pub after: DeclaredCounts,
    /// The first protected resource, in name order, that the change would remove or replace.
    pub protection_violation: Option<Text>,
}

impl ChangeComparison {
    /// Creates a comparison that covers no resources yet. `base` is the stack and revision to
    /// compare with, or `None` for a new stack.
    pub fn base(base: Option<(StackId, Revision)>) -> ChangeComparison {
        ChangeComparison {
            base,
            before: DeclaredCounts::default(),
            after: DeclaredCounts::default(),
            protection_violation: None,
        }
    }

    pub fn record_protection_violation(&mut self, name: &Text) {
        if self
            .protection_violation
            .as_ref()
            .is_none_or(|first| name < first)
        {
            self.protection_violation = Some(name.clone());
        }
    }

    /// Adds up the results for two parts of the same change. Returns `None` if their base revisions
    /// differ.
    pub fn merge(self, other: ChangeComparison) -> Option<ChangeComparison> {
        let same_base = self.base == other.base;
        same_base.then(|| ChangeComparison {
            base: self.base,
            before: self.before.plus(other.before),
            after: self.after.plus(other.after),
            protection_violation: self
                .protection_violation
                .into_iter()
                .chain(other.protection_violation)
                .min(),
        })
    }
}
