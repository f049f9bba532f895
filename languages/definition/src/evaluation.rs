//! The inputs, results and errors of evaluating a compiled body.

use serde_json::{Map, Value as Json};

use crate::body::BodyError;
use crate::budget::Exhausted;
use crate::definition::Reference;

/// Values of resources, as they are known at the moment.
pub trait Lookup {
    /// The id of the stack.
    fn stack_id(&self) -> Option<String>;
    /// What `get_resource` gives; none if not known yet.
    fn reference_id(&self, resource: &str) -> Option<Known>;
    /// A whole attribute; none if not known yet. An attribute that a resource does not report is null.
    fn attribute(&self, resource: &str, attribute: &str) -> Option<Known>;
}

/// A known value.
#[derive(Clone, Debug, PartialEq)]
pub struct Known {
    /// The value.
    pub value: Json,
    /// To be masked wherever it is shown.
    pub sensitive: bool,
}

/// A definition's properties.
#[derive(Clone, Debug, PartialEq)]
pub struct Evaluated {
    /// The resource type.
    pub type_name: String,
    /// Its properties.
    pub properties: Map<String, Json>,
    /// JSON pointers into the properties: what is to be masked.
    pub sensitive: Vec<String>,
}

/// A definition's properties as far as they are known.
#[derive(Clone, Debug, PartialEq)]
pub struct PartlyEvaluated {
    /// The resource type.
    pub type_name: String,
    /// Its properties; what is unknown is null.
    pub properties: Map<String, Json>,
    /// JSON pointers into the properties: what is unknown.
    pub unknown: Vec<String>,
    /// JSON pointers into the properties: what is to be masked.
    pub sensitive: Vec<String>,
}

/// An output's value.
#[derive(Clone, Debug, PartialEq)]
pub struct EvaluatedOutput {
    /// The value; what is unknown is null.
    pub value: Json,
    /// JSON pointers into the value: what is unknown.
    pub unknown: Vec<String>,
    /// JSON pointers into the value: what is to be masked. The empty one is all of it.
    pub sensitive: Vec<String>,
}

/// Why a body has no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvaluateError {
    /// Something that it refers to is not known yet.
    #[error("{} of {} is not known yet", .0.attribute.as_deref().unwrap_or("the id"), .0.resource)]
    NotKnown(Reference),
    /// The id of the stack is not known yet.
    #[error("the id of the stack is not known yet")]
    StackIdNotKnown,
    /// A function refuses the values it was given. The user's fault, and permanent for these values.
    #[error("{}{function}: {message}", place(.path))]
    Function {
        /// Where, as a JSON pointer.
        path: String,
        /// Which function.
        function: &'static str,
        /// Why.
        message: String,
    },
    /// A value does not fit the schema. The user's fault, and permanent for these values.
    #[error("{}{message}", place(.path))]
    Value {
        /// Where, as a JSON pointer.
        path: String,
        /// Why.
        message: String,
    },
    /// The bytes are no body: a bug, or written by a newer release.
    #[error("the definition cannot be read: {0}")]
    Body(String),
}

/// A JSON pointer before what is said of its spot. The empty one leads to the whole, of which there is nothing to say.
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

/// Adds a component to a JSON pointer.
pub fn push_pointer(pointer: &mut String, component: &str) {
    pointer.push('/');
    pointer.push_str(&component.replace('~', "~0").replace('/', "~1"));
}
