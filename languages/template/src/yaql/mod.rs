//! YAQL, the query language of Heat's function `yaql`: an expression over data. Knows no templates.
//!
//! | step | |
//! |---|---|
//! | `lexer.rs`, `parser.rs` | the text of an expression to a tree of nodes; unknown functions are told here |
//! | `evaluator.rs` | a node's value, in bounds |
//! | `functions/` | what each function does |
//! | `item.rs` | values while they are computed |
//!
//! What the language has as lazy sequences is computed at once, so what has no end is refused; and so are chance and time, since
//! an expression must give the same wherever it is computed.

mod evaluator;
mod functions;
mod item;
mod lexer;
mod parser;

use std::fmt::Write;

use crate::budget::{self, Exhausted};
use crate::limits::Limits;
use crate::value::Value;

use evaluator::Evaluator;
use item::{BYTES_IN_A_PIECE, Item};

/// Why an expression has no value.
#[derive(Debug)]
struct Failure {
    /// The character that it is about.
    at: Option<usize>,
    message: String,
}

type Outcome<T> = Result<T, Failure>;

impl Failure {
    fn new(at: usize, message: impl Into<String>) -> Self {
        Self {
            at: Some(at),
            message: message.into(),
        }
    }

    /// The innermost place counts.
    fn or_at(mut self, at: usize) -> Self {
        self.at.get_or_insert(at);
        self
    }

    /// With the place in the expression.
    fn in_words(self, expression: &str) -> String {
        let mut place = String::new();
        if let Some(at) = self.at {
            let before: Vec<char> = expression.chars().take(at).collect();
            let line = before.iter().filter(|c| **c == '\n').count() + 1;
            let column = before.iter().rev().take_while(|c| **c != '\n').count() + 1;
            if expression.trim_end().contains('\n') {
                let _ = write!(place, "line {line}, ");
            }
            let _ = write!(place, "character {column} of the expression: ");
        }
        place + &self.message
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self { at: None, message }
    }
}

impl From<Exhausted> for Failure {
    fn from(exhausted: Exhausted) -> Self {
        exhausted.to_string().into()
    }
}

impl From<&str> for Failure {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

/// Whether the expression can be read, and names only functions that there are.
pub(crate) fn check(expression: &str) -> Result<(), String> {
    budget::spend(expression.len())?;
    let parsed = parser::parse(expression);
    parsed
        .map(|_| ())
        .map_err(|failure| failure.in_words(expression))
}

/// The value of an expression, to which the data are `$.data`.
pub(crate) fn evaluate(expression: &str, data: &Value, limits: &Limits) -> Result<Value, String> {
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
