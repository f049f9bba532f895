//! The sources and stored state that a front end compiles.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::Limits;
use crate::definition::{Files, ParameterValues};
use crate::delegated::Delegated;
use crate::schema::Catalog;
use crate::stack_view::StackView;

/// A source document and the name under which its problems are reported.
#[derive(Clone, Copy, Debug)]
pub struct SourceText<'a> {
    /// The document's name, usually a file name.
    pub name: &'a str,
    /// The document's contents.
    pub text: &'a str,
}

/// The input of a compilation.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// Name of the stack (`OS::stack_name`).
    pub stack_name: &'a str,
    /// Namespace of the stack (`OS::project_id`).
    pub namespace: &'a str,
    /// The [cluster's part](crate::stack_uuid::UuidCodec::tag) of the stack's UUID
    /// (`OS::stack_id`). If `None`, `OS::stack_id` is the numeric id of the root stack.
    pub uuid_tag: Option<u32>,
    /// The template.
    pub template: SourceText<'a>,
    /// Environments, in order of increasing precedence.
    pub environments: &'a [SourceText<'a>],
    /// Parameter values that override the environments. A string is accepted for any parameter
    /// type.
    pub parameters: &'a BTreeMap<String, Json>,
    /// Contents of the files that the template includes.
    pub files: &'a Files,
    /// Parameter values of the previous revision, if any. Immutable parameters must keep these
    /// values.
    pub previous: Option<&'a ParameterValues>,
    /// Credentials delegated by the submitting user. If `None`, previously delegated credentials
    /// stay in effect.
    pub delegated: Option<&'a Delegated>,
    /// The available resource types.
    pub catalog: &'a dyn Catalog,
    /// Size and work limits.
    pub limits: &'a Limits,
}

/// The input of a patch compilation.
#[derive(Clone, Copy)]
pub struct PatchInput<'a> {
    /// Name of the stack (`OS::stack_name`).
    pub stack_name: &'a str,
    /// Namespace of the stack (`OS::project_id`).
    pub namespace: &'a str,
    /// See [`Input`].
    pub uuid_tag: Option<u32>,
    /// The stored stack.
    pub view: &'a dyn StackView,
    /// The patch document: any of `resources`, `remove`, `moved`, `parameters`, `outputs`.
    pub patch: SourceText<'a>,
    /// Parameter values that override those in the document. Null resets a parameter to its
    /// default.
    pub parameters: &'a BTreeMap<String, serde_json::Value>,
    /// Contents of the files that the document includes.
    pub files: &'a Files,
    /// Credentials delegated by the submitting user. See [`Input`].
    pub delegated: Option<&'a Delegated>,
    /// The available resource types.
    pub catalog: &'a dyn Catalog,
    /// Size and work limits.
    pub limits: &'a Limits,
}

/// The stored source of a stack.
#[derive(Clone, Copy)]
pub struct StoredText<'a> {
    /// The source of the template without its resources.
    pub head: &'a str,
    /// The merged environments.
    pub environment: &'a str,
    /// The source of each resource, by name.
    pub fragments: &'a BTreeMap<String, String>,
    /// The parameter values.
    pub parameters: &'a ParameterValues,
}

/// A patched template and its parameters, ready for compilation.
#[derive(Clone, Debug, PartialEq)]
pub struct PatchedTemplate {
    /// The template.
    pub template: String,
    /// The parameter values supplied by the user.
    pub parameters: BTreeMap<String, Json>,
}

/// The error returned when a stored document cannot be parsed. Never caused by user input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to parse the stored source of {of}: {message}")]
pub struct RenderError {
    /// The resource or section whose source is corrupt.
    pub of: String,
    /// The reason for the failure.
    pub message: String,
}
