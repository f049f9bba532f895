//! List and map functions: `map_merge`, `map_replace`, `list_concat`, `filter` and `contains`.

use std::collections::BTreeSet;

use anneal_definition::Limits;
use anneal_definition::value::{Entries, Value, json_text, number_text};

use super::ResultSize;
use crate::eval::python::{is_falsy, python_eq};

pub(super) fn check_list(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(_) => Ok(()),
        other => Err(format!("expected a list, found {}", other.describe_type())),
    }
}

/// Checks that the argument of `map_merge` is a list. Also accepts an empty string, which
/// `get_param` returns for a missing path.
pub(super) fn check_merge(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::Text(text) if text.is_empty() => Ok(()),
        other => check_list(other),
    }
}

pub(super) fn check_pair(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(items) if items.len() == 2 => Ok(()),
        _ => Err("expected a list of two items".to_owned()),
    }
}

fn items(arguments: Value) -> Result<(Vec<Value>, bool), String> {
    match arguments {
        Value::List(items) => Ok((items, false)),
        Value::Text(text) if text.is_empty() => Ok((Vec::new(), false)),
        Value::Sensitive(inner) => items(*inner).map(|(items, _)| (items, true)),
        other => Err(format!("expected a list, found {}", other.describe_type())),
    }
}

/// Merges maps, with later maps taking precedence. Sensitivity is preserved per key.
pub(super) fn map_merge(arguments: Value) -> Result<Value, String> {
    let (maps, all_secret) = items(arguments)?;
    let mut merged = Entries::new();
    for map in maps {
        let secret = matches!(map, Value::Sensitive(_));
        match map {
            Value::Map(entries) => merged.extend(entries),
            Value::Null => {}
            other => match other.unmarked().0 {
                Value::Map(entries) => {
                    merged.extend(
                        entries
                            .iter()
                            .map(|(key, value)| (key.clone(), value.clone().marked(secret))),
                    );
                }
                Value::Null => {}
                other => {
                    return Err(format!(
                        "expected a map to merge, found {}",
                        other.describe_type()
                    ));
                }
            },
        }
    }
    Ok(Value::Map(merged).marked(all_secret))
}

pub(super) fn list_concat(
    arguments: Value,
    unique: bool,
    limits: &Limits,
) -> Result<Value, String> {
    let (lists, all_secret) = items(arguments)?;
    // Early releases kept the last occurrence of a duplicate, and the definitions that they stored
    // must not change meaning. The compiler now prepends a null to the argument list, as a flag
    // that means "keep the first occurrence".
    let keep_last = lists.first() != Some(&Value::Null);
    let mut joined: Vec<Value> = Vec::new();
    for mut list in lists {
        let secret = matches!(list, Value::Sensitive(_));
        while let Value::Sensitive(inner) = list {
            list = *inner;
        }
        let parts = match list {
            Value::List(parts) => parts,
            Value::Null => continue,
            other => {
                return Err(format!(
                    "expected a list to concatenate, found {}",
                    other.describe_type()
                ));
            }
        };
        joined.extend(parts.into_iter().map(|part| part.marked(secret)));
        if joined.len() > limits.list_items {
            return Err(format!(
                "the result has more than {} items",
                limits.list_items
            ));
        }
    }
    if unique {
        let mut seen = BTreeSet::new();
        if keep_last {
            joined.reverse();
        }
        joined.retain(|item| seen.insert(equality_key(item)));
        if keep_last {
            joined.reverse();
        }
    }
    Ok(Value::List(joined).marked(all_secret))
}

fn as_pair(arguments: &Value) -> Result<(&Value, &Value), String> {
    match arguments {
        Value::List(items) if items.len() == 2 => Ok((&items[0], &items[1])),
        _ => Err("expected a list of two items".to_owned()),
    }
}

fn map_or_empty(value: Option<&Value>) -> Result<Entries, String> {
    match value {
        None | Some(Value::Null) => Ok(Entries::new()),
        Some(Value::Map(entries)) => Ok(entries.clone()),
        Some(other) => Err(format!("expected a map, found {}", other.describe_type())),
    }
}

pub(super) fn map_replace(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    let (input, replacements) = as_pair(arguments)?;
    let input = map_or_empty(Some(input))?;
    let replacements = map_or_empty(Some(replacements))?;
    if let Some(key) = replacements
        .keys()
        .find(|key| !matches!(key.as_str(), "keys" | "values"))
    {
        return Err(format!("unknown key {key:?}; expected `keys` or `values`"));
    }
    let keys = map_or_empty(replacements.get("keys"))?;
    let values = map_or_empty(replacements.get("values"))?;
    let mut replaced = Entries::new();
    let mut size = ResultSize::new(limits);
    for (key, value) in &input {
        let name = match keys.get(key) {
            None | Some(Value::Null) => key.clone(),
            Some(other) => scalar_key(other)
                .ok_or_else(|| format!("the new key for {key:?} must be a string"))?,
        };
        if name != *key && (input.contains_key(&name) || replaced.contains_key(&name)) {
            return Err(format!(
                "the replacement key {name:?} already exists in the map"
            ));
        }
        let value = scalar_key(value)
            .and_then(|text| values.get(&text))
            .unwrap_or(value);
        size.add(value.weight())?;
        replaced.insert(name, value.clone());
    }
    Ok(Value::Map(replaced))
}

/// Converts a scalar to its map key form. Returns `None` for other values.
pub(super) fn scalar_key(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text.clone()),
        Value::Number(number) => Some(number_text(number)),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Null => Some("null".to_owned()),
        _ => None,
    }
}

pub(super) fn filter(arguments: &Value) -> Result<Value, String> {
    let (values, list) = as_pair(arguments)?;
    let items = match list {
        Value::List(items) => items,
        // As in Heat, accept any empty value in place of the list and return it unchanged. For
        // example, `get_param` returns an empty string for a missing path.
        empty if is_falsy(empty) => return Ok(empty.clone()),
        other => {
            return Err(format!(
                "expected a list to filter, found {}",
                other.describe_type()
            ));
        }
    };
    let excluded: &[Value] = match values {
        Value::List(excluded) => excluded,
        empty if is_falsy(empty) => &[],
        other => {
            return Err(format!(
                "expected a list of values to remove, found {}",
                other.describe_type()
            ));
        }
    };
    let excluded: BTreeSet<String> = excluded.iter().map(equality_key).collect();
    let remaining = items
        .iter()
        .filter(|item| !excluded.contains(&equality_key(item)));
    Ok(Value::List(remaining.cloned().collect()))
}

/// Returns a canonical string that is identical for equal values. Avoids quadratic comparison in
/// lists of up to 10^6 items.
fn equality_key(value: &Value) -> String {
    match value {
        Value::Bool(flag) => equality_key(&Value::Number(u8::from(*flag).into())),
        Value::Number(number) if number.is_f64() => match number.as_f64() {
            Some(float) if float.fract() == 0.0 && float.abs() < 1e15 => format!("{float:.0}"),
            _ => number_text(number),
        },
        Value::List(items) => format!(
            "[{}]",
            items.iter().map(equality_key).collect::<Vec<_>>().join(",")
        ),
        Value::Map(entries) => {
            let mut keys: Vec<_> = entries
                .iter()
                .map(|(key, value)| format!("{key:?}:{}", equality_key(value)))
                .collect();
            keys.sort();
            format!("{{{}}}", keys.join(","))
        }
        other => json_text(other.unmarked().0),
    }
}

pub(super) fn contains(arguments: &Value) -> Result<Value, String> {
    let (value, sequence) = as_pair(arguments)?;
    let found = match (sequence, value) {
        (Value::List(items), _) => items.iter().any(|item| python_eq(item, value)),
        (Value::Map(entries), Value::Text(key)) => entries.contains_key(key),
        (Value::Map(_), _) => false,
        (Value::Text(text), Value::Text(part)) => text.contains(part.as_str()),
        (other, _) => {
            return Err(format!(
                "expected a list or a string to search, found {}",
                other.describe_type()
            ));
        }
    };
    Ok(Value::Bool(found))
}
