//! The inputs, results and errors of evaluating a compiled body.

use serde_json::{Map, Value as Json};

use crate::body::BodyError;
use crate::budget::Exhausted;
use crate::definition::Reference;

/// Provides the currently known ids and attributes of resources.
pub trait Lookup {
    /// Returns the id of the stack, or `None` if the id is not known yet.
    fn stack_id(&self) -> Option<String>;
    /// Returns the result of `get_resource`, or `None` if the id is not known yet.
    fn reference_id(&self, resource: &str) -> Option<KnownValue>;
    /// Returns a whole attribute, or `None` if the attribute is not known yet. An attribute that
    /// the resource does not report is null.
    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue>;
}

/// A resolved attribute or reference id.
#[derive(Clone, Debug, PartialEq)]
pub struct KnownValue {
    /// The value.
    pub value: Json,
    /// Whether the value must be masked in all output.
    pub sensitive: bool,
}

/// The fully evaluated properties of a definition.
#[derive(Clone, Debug, PartialEq)]
pub struct Evaluated {
    /// The resource type.
    pub type_name: String,
    /// The evaluated properties.
    pub properties: Map<String, Json>,
    /// JSON pointers to the property values that must be masked.
    pub sensitive: Vec<String>,
}

/// The properties of a definition, some of which may still be unknown.
#[derive(Clone, Debug, PartialEq)]
pub struct PartlyEvaluated {
    /// The resource type.
    pub type_name: String,
    /// The evaluated properties, with null in place of unknown values.
    pub properties: Map<String, Json>,
    /// JSON pointers to the unknown property values.
    pub unknown: Vec<String>,
    /// JSON pointers to the property values that must be masked.
    pub sensitive: Vec<String>,
}

/// The evaluated value of an output.
#[derive(Clone, Debug, PartialEq)]
pub struct EvaluatedOutput {
    /// The value, with null in place of unknown parts.
    pub value: Json,
    /// JSON pointers to the unknown parts of the value.
    pub unknown: Vec<String>,
    /// JSON pointers to the parts that must be masked. The empty pointer masks the whole value.
    pub sensitive: Vec<String>,
}

/// An error while evaluating the function calls in a compiled resource or output.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvaluateError {
    /// A referenced attribute or id is not known yet.
    #[error("{} of {} is not known yet", .0.attribute.as_deref().unwrap_or("the id"), .0.resource)]
    NotKnown(Reference),
    /// The id of the stack is not known yet.
    #[error("the id of the stack is not known yet")]
    StackIdNotKnown,
    /// A function rejected its arguments. This is a user error, and retrying with the same values
    /// fails again.
    #[error("{}{function}: {message}", place(.path))]
    Function {
        /// JSON pointer to the function call.
        path: String,
        /// The function's name.
        function: &'static str,
        /// The reason for the failure.
        message: String,
    },
    /// A value does not match the schema. This is a user error, and retrying with the same values
    /// fails again.
    #[error("{}{message}", place(.path))]
    Value {
        /// JSON pointer to the value.
        path: String,
        /// The parser's error message.
        message: String,
    },
    /// The body cannot be decoded, because of a bug or because a newer release wrote it.
    #[error("failed to decode the definition: {0}")]
    Body(String),
}

/// Formats a JSON pointer as a message prefix. The root pointer produces no prefix.
fn place(path: &str) -> String {
    match path {
        "" => String::new(),
        path => format!("{path}: "),
    }
}

impl From<BodyError> for EvaluateError {
    fn from(error: BodyError) -> Self {
        Self::Body(error.to_string())
    }
}

impl From<Exhausted> for EvaluateError {
    fn from(exhausted: Exhausted) -> Self {
        Self::Value {
            path: String::new(),
            message: exhausted.to_string(),
        }
    }
}

/// Appends an escaped component to a JSON pointer.
pub fn push_pointer(pointer: &mut String, component: &str) {
    pointer.push('/');
    if component.contains(['~', '/']) {
        pointer.push_str(&component.replace('~', "~0").replace('/', "~1"))
    } else {
        pointer.push_str(component)
    }
}
