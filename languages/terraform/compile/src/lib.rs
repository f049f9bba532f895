//! Compiles a planned Terraform configuration to the definitions of a stack.
//!
//! [`compile`] partially evaluates the arguments of each resource instance, and encodes the result
//! as the resource's *body*. An expression that does not depend on a managed resource becomes a
//! constant. Other expressions are stored in the body, and [`HclEvaluator`] computes them during
//! the apply.
//!
//! If a collection's shape is known, indexes, splats, `for` expressions and functions that only
//! rearrange values are resolved at compile time. For example, `element(aws_subnet.a[*].id,
//! count.index)` becomes a reference to a single subnet. The unselected elements are dropped, so
//! they cannot raise errors during the apply.
//!
//! Secrets are always masked. However, if a result has both secret and constant parts, Anneal may
//! show the constants even though OpenTofu would mask the whole result.
//!
//! A stored expression cannot read files or call providers. Functions that do so run at compile
//! time, on the planned values of their arguments. If those values are unknown, the block is
//! deferred to a later plan.
//!
//! # Encoding
//!
//! A body has the language-neutral encoding of [`anneal_definition::body`], with `"language":"hcl"`
//! as its first member. Each stored expression is a call `{"$call":["hcl",NODES]}`. A node is
//! `[OPERATION,PARAMETER,OPERAND...]`, where each operand is the position of an earlier node, and
//! the last node is the result. Equal nodes appear once. Bodies are stored and identified by their
//! digest, so **the encoding of a node must never change**.
//!
//! This crate knows nothing about files, provider processes or the cluster.

mod data;
mod encode;
mod evaluator;
pub mod late;
mod operation;
mod record;
mod stack;
mod symbolic;
mod term;

pub use data::stored_json;
pub use encode::is_hcl_body;
pub use evaluator::{HclEvaluator, output_references, output_value, stored_attribute};
pub use record::InstanceRecord;
pub use stack::{
    Compilation, CompileOptions, CompiledInterior, LANGUAGE, compile, compile_bare,
    compile_destroy, compile_import, compile_refresh, compile_with_stored_provider,
    condition_provider, constant_output, ignored_pointers, input_digests, is_auxiliary,
    output_constant,
};
