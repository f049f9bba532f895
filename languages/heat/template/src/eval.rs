//! Computes the values of HOT templates: intrinsic functions, references to attributes, and Heat's
//! rules for coercing and checking values.
//!
//! The template compiler calls this module for the values that are known at compile time, and the
//! engine calls it for the rest, so a result does not depend on when it is computed. The module is
//! pure, and knows nothing about the sections of a template or about source positions.

mod coerce;
mod constraint;
mod evaluate;
pub(crate) mod function;
mod parameter;
mod python;

pub(crate) use coerce::{Coercer, PathStep, SchemaViolation};
pub(crate) use constraint::describe_violation;
pub(crate) use evaluate::{PLACEHOLDER, evaluate_value};
pub use evaluate::{evaluate, evaluate_output, evaluate_partial};
pub(crate) use parameter::{KINDS, ParameterKind, coerce_parameter};
pub(crate) use python::{parse_number, python_eq};
