//! Template parameters: declarations and value resolution. Does not depend on resources.

mod declare;
mod merge;
mod resolve;

use anneal_definition::{Constraint, Position};
use serde_json::Value as Json;

use crate::coercion::python_str;
use crate::misread::{ExpectedType, Misread};
use crate::tree::Entry;

pub(crate) use declare::{check_groups, declarations};
pub(crate) use merge::{MergeStrategy, merge_parameter};
pub(crate) use resolve::{Parameters, SuppliedValue, coerce_to_type, resolve_into};

/// Pseudo parameter for the stack name. Templates may use pseudo parameters without declaring them.
pub(crate) const STACK_NAME: &str = "OS::stack_name";
pub(crate) const STACK_ID: &str = "OS::stack_id";
pub(crate) const PROJECT_ID: &str = "OS::project_id";
pub(crate) const PSEUDO_PARAMETERS: &[&str] = &[STACK_NAME, STACK_ID, PROJECT_ID];

/// The declared type of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParameterKind {
    String,
    Number,
    CommaDelimitedList,
    Json,
    Boolean,
}

impl ParameterKind {
    /// Converts the property of a parent resource to the value that Heat passes to a parameter of
    /// this type. Null becomes the type's empty value.
    pub(crate) fn convert_property(self, property: Json) -> Json {
        match (self, property) {
            (Self::String, Json::Null) => "".into(),
            (Self::Number, Json::Null) => 0.into(),
            (Self::Boolean, Json::Null) => false.into(),
            (Self::Json, Json::Null) => Json::Object(Default::default()),
            (Self::CommaDelimitedList, Json::Null) => Json::Array(Vec::new()),
            (Self::CommaDelimitedList, Json::Array(items)) => {
                let items = items.into_iter().enumerate();
                items.flat_map(flatten_list_item).collect()
            }
            (_, other) => other,
        }
    }

    /// Returns the type to assume when warning about unquoted scalars such as `0644`, or `None` if
    /// parameters of this type never cause such warnings.
    fn expected_scalar(self) -> Option<ExpectedType> {
        match self {
            Self::String | Self::CommaDelimitedList => Some(ExpectedType::Text),
            Self::Json => Some(ExpectedType::Anything),
            Self::Number => Some(ExpectedType::Number),
            Self::Boolean => None,
        }
    }

    /// Returns the items of `misread` that YAML probably parsed differently than the user intended
    /// for this parameter type. An example is `0644` in a string parameter, which becomes 420.
    fn unintended_scalars(self, misread: &[Misread]) -> impl Iterator<Item = &Misread> {
        let expected = self.expected_scalar();
        let surprises =
            move |found: &&Misread| expected.is_some_and(|expected| found.surprises(expected));
        misread.iter().filter(surprises)
    }
}

/// Converts an item of a list that is passed to a nested template. A map becomes a
/// `.member.INDEX.KEY=VALUE` string per entry, the format that `Fn::MemberListToMap` reads. Null
/// becomes an empty string.
fn flatten_list_item((index, item): (usize, Json)) -> Vec<Json> {
    match item {
        Json::Null => vec!["".into()],
        Json::Object(entries) => entries
            .iter()
            .map(|(key, value)| format!(".member.{index}.{key}={}", python_str(value)).into())
            .collect(),
        other => vec![other],
    }
}

/// Parameter type names as written in templates.
pub(crate) const KINDS: &[(&str, ParameterKind)] = &[
    ("string", ParameterKind::String),
    ("number", ParameterKind::Number),
    ("comma_delimited_list", ParameterKind::CommaDelimitedList),
    ("json", ParameterKind::Json),
    ("boolean", ParameterKind::Boolean),
];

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
