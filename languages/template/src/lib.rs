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
//! | [`compile`](fn@compile) | a whole template: every resource's [`Definition`] and [`Fragment`] |
//! | [`compile_patch`] | a patch document against a stored stack, compiling only the affected resources |
//! | [`evaluate`](fn@evaluate) | a definition's properties, once its references are known |
//! | [`evaluate_partial`] | the same for a preview, with unknown values marked |
//! | [`render_template`] | the stored template as one YAML document |
//!
//! Compiling and evaluating are charged to a [`Budget`]: the caller's if it runs one, else a new one for each call.
//!
//! [`Hot`] offers the compiler and the evaluator to the planner as a
//! [`Frontend`](anneal_definition::Frontend). The language-neutral types are defined in
//! [`anneal_definition`] and re-exported here.

mod coerce;
mod coercion;
mod compile;
mod constraint;
mod environment;
mod evaluate;
mod field_path;
mod files;
mod frontend;
mod function;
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

pub use anneal_definition::body::{external_id, with_suspended};
pub use anneal_definition::nested::{
    ALL_GROUPS, DeployedGroups, LAST_SIGNAL_PREFIX, LastScaling, MemberHealth, MemberReferences,
    NestedView, RESOLVED_ATTRIBUTE, RESOLVED_PREFIX, SCALING_POLICY, Scale, clear_rejections,
    is_group, is_internal_parameter, is_nested, mark_sensitive_properties, override_file,
    reference_text, reject_on_rollback, reject_resolved, store_resolved,
};
pub use anneal_definition::provider::{
    PLUGIN_KEY, ProviderConfig, keep_provider_secrets, selected_plugin,
};
pub use anneal_definition::{
    Allowance, AttributeSchema, Budget, Catalog, ComesAfter, Compiled, CompiledOutput,
    CompiledPatch, CompiledResource, Constraint, CustomCheck, Definition, Delegated,
    DeletionPolicy, DependencyGraph, DriftPolicy, EvaluateError, Evaluated, EvaluatedOutput,
    Exhausted, FileContent, Files, Fragment, Head, Input, Kind, KnownValue, Limits, Lookup,
    MapCatalog, Meta, Moved, Nested, ParameterValue, ParameterValues, PartlyEvaluated, PatchInput,
    PatchedTemplate, Placement, Position, Problem, Problems, PropertySchema, Reference,
    RenderError, ReplacementPolicy, Severity, SourceText, StackView, Step, StoredText, TypeSchema,
    text_constraints,
};

pub use anneal_definition::{ProblemCode, ProblemMessage, stack_uuid};
pub use coerce::coerce_evaluated;
pub use compile::nested::{
    NestedLookup, adopt_group, carry_scaling_state, is_composite_type, longest_pause_ms,
    with_rejection,
};
pub use compile::provider::carry_provider_secrets;
pub use compile::{compile, compile_update, inspect_nested};
pub use evaluate::{evaluate, evaluate_output, evaluate_partial};
pub use files::{FileReference, files_used, folder_of, resolve_path, scan_files};
pub use frontend::Hot;
pub use introspect::{
    condition_functions, declared_parameters, document, functions, legacy_functions,
    legacy_versions, to_hot_json, versions,
};
pub use locate::SourceLocator;
pub use patch::{compile_patch, merge_patch, needs_full_compile};
pub use render::{TemplateRenderer, as_json, hide_defaults, render_template};
