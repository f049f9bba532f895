//! Hook types. A hook pauses a resource before or after an action until an operator clears the
//! hook.

use std::fmt;

/// A point in a resource's lifecycle at which the resource can be paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hook {
    /// Pauses before the resource is created.
    PreCreate,
    /// Pauses before a stack update processes the resource, even if the resource is unchanged.
    PreUpdate,
    /// Pauses before the resource is deleted.
    PreDelete,
    /// Pauses after the resource is created. Dependents wait as well.
    PostCreate,
    /// Pauses after the resource is updated.
    PostUpdate,
    /// Pauses after the resource is deleted. Its dependencies are not deleted until the hook is
    /// cleared.
    PostDelete,
}

impl Hook {
    pub const ALL: [Hook; 6] = [
        Hook::PreCreate,
        Hook::PreUpdate,
        Hook::PreDelete,
        Hook::PostCreate,
        Hook::PostUpdate,
        Hook::PostDelete,
    ];

    /// Returns the hook's name as written in environment files.
    pub fn as_str(self) -> &'static str {
        match self {
            Hook::PreCreate => "pre-create",
            Hook::PreUpdate => "pre-update",
            Hook::PreDelete => "pre-delete",
            Hook::PostCreate => "post-create",
            Hook::PostUpdate => "post-update",
            Hook::PostDelete => "post-delete",
        }
    }

    /// Parses a hook name such as `pre-create`.
    pub fn from_name(name: &str) -> Option<Hook> {
        Hook::ALL.into_iter().find(|hook| hook.as_str() == name)
    }

    /// Returns the Heat name of the hook's action, for use in event messages.
    pub fn action(self) -> &'static str {
        match self {
            Hook::PreCreate | Hook::PostCreate => "CREATE",
            Hook::PreUpdate | Hook::PostUpdate => "UPDATE",
            Hook::PreDelete | Hook::PostDelete => "DELETE",
        }
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl fmt::Display for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A set of hooks.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Hooks(u8);

impl Hooks {
    pub fn contains(self, hook: Hook) -> bool {
        self.0 & hook.bit() != 0
    }

    /// Returns a copy of the set with `hook` removed.
    #[must_use]
    pub fn without(self, hook: Hook) -> Hooks {
        Hooks(self.0 & !hook.bit())
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Iterates over the hooks in the order of [`Hook::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Hook> {
        Hook::ALL
            .into_iter()
            .filter(move |hook| self.contains(*hook))
    }
}

impl FromIterator<Hook> for Hooks {
    fn from_iter<T: IntoIterator<Item = Hook>>(hooks: T) -> Hooks {
        Hooks(hooks.into_iter().fold(0, |all, hook| all | hook.bit()))
    }
}

impl fmt::Debug for Hooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
