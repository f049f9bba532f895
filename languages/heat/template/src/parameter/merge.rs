//! Merges the values that several environments specify for one parameter
//! (`parameter_merge_strategies`).

use crate::eval::{ParameterKind, coerce_parameter};
use anneal_definition::value::{Entries, Value, number_text};
use serde_json::{Number, Value as Json};

use super::Declaration;

/// Strategy for combining a parameter's value with the value from a later environment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MergeStrategy {
    /// The later value replaces the earlier value.
    #[default]
    Overwrite,
    /// Strings and lists are concatenated and numbers are added. Maps are merged at the top level,
    /// where later keys take precedence.
    Merge,
    /// Like `Merge`, but also merges the values inside maps recursively.
    DeepMerge,
}

impl MergeStrategy {
    pub(crate) const NAMES: &[(&str, Self)] = &[
        ("overwrite", Self::Overwrite),
        ("merge", Self::Merge),
        ("deep_merge", Self::DeepMerge),
    ];
}

/// Merges `later` into `earlier`. Returns an error message if the values cannot be merged.
pub(crate) fn merge_parameter(
    declared: &Declaration,
    earlier: &Json,
    later: &Json,
    strategy: MergeStrategy,
) -> Result<Json, String> {
    let read = |value| {
        coerce_parameter(value, declared.kind)
            .map_err(|expected| format!("the value is not {expected}"))
    };
    let merged = match (declared.kind, read(earlier)?, read(later)?) {
        (ParameterKind::Boolean, ..) => {
            return Err(
                "boolean parameters cannot be merged; use the overwrite strategy".to_owned(),
            );
        }
        (_, Value::Number(a), Value::Number(b)) => Value::Number(sum(&a, &b)?),
        // The two values may have different types, e.g. if one is an empty string.
        (ParameterKind::Json, first, second) => match (first, second) {
            (Value::Map(earlier), Value::Map(later)) => {
                Value::Map(merge_maps(earlier, later, strategy))
            }
            (Value::List(earlier), Value::List(later)) => concat_lists(earlier, later),
            _ => return Ok(later.clone()),
        },
        (_, earlier, later) => merge_values(earlier, later),
    };
    Ok(merged.to_json())
}

fn sum(a: &Number, b: &Number) -> Result<Number, String> {
    let integer = a
        .as_i128()
        .zip(b.as_i128())
        .and_then(|(a, b)| Number::from_i128(a + b));
    let float = || Number::from_f64(a.as_f64()? + b.as_f64()?);
    let too_large = || {
        format!(
            "the sum of {} and {} is too large",
            number_text(a),
            number_text(b)
        )
    };
    integer.or_else(float).ok_or_else(too_large)
}

fn concat_lists(mut earlier: Vec<Value>, later: Vec<Value>) -> Value {
    earlier.extend(later);
    Value::List(earlier)
}

fn merge_values(earlier: Value, later: Value) -> Value {
    match (earlier, later) {
        (Value::Text(earlier), Value::Text(later)) => Value::Text(earlier + &later),
        (Value::List(earlier), Value::List(later)) => concat_lists(earlier, later),
        (_, later) => later,
    }
}

/// Merges the entries of `later` into `earlier`. A null in `later` leaves the earlier value
/// unchanged.
fn merge_maps(mut earlier: Entries, later: Entries, strategy: MergeStrategy) -> Entries {
    for (key, value) in later {
        if value == Value::Null {
            continue;
        }
        let before = earlier
            .get_mut(&key)
            .map(|before| std::mem::replace(before, Value::Null));
        let value = match (before, value) {
            (Some(Value::Map(before)), Value::Map(value))
                if strategy == MergeStrategy::DeepMerge =>
            {
                Value::Map(merge_maps(before, value, strategy))
            }
            (Some(before), value) if strategy == MergeStrategy::DeepMerge => {
                merge_values(before, value)
            }
            (_, value) => value,
        };
        earlier.insert(key, value);
    }
    earlier
}
