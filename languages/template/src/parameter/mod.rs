//! Parameters: what a template declares, and the values they get. Knows no resources.

mod declare;
mod merge;
mod resolve;

use anneal_definition::{Constraint, Position};
use serde_json::Value as Json;

use crate::misread::{Misread, Wanted};
use crate::tree::Entry;

pub(crate) use declare::{check_groups, declarations};
pub(crate) use merge::{Strategy, merged};
pub(crate) use resolve::{Given, Parameters, read_as, resolve_into};

/// Names that a template may use without declaring them.
pub(crate) const STACK_NAME: &str = "OS::stack_name";
pub(crate) const STACK_ID: &str = "OS::stack_id";
pub(crate) const PROJECT_ID: &str = "OS::project_id";
pub(crate) const PSEUDO: &[&str] = &[STACK_NAME, STACK_ID, PROJECT_ID];

/// What kind of value a parameter has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParameterKind {
    String,
    Number,
    CommaDelimitedList,
    Json,
    Boolean,
}

impl ParameterKind {
    /// What its values are meant as; none if every way to write them is right.
    fn wanted(self) -> Option<Wanted> {
        match self {
            Self::String | Self::CommaDelimitedList => Some(Wanted::Text),
            Self::Json => Some(Wanted::Anything),
            Self::Number => Some(Wanted::Number),
            Self::Boolean => None,
        }
    }

    /// Those of these scalars that are hardly meant as what they are read as.
    fn surprising(self, misread: &[Misread]) -> impl Iterator<Item = &Misread> {
        let wanted = self.wanted();
        let surprises =
            move |found: &&Misread| wanted.is_some_and(|wanted| found.surprises(wanted));
        misread.iter().filter(surprises)
    }
}

/// The words for the kinds.
pub(crate) const KINDS: &[(&str, ParameterKind)] = &[
    ("string", ParameterKind::String),
    ("number", ParameterKind::Number),
    ("comma_delimited_list", ParameterKind::CommaDelimitedList),
    ("json", ParameterKind::Json),
    ("boolean", ParameterKind::Boolean),
];

/// What a template says of a parameter.
#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    pub(crate) kind: ParameterKind,
    pub(crate) default: Option<(Json, Position)>,
    /// What in the default is not read as it is written.
    pub(crate) misread: Vec<Misread>,
    pub(crate) hidden: bool,
    pub(crate) immutable: bool,
    pub(crate) constraints: Vec<ParameterConstraint>,
    pub(crate) position: Position,
    /// Something is wrong with it, which has been told: it has no value.
    is_broken: bool,
}

impl Declaration {
    /// One of which nothing is known yet.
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
            is_broken: false,
        }
    }
}

/// A constraint and what its author says of it.
#[derive(Clone, Debug)]
pub(crate) struct ParameterConstraint {
    pub(crate) constraint: Constraint,
    pub(crate) description: Option<String>,
    /// Where it stands.
    pub(crate) position: Position,
}

#[cfg(test)]
mod tests;
