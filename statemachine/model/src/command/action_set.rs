//! The kinds of action that a plan or a permit can name.

use std::fmt;
use std::ops::{BitOr, Sub};

/// A set of actions on the object of one resource. The default is the empty set.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ActionSet(pub(crate) u8);

impl ActionSet {
    pub const NONE: Self = Self(0);
    /// One create call that may have an effect.
    pub const CREATE: Self = Self(1);
    /// Updating the object in place.
    pub const UPDATE: Self = Self(2);
    /// Deleting the object while its resource is declared, and creating one successor.
    pub const REPLACE: Self = Self(4);
    /// Deleting or forgetting the object once its resource is no longer declared.
    pub const DELETE: Self = Self(8);
    /// Like `REPLACE`, but only if the provider confirms that a user's edit requires the
    /// replacement by itself. Used when an edit and a drift repair are both pending.
    pub const REPLACE_IF_EDITED: Self = Self(16);
    /// Keeps `REPLACE` valid if the provider reports that only drift requires the replacement. Used
    /// when a whole template is submitted after that drift became known.
    pub const DESPITE_DRIFT: Self = Self(32);

    const NAMES: [&str; 6] = [
        "create",
        "update",
        "replace",
        "delete",
        "replace_if_edited",
        "despite_drift",
    ];

    pub fn bits(self) -> u8 {
        self.0
    }

    /// Returns `None` if `bits` includes an action that this release does not know.
    pub fn from_bits(bits: u32) -> Option<Self> {
        (bits < 1 << Self::NAMES.len()).then_some(Self(bits as u8))
    }

    /// The `|` operator, for constants.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns whether the two sets have an action in common.
    pub fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns `self` if `condition` holds, and otherwise the empty set.
    #[must_use]
    pub fn when(self, condition: bool) -> Self {
        if condition { self } else { Self::NONE }
    }
}

impl BitOr for ActionSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        self.union(other)
    }
}

impl Sub for ActionSet {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl fmt::Debug for ActionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = (0..).zip(Self::NAMES);
        let names = names.filter_map(|(bit, name)| (self.0 >> bit & 1 == 1).then_some(name));
        write!(f, "[{}]", names.collect::<Vec<_>>().join("+"))
    }
}
