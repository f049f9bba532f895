//! Addresses of modules, before and after the expansion of `count` and `for_each`.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::{InstanceKey, Name};

/// The names of the module calls that lead from the root module to a module: `module.a.module.b`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModulePath(Arc<[Name]>);

impl ModulePath {
    pub fn root() -> Self {
        Self::default()
    }

    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> &[Name] {
        &self.0
    }

    pub fn child(&self, name: Name) -> Self {
        self.0.iter().cloned().chain([name]).collect()
    }

    pub fn parent(&self) -> Option<Self> {
        self.0.split_last().map(|(_, names)| Self(names.into()))
    }

    /// Returns whether this module is `ancestor` or is nested in `ancestor`.
    pub fn starts_with(&self, ancestor: &Self) -> bool {
        self.0.starts_with(&ancestor.0)
    }

    /// Returns the key of the module in `.terraform/modules/modules.json`: `a.b`.
    pub fn manifest_key(&self) -> String {
        self.0.join(".")
    }

    /// Converts the path to an instance address without instance keys, such as `module.a.module.b`.
    pub fn unkeyed_instance(&self) -> ModuleInstance {
        let step = |name: &Name| ModuleStep {
            name: name.clone(),
            key: InstanceKey::None,
        };
        self.0.iter().map(step).collect()
    }
}

impl FromIterator<Name> for ModulePath {
    fn from_iter<I: IntoIterator<Item = Name>>(names: I) -> Self {
        Self(names.into_iter().collect())
    }
}

/// Formats the path as `module.a.module.b`. The root module is the empty string.
impl fmt::Display for ModulePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unkeyed_instance().fmt(f)
    }
}

/// A level of a [`ModuleInstance`]: `module.a["key"]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModuleStep {
    pub name: Name,
    pub key: InstanceKey,
}

impl fmt::Display for ModuleStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "module.{}{}", self.name, self.key)
    }
}

/// An instance of a module: `module.a[0].module.b`. Shallower instances sort first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ModuleInstance(Arc<[ModuleStep]>);

impl ModuleInstance {
    pub fn root() -> Self {
        Self::default()
    }

    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    pub fn steps(&self) -> &[ModuleStep] {
        &self.0
    }

    pub fn child(&self, name: Name, key: InstanceKey) -> Self {
        let step = ModuleStep { name, key };
        self.0.iter().cloned().chain([step]).collect()
    }

    pub fn parent(&self) -> Option<Self> {
        self.0.split_last().map(|(_, steps)| Self(steps.into()))
    }

    /// Appends `relative` to this address: `module.a` joined with `module.b` is
    /// `module.a.module.b`.
    pub fn join(&self, relative: &Self) -> Self {
        self.0.iter().chain(relative.0.iter()).cloned().collect()
    }

    /// Returns whether this instance is `ancestor` or is nested in `ancestor`.
    pub fn starts_with(&self, ancestor: &Self) -> bool {
        self.0.starts_with(&ancestor.0)
    }

    /// Returns the address without instance keys.
    pub fn path(&self) -> ModulePath {
        self.0.iter().map(|step| step.name.clone()).collect()
    }
}

impl FromIterator<ModuleStep> for ModuleInstance {
    fn from_iter<I: IntoIterator<Item = ModuleStep>>(steps: I) -> Self {
        Self(steps.into_iter().collect())
    }
}

impl Ord for ModuleInstance {
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        (self.0.len(), &self.0).cmp(&(other.0.len(), &other.0))
    }
}

impl PartialOrd for ModuleInstance {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Formats the address as `module.a[0].module.b`. The root module is the empty string.
impl fmt::Display for ModuleInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, step) in self.0.iter().enumerate() {
            let separator = if position == 0 { "" } else { "." };
            write!(f, "{separator}{step}")?;
        }
        Ok(())
    }
}
