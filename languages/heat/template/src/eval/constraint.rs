//! Checks property and parameter values against constraints.

use crate::eval::python::{parse_bool, parse_number, python_eq};
use anneal_definition::pattern::Pattern;
use anneal_definition::text_constraint::satisfies;
use anneal_definition::value::{Value, number_text};
use anneal_definition::{Constraint, budget};
use anneal_definition::{ProblemCode, ProblemMessage};

/// Formats a number for a message, omitting the fraction of whole numbers.
fn format_bound(value: f64) -> String {
    if value.fract() == 0.0 && value.abs() < 1e15 {
        format!("{value:.0}")
    } else {
        value.to_string()
    }
}

fn bounds(min: Option<String>, max: Option<String>) -> String {
    match (min, max) {
        (Some(min), Some(max)) => format!("between {min} and {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, Some(max)) => format!("at most {max}"),
        (None, None) => "anything".to_owned(),
    }
}

/// Formats a constraint for a message, as in `range: between 1 and 5`.
fn describe_constraint(constraint: &Constraint) -> String {
    match constraint {
        Constraint::Length { min, max } => {
            format!(
                "length: {}",
                bounds(min.map(|n| n.to_string()), max.map(|n| n.to_string()))
            )
        }
        Constraint::Range { min, max } => format!(
            "range: {}",
            bounds(min.map(format_bound), max.map(format_bound))
        ),
        Constraint::Modulo { step, offset } => {
            format!("modulo: the value minus {offset} must be a multiple of {step}")
        }
        Constraint::AllowedValues(values) => {
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            format!("allowed_values: {}", values.join(", "))
        }
        Constraint::AllowedPattern(pattern) => format!("allowed_pattern: {pattern}"),
        Constraint::Custom(name) => format!("custom_constraint: {name}"),
    }
}

/// Describes how a known value violates the constraint, as in `does not satisfy range: between 1
/// and 5`.
///
/// `shown` formats the value for inclusion in the message.
pub(crate) fn describe_violation(
    value: &Value,
    constraint: &Constraint,
    shown: impl FnOnce() -> String,
) -> Option<ProblemMessage> {
    let words = || describe_constraint(constraint);
    match satisfied(value, constraint) {
        Ok(true) => None,
        Ok(false) => {
            let shown = shown();
            let text = format!("{shown} does not satisfy {}", words());
            let message = ProblemCode::ConstraintViolated.message(text);
            Some(with_rule(message.with("value", shown), constraint))
        }
        Err(reason) => Some(
            format!(
                "{} cannot be checked against the constraint {}: {reason}",
                shown(),
                words()
            )
            .into(),
        ),
    }
}

/// Adds machine-readable details of `constraint` to `message`: the kind, such as `length`, and its
/// settings, such as `min` and `max`.
fn with_rule(message: ProblemMessage, constraint: &Constraint) -> ProblemMessage {
    match constraint {
        Constraint::Length { min, max } => message
            .with("constraint", "length")
            .with_optional("min", *min)
            .with_optional("max", *max),
        Constraint::Range { min, max } => message
            .with("constraint", "range")
            .with_optional("min", min.map(format_bound))
            .with_optional("max", max.map(format_bound)),
        Constraint::Modulo { .. } => message.with("constraint", "modulo"),
        Constraint::AllowedValues(values) => {
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            message
                .with("constraint", "allowed_values")
                .with("allowed", values.join(", "))
        }
        Constraint::AllowedPattern(pattern) => message
            .with("constraint", "allowed_pattern")
            .with("pattern", pattern),
        Constraint::Custom(_) => message.with("constraint", "custom_constraint"),
    }
}

/// Returns whether a known value satisfies the constraint, or an error if the check cannot be
/// performed.
///
/// A constraint that does not apply to the value's type is satisfied, because types are checked
/// separately. A custom constraint that needs an external lookup is also satisfied, because the
/// caller checks it.
fn satisfied(value: &Value, constraint: &Constraint) -> Result<bool, String> {
    let value = value.unmarked().0;
    budget::spend_bytes(value.weight())?;
    Ok(match constraint {
        Constraint::Length { min, max } => {
            let length = match value {
                Value::Text(text) => text.chars().count(),
                Value::List(items) => items.len(),
                Value::Map(entries) => entries.len(),
                _ => return Ok(true),
            } as u64;
            min.is_none_or(|min| length >= min) && max.is_none_or(|max| length <= max)
        }
        Constraint::Range { min, max } => match value {
            Value::Number(number) => {
                let number = number.as_f64().unwrap_or(f64::NAN);
                min.is_none_or(|min| number >= min) && max.is_none_or(|max| number <= max)
            }
            _ => true,
        },
        Constraint::Modulo { step, offset } => match value {
            Value::Number(number) => match number.as_i64() {
                Some(number) => {
                    *step != 0
                        && i128::from(number).rem_euclid(i128::from(*step).abs())
                            == i128::from(*offset).rem_euclid(i128::from(*step).abs())
                }
                None => false,
            },
            _ => true,
        },
        Constraint::AllowedValues(allowed) => match value {
            Value::List(items) => items.iter().all(|item| is_allowed(item, allowed)),
            other => is_allowed(other, allowed),
        },
        Constraint::AllowedPattern(pattern) => match value {
            Value::Text(text) => Pattern::compile(pattern)?.matches(text)?,
            _ => true,
        },
        Constraint::Custom(name) => match value {
            Value::Text(text) => satisfies(text, name).unwrap_or(true),
            Value::List(items) => {
                for item in items {
                    if !satisfied(item, constraint)? {
                        return Ok(false);
                    }
                }
                true
            }
            _ => true,
        },
    })
}

fn is_allowed(value: &Value, allowed: &[serde_json::Value]) -> bool {
    let value = value.unmarked().0;
    value.is_pending()
        || allowed.iter().any(|candidate| {
            let candidate = Value::from_json(candidate);
            // If the budget is exhausted, return `true` to stop the search. The caller reports the
            // exhausted budget as an error.
            budget::spend_bytes(candidate.weight()).is_err()
                || python_eq(value, &candidate)
                || match (value, &candidate) {
                    (Value::Text(text), Value::Number(number)) => *text == number_text(number),
                    // Allowed values may be written as quoted strings.
                    (Value::Number(_), Value::Text(text)) => parse_number(text)
                        .is_some_and(|number| python_eq(value, &Value::Number(number))),
                    (Value::Bool(flag), Value::Text(text)) => parse_bool(text) == Some(*flag),
                    // YAML parses an unquoted `yes` as a boolean. As the value of a string
                    // parameter, `yes` ends up as `"True"`, but in `allowed_values` it stays
                    // `true`. Treat the two as equal.
                    (Value::Text(text), Value::Bool(flag)) => {
                        *text == if *flag { "True" } else { "False" }
                    }
                    _ => false,
                }
        })
}
