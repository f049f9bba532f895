//! HOT text, parameters and environments in; a graph of resource definitions out; and later, the value of a
//! definition, given the attributes that it refers to.
//!
//! Pure: no files, network, clock, threads, chance or logging, and no order that depends on hashing. The same input gives
//! the same bytes. All problems are told at once, each with its place.
//!
//! | step | what happens |
//! |---|---|
//! | [`files_used`] | which files the texts include, so that the caller can fetch them |
//! | [`compile`](fn@compile) | a whole template: every resource's [`Definition`] and [`Fragment`] |
//! | [`compile_patch`] | a patch document against a stored stack, at the cost of what it touches |
//! | [`evaluate`](fn@evaluate) | a definition's properties, when what it refers to is known |
//! | [`evaluate_partial`] | the same for a preview, saying what is unknown |
//! | [`render_template`] | the stored template as one YAML text |
//!
//! Compiling and evaluating are charged to a [`Budget`]: the caller's if it runs one, else a new one for each call.

mod body;
mod budget;
mod compile;
mod condition;
mod constraint;
mod definition;
mod delegated;
mod environment;
mod evaluate;
mod files;
mod fit;
mod fold;
mod function;
mod graph;
mod guard;
mod head;
mod limits;
mod listed;
mod literal;
mod locate;
mod lookup;
mod meta;
mod misread;
mod moved;
mod nested;
mod older;
mod order;
mod output;
mod parameter;
mod patch;
mod pattern;
mod place;
mod problem;
mod provider;
mod render;
mod resource;
mod scalar;
mod schema;
mod stack_view;
mod text_constraint;
mod tree;
mod unwritten;
mod value;
mod yaql;

pub use body::with_sleep;
pub use budget::{Budget, Exhausted};
pub use compile::{Input, SourceText, compile, compile_update, inside};
pub use definition::{
    Compiled, CompiledOutput, CompiledResource, CustomCheck, Definition, DeletionPolicy,
    DriftPolicy, FileContent, Files, Fragment, Head, Meta, ParameterValue, ParameterValues,
    Placement, Reference, ReplacementPolicy,
};
pub use delegated::Delegated;
pub use evaluate::{
    EvaluateError, Evaluated, EvaluatedOutput, Known, Lookup, PartlyEvaluated, evaluate,
    evaluate_output, evaluate_partial, external_id,
};
pub use files::{FileReference, files_used, folder_of, path_from};
pub use fit::fit_evaluated;
pub use graph::Needs;
pub use limits::{Allowance, Limits};
pub use listed::{
    condition_functions, declared_parameters, document, functions, older_functions, older_versions,
    today, versions,
};
pub use locate::{Places, Step};
pub use moved::Moved;
pub use nested::mark_known;
pub use nested::{
    ALL_GROUPS, DeployedGroups, Inside, KNOWN, KNOWN_ATTRIBUTE, LastScaling, MemberHealth,
    MemberReferences, SCALED, SCALING_POLICY, Scale, Through, bring_heard, forget_refused,
    is_group, is_kept, is_nested, longest_pause_ms, nests, note_group, put_known, reference_text,
    refuse_known, refuse_used, refusing,
};
pub use patch::{
    CompiledPatch, PatchInput, StoredText, WholeText, compile_patch, needs_whole, patched,
};
pub use problem::{Position, Problem, Problems, Severity};
pub use provider::{
    HOSTED, ProviderConfig, bring_provider_secrets, keep_provider_secrets, program_of,
};
pub use render::{RenderError, Rendering, as_json, hide_defaults, render_template};
pub use schema::{
    AttributeSchema, Catalog, ComesAfter, Constraint, Kind, MapCatalog, Nested, PropertySchema,
    TypeSchema,
};
pub use stack_view::StackView;
pub use text_constraint::text_constraints;
