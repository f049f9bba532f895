//! Paths to values within a resource's properties.
//!
//! This module does not depend on schemas, templates or source positions.

use std::fmt;

use serde::{Serialize, Serializer};

/// A segment of a [`PropertyPath`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Step {
    /// A map key.
    Name(String),
    /// A zero-based list index.
    Index(usize),
}

/// A path into the properties of a resource, displayed as `health.command[0]`. The empty path
/// refers to all properties.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PropertyPath(pub Vec<Step>);

impl PropertyPath {
    /// Returns the path of a top-level property.
    pub fn property(name: &str) -> Self {
        Self(vec![Step::Name(name.to_owned())])
    }

    /// Returns this path extended by a map key.
    #[must_use]
    pub fn name(&self, name: &str) -> Self {
        self.step(Step::Name(name.to_owned()))
    }

    /// Returns this path extended by a list index.
    #[must_use]
    pub fn index(&self, index: usize) -> Self {
        self.step(Step::Index(index))
    }

    /// Returns `true` if `other` equals this path or is nested under it.
    pub fn covers(&self, other: &Self) -> bool {
        other.0.starts_with(&self.0)
    }

    /// Returns the name of the top-level property, if any.
    pub fn top(&self) -> Option<&str> {
        match self.0.first() {
            Some(Step::Name(name)) => Some(name),
            _ => None,
        }
    }

    fn step(&self, step: Step) -> Self {
        let mut steps = Vec::with_capacity(self.0.len() + 1);
        steps.extend_from_slice(&self.0);
        steps.push(step);
        Self(steps)
    }
}

impl fmt::Display for PropertyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, step) in self.0.iter().enumerate() {
            match step {
                Step::Name(name) if position == 0 => f.write_str(name)?,
                Step::Name(name) => write!(f, ".{name}")?,
                Step::Index(index) => write!(f, "[{index}]")?,
            }
        }
        Ok(())
    }
}

impl Serialize for PropertyPath {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_displays_in_dotted_notation() {
        let path = PropertyPath::property("health").name("command").index(0);
        assert_eq!(path.to_string(), "health.command[0]");
        assert!(PropertyPath::property("health").covers(&path));
        assert!(!PropertyPath::property("heal").covers(&path));
    }
}
