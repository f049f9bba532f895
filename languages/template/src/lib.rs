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
//!
//! [`Hot`] offers the compiler and the evaluator to the planner as a
//! [`Frontend`](anneal_definition::Frontend). The language-neutral types are defined in
//! [`anneal_definition`] and re-exported here.

mod coercion;
mod compile;
mod constraint;
mod environment;
mod evaluate;
mod files;
mod fit;
mod frontend;
mod function;
mod guard;
mod head;
mod listed;
mod literal;
mod locate;
mod misread;
mod moved;
mod older;
mod parameter;
mod patch;
mod place;
mod render;
mod scalar;
mod source;
mod tree;
mod unwritten;

pub use anneal_definition::body::{external_id, with_sleep};
pub use anneal_definition::nested::{
    ALL_GROUPS, DeployedGroups, Inside, KNOWN, KNOWN_ATTRIBUTE, LastScaling, MemberHealth,
    MemberReferences, SCALED, SCALING_POLICY, Scale, forget_refused, is_group, is_kept, is_nested,
    mark_known, put_known, reference_text, refuse_known, refuse_used,
};
pub use anneal_definition::provider::{HOSTED, ProviderConfig, keep_provider_secrets, program_of};
pub use anneal_definition::{
    Allowance, AttributeSchema, Budget, Catalog, ComesAfter, Compiled, CompiledOutput,
    CompiledPatch, CompiledResource, Constraint, CustomCheck, Definition, Delegated,
    DeletionPolicy, DriftPolicy, EvaluateError, Evaluated, EvaluatedOutput, Exhausted, FileContent,
    Files, Fragment, Head, Input, Kind, Known, Limits, Lookup, MapCatalog, Meta, Moved, Needs,
    Nested, ParameterValue, ParameterValues, PartlyEvaluated, PatchInput, Placement, Position,
    Problem, Problems, PropertySchema, Reference, RenderError, ReplacementPolicy, Severity,
    SourceText, StackView, Step, StoredText, TypeSchema, WholeText, text_constraints,
};

pub use anneal_definition::{ProblemCode, ProblemMessage};
pub use compile::nested::{Through, bring_heard, longest_pause_ms, nests, note_group, refusing};
pub use compile::provider::bring_provider_secrets;
pub use compile::{compile, compile_update, inside};
pub use evaluate::{evaluate, evaluate_output, evaluate_partial};
pub use files::{FileReference, files_used, folder_of, path_from};
pub use fit::fit_evaluated;
pub use frontend::Hot;
pub use listed::{
    condition_functions, declared_parameters, document, functions, older_functions, older_versions,
    today, versions,
};
pub use locate::Places;
pub use patch::{compile_patch, needs_whole, patched};
pub use render::{Rendering, as_json, hide_defaults, render_template};
