//! Makes one value of those that several environments give for a parameter (`parameter_merge_strategies`).

use super::resolve::coerced;
use super::{Declaration, ParameterKind};
use anneal_definition::value::{Entries, Value, number_text};
use serde_json::{Number, Value as Json};

/// What becomes of a parameter's value when a later environment gives another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// The later one counts.
    #[default]
    Overwrite,
    /// Texts and lists go one after the other, numbers are added, and of maps the later keys count.
    Merge,
    /// The same in maps that are in maps.
    DeepMerge,
}

impl Strategy {
    pub(crate) const WORDS: &[(&str, Self)] = &[
        ("overwrite", Self::Overwrite),
        ("merge", Self::Merge),
        ("deep_merge", Self::DeepMerge),
    ];
}

/// The value that a later one makes of an earlier one; else why there is none.
pub(crate) fn merged(
    declared: &Declaration,
    earlier: &Json,
    later: &Json,
    strategy: Strategy,
) -> Result<Json, String> {
    let read = |value| coerced(value, declared.kind).map_err(|wanted| format!("not {wanted}"));
    let merged = match (declared.kind, read(earlier)?, read(later)?) {
        (ParameterKind::Boolean, ..) => {
            return Err("a boolean can't be merged: its strategy can only be overwrite".to_owned());
        }
        (_, Value::Number(a), Value::Number(b)) => Value::Number(sum(&a, &b)?),
        // What is empty may be of another kind.
        (ParameterKind::Json, earlier, later) => match (earlier, later) {
            (Value::Map(earlier), Value::Map(later)) => {
                Value::Map(merged_maps(earlier, later, strategy))
            }
            (Value::List(earlier), Value::List(later)) => joined(earlier, later),
            (_, later) => later,
        },
        (_, earlier, later) => merged_values(earlier, later),
    };
    Ok(merged.to_json())
}

fn sum(a: &Number, b: &Number) -> Result<Number, String> {
    let whole = a
        .as_i128()
        .zip(b.as_i128())
        .and_then(|(a, b)| Number::from_i128(a + b));
    let float = || Number::from_f64(a.as_f64()? + b.as_f64()?);
    let too_large = || {
        format!(
            "{} and {} are too large to add",
            number_text(a),
            number_text(b)
        )
    };
    whole.or_else(float).ok_or_else(too_large)
}

fn joined(mut earlier: Vec<Value>, later: Vec<Value>) -> Value {
    earlier.extend(later);
    Value::List(earlier)
}

fn merged_values(earlier: Value, later: Value) -> Value {
    match (earlier, later) {
        (Value::Text(earlier), Value::Text(later)) => Value::Text(earlier + &later),
        (Value::List(earlier), Value::List(later)) => joined(earlier, later),
        (_, later) => later,
    }
}

/// A key that is left blank keeps its earlier value.
fn merged_maps(mut earlier: Entries, later: Entries, strategy: Strategy) -> Entries {
    for (key, value) in later {
        if value == Value::Null {
            continue;
        }
        let before = earlier
            .get_mut(&key)
            .map(|before| std::mem::replace(before, Value::Null));
        let value = match (before, value) {
            (Some(Value::Map(before)), Value::Map(value)) if strategy == Strategy::DeepMerge => {
                Value::Map(merged_maps(before, value, strategy))
            }
            (Some(before), value) if strategy == Strategy::DeepMerge => {
                merged_values(before, value)
            }
            (_, value) => value,
        };
        earlier.insert(key, value);
    }
    earlier
}
