//! Whether a value satisfies its constraints. The same for properties and parameters.

use crate::coercion::{flag_of, number_of, same};
use anneal_definition::pattern::Pattern;
use anneal_definition::text_constraint::satisfies;
use anneal_definition::value::{Value, number_text};
use anneal_definition::{Constraint, budget};
use anneal_definition::{ProblemCode, ProblemMessage};

/// A number as it is shown in a message: whole ones without a fraction.
fn shown_float(value: f64) -> String {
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

/// What the constraint says, for messages: `range: between 1 and 5`.
fn in_words(constraint: &Constraint) -> String {
    match constraint {
        Constraint::Length { min, max } => {
            format!(
                "length: {}",
                bounds(min.map(|n| n.to_string()), max.map(|n| n.to_string()))
            )
        }
        Constraint::Range { min, max } => format!(
            "range: {}",
            bounds(min.map(shown_float), max.map(shown_float))
        ),
        Constraint::Modulo { step, offset } => {
            format!("modulo: {offset} more than a multiple of {step}")
        }
        Constraint::AllowedValues(values) => {
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            format!("allowed_values: {}", values.join(", "))
        }
        Constraint::AllowedPattern(pattern) => format!("allowed_pattern: {pattern}"),
        Constraint::Custom(name) => format!("custom_constraint: {name}"),
    }
}

/// What is wrong with a known value: `does not satisfy range: between 1 and 5`.
///
/// `shown` formats the value as the message may quote it.
pub(crate) fn misfit(
    value: &Value,
    constraint: &Constraint,
    shown: impl FnOnce() -> String,
) -> Option<ProblemMessage> {
    let words = || in_words(constraint);
    match satisfied(value, constraint) {
        Ok(true) => None,
        Ok(false) => {
            let shown = shown();
            let text = format!("{shown} does not satisfy {}", words());
            let message = ProblemCode::ConstraintViolated.message(text);
            Some(with_rule(message.with("value", shown), constraint))
        }
        Err(why) => {
            Some(format!("{} cannot be checked against {}: {why}", shown(), words()).into())
        }
    }
}

/// Adds the kind and the operands of a constraint as arguments.
fn with_rule(message: ProblemMessage, constraint: &Constraint) -> ProblemMessage {
    match constraint {
        Constraint::Length { min, max } => message
            .with("constraint", "length")
            .with_optional("min", *min)
            .with_optional("max", *max),
        Constraint::Range { min, max } => message
            .with("constraint", "range")
            .with_optional("min", min.map(shown_float))
            .with_optional("max", max.map(shown_float)),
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

/// Whether a known value satisfies the constraint. A constraint on a kind of value that it does not apply
/// to is satisfied: the kind is checked elsewhere. So is a custom one that is about more than the text: by whoever
/// knows what is outside. An error says why it cannot be told.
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
            // An exhausted budget ends the search here, and the caller reports the error.
            budget::spend_bytes(candidate.weight()).is_err()
                || same(value, &candidate)
                || match (value, &candidate) {
                    (Value::Text(text), Value::Number(number)) => *text == number_text(number),
                    // In quotes they are allowed all the same.
                    (Value::Number(_), Value::Text(text)) => {
                        number_of(text).is_some_and(|number| same(value, &Value::Number(number)))
                    }
                    (Value::Bool(flag), Value::Text(text)) => flag_of(text) == Some(*flag),
                    // A string that was given as `yes`, where `yes` is allowed.
                    (Value::Text(text), Value::Bool(flag)) => {
                        *text == if *flag { "True" } else { "False" }
                    }
                    _ => false,
                }
        })
}
