//! YAQL, the query language of Heat's function `yaql`: an expression over data. Knows no templates.
//!
//! | step | |
//! |---|---|
//! | `lexer.rs`, `interpreter/parser.rs` | the text of an expression to a tree of nodes; unknown functions are told here |
//! | `interpreter/evaluator.rs` | a node's value, in bounds |
//! | `interpreter/functions/` | what each function does |
//! | `interpreter/item.rs` | values while they are computed |
//!
//! What the language has as lazy sequences is computed at once, so what has no end is refused; and so are chance and time, since
//! an expression must give the same wherever it is computed.
//!
//! The crate is pure. From [`anneal_definition`] it uses only values, limits, the budget, regular
//! expressions and spelling suggestions.

mod failure;
mod interpreter;
mod lexer;

pub use interpreter::{check, evaluate};
