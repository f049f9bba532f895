//! Parses and evaluates expressions.
//!
//! The submodules are mutually recursive: the parser looks up names in the function table, and
//! functions such as `select` evaluate the syntax trees of their arguments.

mod evaluator;
mod functions;
mod item;
mod parser;

use anneal_definition::value::Value;
use anneal_definition::{Limits, budget};

use crate::failure::{YaqlError, YaqlResult};
use evaluator::Evaluator;
use item::{BYTES_PER_SIZE_UNIT, Item};

/// Checks that `expression` is syntactically valid and calls only known functions.
pub fn check(expression: &str) -> Result<(), String> {
    budget::spend(expression.len())?;
    let parsed = parser::parse(expression);
    parsed
        .map(|_| ())
        .map_err(|failure| failure.into_message(expression))
}

/// Returns whether `expression` is syntactically valid. Does not check that the called functions
/// exist.
pub fn is_well_formed(expression: &str) -> bool {
    budget::spend(expression.len()).is_ok() && parser::parse_syntax(expression).is_ok()
}

/// Evaluates `expression` with `data` bound to `$.data`.
pub fn evaluate(expression: &str, data: &Value, limits: &Limits) -> Result<Value, String> {
    let evaluated = parser::parse(expression).and_then(|node| {
        let mut evaluator = Evaluator::new(limits);
        let data = Item::from_value(data, &mut evaluator)?;
        let root = evaluator.map([(Item::text("data"), data)])?;
        let result = evaluator.evaluate_root(&node, root);
        // Deduct the work done from the thread's budget, even if the evaluation failed.
        evaluator.flush_charges()?;
        let result = result?;
        evaluator.allocate(result.extent().size * (size_of::<Value>() + BYTES_PER_SIZE_UNIT))?;
        let value = result.to_value()?;
        evaluator.flush_charges()?;
        Ok(value)
    });
    evaluated.map_err(|failure| failure.into_message(expression))
}

#[cfg(test)]
mod tests;
