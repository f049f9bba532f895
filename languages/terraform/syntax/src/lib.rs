//! A parser for the native and JSON syntaxes of HCL.
//!
//! Both syntaxes yield the same [`Body`] and [`Expr`] types, which are cheap to clone and can be
//! shared between threads. The crate knows nothing about values or Terraform's block types.
//!
//! The parser is our own because `hcl-edit` rejects valid code (repeated object keys, a heredoc
//! line that starts with the marker, line breaks in an object `for` expression), stops at the
//! first error, and does not read the JSON syntax.

mod analysis;
mod body;
mod diagnostic;
mod expr;
mod limits;
mod parser;
mod source;

pub use analysis::Reference;
pub use body::{Attribute, Block, Body, Content, closest, unsupported};
pub use diagnostic::{Diagnostic, Diagnostics, Severity, has_errors, printable};
pub use expr::{
    Accessor, AccessorKind, BinaryOp, Call, Expr, ExprKind, For, Ident, ObjectItem, Step, StepKind,
    Traversal, UnaryOp, quote,
};
pub use limits::{MAX_DEPTH, MAX_ERRORS, MAX_SOURCE_BYTES};
pub use parser::{
    is_identifier, parse_expression, parse_json, parse_native, parse_template, parse_traversal,
};
pub use source::{Position, Source, Span};

/// Parses a file, in the JSON syntax if its name ends in `.json`.
pub fn parse_file(source: &Source) -> (Body, Diagnostics) {
    if source.name().ends_with(".json") {
        parse_json(source)
    } else {
        parse_native(source)
    }
}
