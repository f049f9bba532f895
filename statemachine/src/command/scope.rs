//! The scope within which a physical id is unique. Engines compute scopes; the state machine only
//! compares them.

use crate::id::InstanceId;

/// The scope within which a physical id is unique. Two instances with the same type, host and id
/// refer to the same object only if their scopes [overlap](Self::overlaps).
///
/// The default scope covers all objects of the type. It applies to instances stored before
/// [`Feature::IdsAreScoped`](crate::level::Feature::IdsAreScoped) was enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdScope {
    /// Digest of the location that issues the ids, such as a REST collection. Zero matches any
    /// location.
    pub location: u64,
    /// Digest of the account within the location. Zero matches any account.
    pub account: u64,
}

impl IdScope {
    /// Returns whether the scope is narrower than the whole type.
    pub fn is_scoped(self) -> bool {
        self.location != 0
    }

    /// Returns whether equal ids in the two scopes must be treated as the same object.
    pub fn overlaps(self, other: IdScope) -> bool {
        let matches = |left: u64, other: u64| left == 0 || other == 0 || left == other;
        !self.is_scoped()
            || !other.is_scoped()
            || (self.location == other.location && matches(self.account, other.account))
    }

    /// Widens the scope to all accounts in the same location.
    #[must_use]
    pub fn in_any_account(self) -> IdScope {
        IdScope { account: 0, ..self }
    }
}

/// The scope of the physical id in a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportedScope {
    /// The scope of the reporting instance. The default leaves the stored scope unchanged.
    pub scope: IdScope,
    /// Whether instances in the same scope may share an id without conflict. If so, all of them are
    /// kept, and only the last one deletes the object.
    pub shared: bool,
    /// Another instance that has the same id but was stored without a scope, paired with the scope
    /// that the engine computed from its properties.
    pub unscoped_holder: Option<(InstanceId, IdScope)>,
}
