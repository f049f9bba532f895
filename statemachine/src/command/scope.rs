//! The scope within which a physical id is unique. Engines compute scopes; the state machine only
//! compares them.

use crate::id::InstanceId;

/// The scope in which a physical id identifies a single object. Two instances of the same type and
/// host that have equal ids refer to the same object only if their scopes
/// [overlap](Self::overlaps).
///
/// The default scope covers the whole type. Instances stored below
/// [`Feature::IdsAreScoped`](crate::level::Feature::IdsAreScoped) have the default scope.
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
    /// An equal id in the same scope is not a conflict: both instances are kept, and only the last
    /// one deletes the object.
    pub shared: bool,
    /// An instance that holds an equal id and was stored without a scope, with the scope that the
    /// engine computed from that instance's properties.
    pub unscoped_holder: Option<(InstanceId, IdScope)>,
}
