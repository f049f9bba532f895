//! The sources and stored state that a front end compiles.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::definition::{Files, ParameterValues};
use crate::delegated::Delegated;
use crate::limits::Limits;
use crate::schema::Catalog;
use crate::stack_view::StackView;

/// A text and the name that problems call it by.
#[derive(Clone, Copy, Debug)]
pub struct SourceText<'a> {
    /// Its name, usually of a file.
    pub name: &'a str,
    /// All of it.
    pub text: &'a str,
}

/// What a compilation looks at.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// Name of the stack (`OS::stack_name`).
    pub stack_name: &'a str,
    /// Namespace of the stack (`OS::project_id`).
    pub namespace: &'a str,
    /// The template.
    pub template: SourceText<'a>,
    /// Environments; later ones win.
    pub environments: &'a [SourceText<'a>],
    /// Parameters given beside the environments; they win over those. Text is taken for any type.
    pub parameters: &'a BTreeMap<String, Json>,
    /// Contents of the files that the template includes.
    pub files: &'a Files,
    /// The values of the revision before, if there is one: immutable ones must not change.
    pub previous: Option<&'a ParameterValues>,
    /// What whoever submits this has handed on. None: nothing, and what was handed on before still holds.
    pub delegated: Option<&'a Delegated>,
    /// The resource types that exist.
    pub catalog: &'a dyn Catalog,
    /// The bounds.
    pub limits: &'a Limits,
}

/// What the compilation of a patch looks at.
#[derive(Clone, Copy)]
pub struct PatchInput<'a> {
    /// Name of the stack (`OS::stack_name`).
    pub stack_name: &'a str,
    /// Namespace of the stack (`OS::project_id`).
    pub namespace: &'a str,
    /// The stored stack.
    pub view: &'a dyn StackView,
    /// The patch document: any of `resources`, `remove`, `moved`, `parameters`, `outputs`.
    pub patch: SourceText<'a>,
    /// Parameters given beside the document; they win over those in it. Null is back to the default.
    pub parameters: &'a BTreeMap<String, serde_json::Value>,
    /// Contents of the files that the document includes.
    pub files: &'a Files,
    /// As in [`Input`](crate::Input).
    pub delegated: Option<&'a Delegated>,
    /// The resource types that exist.
    pub catalog: &'a dyn Catalog,
    /// The bounds.
    pub limits: &'a Limits,
}

/// A stack as it is stored.
#[derive(Clone, Copy)]
pub struct StoredText<'a> {
    /// The text of its head.
    pub head: &'a str,
    /// The merged environments.
    pub environment: &'a str,
    /// The text of each resource, by name.
    pub fragments: &'a BTreeMap<String, String>,
    /// The parameter values.
    pub parameters: &'a ParameterValues,
}

/// The whole of a stack, to be compiled.
#[derive(Clone, Debug, PartialEq)]
pub struct WholeText {
    /// The template.
    pub template: String,
    /// The values that were given for its parameters.
    pub parameters: BTreeMap<String, Json>,
}

/// A stored text is not what a compilation wrote. Never the user's fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored text of {of} cannot be read: {message}")]
pub struct RenderError {
    /// Whose.
    pub of: String,
    /// Why.
    pub message: String,
}
