//! Id scopes. A physical id may be unique only within a location and an account, which together
//! form its scope. Engines compute scopes; the state machine only compares them.

use crate::id::InstanceId;

/// The location and account within which a physical id is unique. For example, two REST collections
/// may each contain an object with id `1`. Two instances with the same type, host and id refer to
/// the same object only if their scopes [overlap](Self::overlaps).
///
/// The default scope covers all objects of the type. It applies to instances stored before
/// [`Feature::IdsAreScoped`](crate::level::Feature::IdsAreScoped) was enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdScope {
    /// Digest of the object's location, such as a collection in a REST API. Zero matches any
    /// location.
    pub location: u64,
    /// Digest of the account within the location. Zero matches any account.
    pub account: u64,
}

impl IdScope {
    /// Returns whether the scope names a specific location. Otherwise, the scope covers all objects
    /// of the resource type.
    pub fn is_scoped(self) -> bool {
        self.location != 0
    }

    /// Returns whether the two scopes overlap. If so, a physical id is assumed to identify the same
    /// object in both.
    pub fn overlaps(self, other: IdScope) -> bool {
        let matches = |left: u64, other: u64| left == 0 || other == 0 || left == other;
        !self.is_scoped()
            || !other.is_scoped()
            || (self.location == other.location && matches(self.account, other.account))
    }

    /// Returns a copy of this scope that keeps the location but matches any account.
    #[must_use]
    pub fn in_any_account(self) -> IdScope {
        IdScope { account: 0, ..self }
    }
}

/// Part of an engine's report: the location and account within which the reported physical id is
/// unique.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportedScope {
    /// The scope within which the reported physical id is unique. `IdScope::default()` leaves the
    /// instance's stored scope unchanged.
    pub scope: IdScope,
    /// Whether several instances in this scope may own the same object. If so, equal ids are not a
    /// conflict, and the object is deleted only with the last of these instances.
    pub shared: bool,
    /// Fills in the missing scope of another instance with the same physical id. The engine
    /// computes the scope, and the state machine stores it.
    pub unscoped_holder: Option<(InstanceId, IdScope)>,
}
