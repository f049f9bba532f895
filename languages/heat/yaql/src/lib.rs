//! An interpreter for YAQL, the query language of Heat's `yaql` function. Has no knowledge of
//! templates.
//!
//! | module | role |
//! |---|---|
//! | `lexer.rs`, `interpreter/parser.rs` | parses an expression and reports unknown functions |
//! | `interpreter/evaluator.rs` | evaluates a node within the limits |
//! | `interpreter/functions/` | implements the functions |
//! | `interpreter/item.rs` | intermediate values |
//!
//! Lazy sequences are evaluated eagerly, so infinite sequences are rejected. Random and time
//! functions are rejected too, because evaluation must be deterministic.
//!
//! The crate is pure. From [`anneal_definition`] it uses only values, limits, the budget, regular
//! expressions and spelling suggestions.

mod failure;
mod interpreter;
mod lexer;

pub use interpreter::{check, evaluate, is_well_formed};
