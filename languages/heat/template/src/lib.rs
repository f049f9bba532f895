//! Compiles HOT templates, parameters and environments into a graph of resource definitions, and
//! evaluates a definition once the attributes that it references are known.
//!
//! The crate is pure: no files, network, clock, threads, randomness, logging or hash-dependent
//! ordering. The same input yields the same bytes. All problems are reported together, each with
//! its source position.
//!
//! | function | result |
//! |---|---|
//! | [`files_used`] | the files that the documents include, for the caller to fetch |
//! | [`compile`](fn@compile) | a whole template: every resource's `Definition` and [`Fragment`] |
//! | [`compile_patch`] | a patch document against a stored stack, compiling only the affected resources |
//! | [`evaluate`](fn@evaluate) | a definition's properties, once its references are known |
//! | [`evaluate_partial`] | the same for a preview, with unknown values marked |
//! | [`render_template`] | the stored template as one YAML document |
//!
//! Compiling and evaluating are charged to a [`Budget`]: the caller's if it runs one, else a new one for each call.
//!
//! [`Hot`] offers the compiler and the evaluator to the planner as a
//! [`Frontend`](anneal_definition::Frontend). The language-neutral types are defined in
//! [`anneal_definition`], and those in the signatures of these functions are re-exported here.

mod compile;
mod environment;
mod eval;
mod field_path;
mod files;
mod frontend;
mod guard;
mod head;
mod implicit;
mod introspect;
mod legacy;
mod literal;
mod locate;
mod misread;
mod moved;
mod parameter;
mod patch;
mod render;
mod source;

use anneal_document::{scalar, tree};

pub use anneal_definition::body::external_id;
pub use anneal_definition::nested::{is_nested, override_file};
pub use anneal_definition::provider::{PLUGIN_KEY, ProviderConfig};
pub use anneal_definition::{
    Allowance, AttributeSchema, Budget, ComesAfter, Compiled, Constraint, Delegated,
    DeletionPolicy, Exhausted, Files, Fragment, Head, Input, Kind, KnownValue, Limits, Lookup,
    MapCatalog, Meta, Nested, ParameterValue, ParameterValues, PatchInput, Problem, Problems,
    PropertySchema, Reference, RenderError, Severity, SourceText, StackView, TypeSchema,
};

pub use crate::eval::{evaluate, evaluate_output, evaluate_partial};
pub use anneal_definition::ProblemCode;
pub use compile::nested::{adopt_group, is_composite_type};
pub use compile::{compile, inspect_nested};
pub use files::{FileReference, files_used, folder_of, resolve_path, scan_files};
pub use frontend::Hot;
pub use introspect::{
    condition_functions, document, functions, legacy_functions, legacy_versions, to_hot_json,
    versions,
};
pub use patch::compile_patch;
pub use render::{TemplateRenderer, as_json, hide_defaults, render_template};
