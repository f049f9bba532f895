//! Computes the values of HOT templates: intrinsic functions, references to attributes, and Heat's
//! rules for coercing and checking values.
//!
//! The template compiler calls this crate for the values that are known at compile time, and the
//! engine calls it for the rest, so a result does not depend on when it is computed. The crate is
//! pure, and knows nothing about the sections of a template or about source positions.

mod coerce;
mod constraint;
mod evaluate;
pub mod function;
mod parameter;
mod python;

pub use coerce::{Coercer, PathStep, SchemaViolation};
pub use constraint::describe_violation;
pub use evaluate::{evaluate, evaluate_output, evaluate_partial, evaluate_value};
pub use parameter::{KINDS, ParameterKind, coerce_parameter};
pub use python::{parse_number, python_eq};
