//! Remembers which stacks satisfy their namespace's allow-lists, so that a change to such a stack
//! is checked without a scan of the other resources.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use anneal_statemachine::id::{Revision, StackId};

/// Maximum number of remembered stacks. A full cache is cleared.
const MAX_STACKS: usize = 100_000;

/// Identifies a stack revision together with the version of the namespace policy against which the
/// revision was checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StackVersion {
    pub(super) stack: StackId,
    pub(super) revision: Revision,
    pub(super) policy_version: u64,
}

/// Caches the latest version of each stack that is known to satisfy its namespace's policy.
///
/// Creating objects does not invalidate an entry. Within a version, objects are only created from
/// the definitions that were already checked.
#[derive(Default)]
pub(crate) struct CompliantStacks(Mutex<HashMap<StackId, StackVersion>>);

impl CompliantStacks {
    /// Returns whether this `version` of a stack satisfies its namespace's allow-lists. Calls
    /// `scan` to check the resources, unless a positive result is already cached.
    pub(super) fn check(&self, version: StackVersion, scan: impl FnOnce() -> bool) -> bool {
        let is_known = self.lock().get(&version.stack) == Some(&version);
        let is_compliant = is_known || scan();
        if is_compliant && !is_known {
            self.insert(version);
        }
        is_compliant
    }

    /// Records that the new `revision` of `stack` satisfies the namespace's policy, without
    /// scanning its resources.
    ///
    /// `base` must be compliant, and the caller must have checked the change from `base` to
    /// `revision`. Has no effect unless `revision` directly follows `base`.
    pub(crate) fn advance(&self, base: StackVersion, stack: StackId, revision: Revision) {
        if (stack, revision) == (base.stack, Revision(base.revision.0 + 1)) {
            self.insert(StackVersion { revision, ..base });
        }
    }

    fn insert(&self, version: StackVersion) {
        let mut stacks = self.lock();
        if stacks.len() >= MAX_STACKS {
            stacks.clear();
        }
        stacks.insert(version.stack, version);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<StackId, StackVersion>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(revision: u64, policy_version: u64) -> StackVersion {
        StackVersion {
            stack: StackId(1),
            revision: Revision(revision),
            policy_version,
        }
    }

    #[test]
    fn only_admitted_successors_of_a_scanned_version_skip_the_scan() {
        let stacks = CompliantStacks::default();
        let is_known = |version| stacks.check(version, || false);
        assert!(!is_known(version(1, 7)));
        assert!(!is_known(version(1, 7)), "a failed scan was remembered");
        assert!(stacks.check(version(1, 7), || true));
        assert!(is_known(version(1, 7)) && !is_known(version(2, 7)));

        stacks.advance(version(1, 7), StackId(1), Revision(2));
        assert!(is_known(version(2, 7)) && !is_known(version(2, 8)));

        stacks.advance(version(2, 7), StackId(1), Revision(4));
        assert!(!is_known(version(4, 7)));
        stacks.advance(version(2, 7), StackId(9), Revision(3));
        assert!(!is_known(version(3, 7)));
    }
}
