//! Compiles a planned Terraform configuration to the definitions of a stack.
//!
//! [`compile`] evaluates each instance symbolically. Everything that does not depend on a managed
//! resource is folded to a constant. Indexes, splats, `for` expressions and the functions that only
//! rearrange values are resolved where the shape is known, so that
//! `element(aws_subnet.a[*].id, count.index)` references a single instance. The remaining
//! expressions are stored in the body, and [`HclEvaluator`] computes them later.
//!
//! An element that an expression does not select is dropped, along with any error that the element
//! could raise during the apply. A secret is always masked, but a constant next to the secret may
//! stay visible where OpenTofu masks a whole result.
//!
//! Files and providers are not available to a stored body. A call that needs them uses the planned
//! values of its arguments, and the block is deferred while those values are unknown.
//!
//! A body has the language-neutral encoding of [`anneal_definition::body`], with `"language":"hcl"`
//! as its first member. Each remaining
//! expression is a call `{"$call":["hcl",NODES]}`. A node is `[OPERATION,PARAMETER,OPERAND...]`,
//! where each operand is the position of an earlier node, and the last node is the result. Equal
//! nodes appear once. Bodies are stored and identified by their digest, so **the encoding of a node
//! must never change**.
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
pub mod trace;

pub use encode::is_hcl_body;
pub use evaluator::{HclEvaluator, output_references, output_value};
pub use record::InstanceRecord;
pub use stack::{Compilation, CompileOptions, LANGUAGE, compile, compile_destroy, is_auxiliary};
