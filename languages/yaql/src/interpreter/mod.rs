//! Parses and evaluates expressions.
//!
//! The submodules form one recursive unit: the parser resolves names in the function table, and
//! functions such as `select` evaluate the syntax trees of their arguments.

mod evaluator;
mod functions;
mod item;
mod parser;

use anneal_definition::value::Value;
use anneal_definition::{Limits, budget};

use crate::failure::{Failure, Outcome};
use evaluator::Evaluator;
use item::{BYTES_IN_A_PIECE, Item};

/// Whether the expression can be read, and names only functions that there are.
pub fn check(expression: &str) -> Result<(), String> {
    budget::spend(expression.len())?;
    let parsed = parser::parse(expression);
    parsed
        .map(|_| ())
        .map_err(|failure| failure.in_words(expression))
}

/// The value of an expression, to which the data are `$.data`.
pub fn evaluate(expression: &str, data: &Value, limits: &Limits) -> Result<Value, String> {
    let evaluated = parser::parse(expression).and_then(|node| {
        let mut evaluator = Evaluator::new(limits);
        let data = Item::read(data, &mut evaluator)?;
        let whole = evaluator.map([(Item::text("data"), data)])?;
        let result = evaluator.whole(&node, whole);
        // Steps are charged whether the expression succeeds or not.
        evaluator.settle()?;
        let result = result?;
        evaluator.allocate(result.extent().size * (size_of::<Value>() + BYTES_IN_A_PIECE))?;
        let value = result.write()?;
        evaluator.settle()?;
        Ok(value)
    });
    evaluated.map_err(|failure| failure.in_words(expression))
}

#[cfg(test)]
mod tests;
