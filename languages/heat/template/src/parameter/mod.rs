//! Template parameters: declarations and value resolution. Does not depend on resources.

mod declare;
mod merge;
mod resolve;

use crate::eval::ParameterKind;
use anneal_definition::{Constraint, Position};
use serde_json::Value as Json;

use crate::misread::{ExpectedType, Misread};
use crate::tree::Entry;

pub(crate) use declare::{check_groups, declarations};
pub(crate) use merge::{MergeStrategy, merge_parameter};
pub(crate) use resolve::{Parameters, SuppliedValue, resolve_into};

/// Pseudo parameter for the stack name. Templates may use pseudo parameters without declaring them.
pub(crate) const STACK_NAME: &str = "OS::stack_name";
pub(crate) const STACK_ID: &str = "OS::stack_id";
pub(crate) const PROJECT_ID: &str = "OS::project_id";
pub(crate) const PSEUDO_PARAMETERS: &[&str] = &[STACK_NAME, STACK_ID, PROJECT_ID];

/// Returns the items of `misread` that YAML probably parsed differently than the user intended for
/// a parameter of type `kind`. An example is `0644` in a string parameter, which becomes 420.
fn unintended_scalars(kind: ParameterKind, misread: &[Misread]) -> impl Iterator<Item = &Misread> {
    let expected = match kind {
        ParameterKind::String | ParameterKind::CommaDelimitedList => Some(ExpectedType::Text),
        ParameterKind::Json => Some(ExpectedType::Anything),
        ParameterKind::Number => Some(ExpectedType::Number),
        ParameterKind::Boolean => None,
    };
    let surprises =
        move |found: &&Misread| expected.is_some_and(|expected| found.surprises(expected));
    misread.iter().filter(surprises)
}

/// A parameter declaration from the template's `parameters` section.
#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    pub(crate) kind: ParameterKind,
    pub(crate) default: Option<(Json, Position)>,
    /// Scalars in the default value that YAML interprets differently from how they are written.
    pub(crate) misread: Vec<Misread>,
    pub(crate) hidden: bool,
    pub(crate) immutable: bool,
    pub(crate) constraints: Vec<ParameterConstraint>,
    pub(crate) position: Position,
    /// Whether the declaration is invalid. If so, the error was already reported and the parameter
    /// gets no value.
    is_invalid: bool,
}

impl Declaration {
    /// Creates a declaration with the name and position of `entry` and default attributes.
    fn new(entry: Entry<'_>) -> Self {
        Self {
            name: entry.name().to_owned(),
            kind: ParameterKind::String,
            default: None,
            misread: Vec::new(),
            hidden: false,
            immutable: false,
            constraints: Vec::new(),
            position: entry.key.position(),
            is_invalid: false,
        }
    }
}

/// A parameter constraint and its optional description.
#[derive(Clone, Debug)]
pub(crate) struct ParameterConstraint {
    pub(crate) constraint: Constraint,
    pub(crate) description: Option<String>,
    /// Source position of the constraint.
    pub(crate) position: Position,
}

#[cfg(test)]
mod tests;
