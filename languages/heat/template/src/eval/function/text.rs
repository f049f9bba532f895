//! String functions: `str_replace` and its strict variants, `list_join` and `str_split`.

use anneal_definition::value::{Entries, Value, json_text, number_text};
use anneal_definition::{Exhausted, Limits, budget};

use crate::eval::python::is_falsy;

/// Maximum number of bytes that `str_replace` may scan (template length times placeholder count).
/// Corresponds to a few seconds of CPU time.
const MAX_SCANNED_BYTES: usize = 1 << 33;

/// The checks that a `str_replace` variant applies to its placeholders.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strictness {
    Lenient,
    /// Every placeholder must occur in the template.
    EveryKey,
    /// Every placeholder must occur in the template and have a non-empty value.
    EveryKeyAndValue,
}

pub(super) fn check_replace(arguments: &Value) -> Result<(), String> {
    let usage_error = || "expected a map with the keys template and params".to_owned();
    let Value::Map(entries) = arguments else {
        return Err(usage_error());
    };
    let (Some(template), Some(params)) = (entries.get("template"), entries.get("params")) else {
        return Err(usage_error());
    };
    match template.unmarked().0 {
        Value::Text(_) | Value::Call(_) | Value::Unknown => {}
        other => {
            return Err(format!(
                "the template must be a string, not {}",
                other.describe_type()
            ));
        }
    }
    match params.unmarked().0 {
        Value::Map(_) | Value::Call(_) | Value::Unknown => Ok(()),
        other => Err(format!(
            "params must be a map, not {}",
            other.describe_type()
        )),
    }
}

pub(super) fn replace(
    arguments: &Value,
    strictness: Strictness,
    limits: &Limits,
) -> Result<Value, String> {
    check_replace(arguments)?;
    let Value::Map(entries) = arguments else {
        return Err("expected a map".to_owned());
    };
    let (Value::Text(template), Value::Map(params)) = (&entries["template"], &entries["params"])
    else {
        return Err("expected a map with the keys template and params".to_owned());
    };
    if template.len().saturating_mul(params.len()) > MAX_SCANNED_BYTES {
        return Err(format!(
            "too many placeholders ({}) for a template of {} bytes",
            params.len(),
            template.len()
        ));
    }
    let (keys, values) = replacements(params, strictness)?;
    let (pieces, found) = split_at_placeholders(template, &keys)?;
    if strictness != Strictness::Lenient {
        let missing: Vec<String> = keys
            .iter()
            .zip(&found)
            .filter(|(_, found)| !**found)
            .map(|(key, _)| format!("{key:?}"))
            .collect();
        if !missing.is_empty() {
            return Err(format!(
                "placeholders not found in the template: {}",
                missing.join(", ")
            ));
        }
    }
    let length: usize = pieces.iter().map(|piece| piece.text(&values).len()).sum();
    if length > limits.scalar_bytes {
        return Err(format!(
            "the result is {length} bytes long, which exceeds the limit of {}",
            limits.scalar_bytes
        ));
    }
    Ok(Value::Text(
        pieces.iter().map(|piece| piece.text(&values)).collect(),
    ))
}

/// Returns the placeholders and their replacement strings, sorted by descending length and then
/// alphabetically.
fn replacements(
    params: &Entries,
    strictness: Strictness,
) -> Result<(Vec<&str>, Vec<String>), String> {
    let mut pairs: Vec<(&str, &Value)> = params
        .iter()
        .map(|(key, value)| (key.as_str(), value))
        .collect();
    pairs.sort_by(|(a, _), (b, _)| b.chars().count().cmp(&a.chars().count()).then(a.cmp(b)));
    let mut values = Vec::with_capacity(pairs.len());
    for (key, value) in &pairs {
        if key.is_empty() {
            return Err("a placeholder must not be empty".to_owned());
        }
        let empty = match value {
            Value::List(items) => items.is_empty(),
            Value::Map(entries) => entries.is_empty(),
            Value::Null => true,
            Value::Text(text) => text.is_empty(),
            _ => false,
        };
        if empty && strictness == Strictness::EveryKeyAndValue {
            return Err(format!("the value of {key:?} is empty"));
        }
        values.push(replacement_text(value));
    }
    Ok((pairs.into_iter().map(|(key, _)| key).collect(), values))
}

fn replacement_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Text(text) => text.clone(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Number(number) => number_text(number),
        other => json_text(other),
    }
}

enum Piece<'a> {
    /// Template text that may still contain other placeholders.
    Raw(&'a str),
    /// The replacement for the placeholder with this index. Replacements are never rescanned.
    Replacement(usize),
}

impl<'a> Piece<'a> {
    fn text(&self, values: &'a [String]) -> &'a str {
        match self {
            Self::Raw(text) => text,
            Self::Replacement(key) => &values[*key],
        }
    }
}

/// Splits the template at each placeholder. Returns the pieces and, for each placeholder, whether
/// it was found.
fn split_at_placeholders<'a>(
    template: &'a str,
    keys: &[&str],
) -> Result<(Vec<Piece<'a>>, Vec<bool>), Exhausted> {
    let mut pieces = vec![Piece::Raw(template)];
    let mut found = vec![false; keys.len()];
    for (number, key) in keys.iter().enumerate() {
        budget::spend_bytes(template.len())?;
        let count = template.matches(key).count();
        if count == 0 {
            continue;
        }
        // Estimate the peak memory for splitting the text at this placeholder. Each of the `count`
        // matches adds up to two pieces. The existing pieces count twice, because `pieces` and
        // `next` are in memory together.
        let piece_bytes = 2 * (pieces.len() + count) * size_of::<Piece<'_>>();
        budget::probe(piece_bytes)?;
        budget::spend_bytes(piece_bytes)?;
        let mut next = Vec::with_capacity(pieces.len());
        for piece in pieces {
            let Piece::Raw(text) = piece else {
                next.push(piece);
                continue;
            };
            for (count, part) in text.split(key).enumerate() {
                if count > 0 {
                    found[number] = true;
                    next.push(Piece::Replacement(number));
                }
                if !part.is_empty() {
                    next.push(Piece::Raw(part));
                }
            }
        }
        pieces = next;
    }
    Ok((pieces, found))
}

pub(super) fn check_join(arguments: &Value) -> Result<(), String> {
    let usage_error = || "expected the arguments [delimiter, list, …]".to_owned();
    let Value::List(items) = arguments else {
        return Err(usage_error());
    };
    let [delimiter, lists @ ..] = items.as_slice() else {
        return Err(usage_error());
    };
    if lists.is_empty() {
        return Err(usage_error());
    }
    match delimiter.unmarked().0 {
        Value::Text(_) | Value::Call(_) | Value::Unknown => {}
        other => {
            return Err(format!(
                "the delimiter must be a string, not {}",
                other.describe_type()
            ));
        }
    }
    for list in lists {
        match list.unmarked().0 {
            Value::List(_) | Value::Call(_) | Value::Unknown => {}
            // Heat skips any empty value, such as the result of `get_param` for a missing path.
            empty if is_falsy(empty) => {}
            other => {
                return Err(format!(
                    "expected a list to join, found {}",
                    other.describe_type()
                ));
            }
        }
    }
    Ok(())
}

pub(super) fn join(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    check_join(arguments)?;
    let Value::List(items) = arguments else {
        return Err("expected a list".to_owned());
    };
    let Value::Text(delimiter) = &items[0] else {
        return Err("the delimiter must be a string".to_owned());
    };
    let mut joined = String::new();
    let mut first = true;
    for list in &items[1..] {
        let Value::List(parts) = list else { continue };
        for part in parts {
            if !first {
                joined.push_str(delimiter);
            }
            first = false;
            match part {
                Value::Null => {}
                Value::Text(text) => joined.push_str(text),
                Value::List(_) | Value::Map(_) => joined.push_str(&json_text(part)),
                other => {
                    return Err(format!(
                        "list items must be strings, maps or lists, not {}; quote the item or \
                         convert it to a string with str_replace",
                        other.describe_type()
                    ));
                }
            }
            if joined.len() > limits.scalar_bytes {
                return Err(format!(
                    "the result is longer than {} bytes",
                    limits.scalar_bytes
                ));
            }
        }
    }
    Ok(Value::Text(joined))
}

pub(super) fn check_split(arguments: &Value) -> Result<(), String> {
    let usage_error =
        || "expected the arguments [delimiter, string] or [delimiter, string, index]".to_owned();
    let Value::List(items) = arguments else {
        return Err(usage_error());
    };
    // Heat ignores any arguments after the index.
    if items.len() < 2 {
        return Err(usage_error());
    }
    match items[0].unmarked().0 {
        Value::Text(delimiter) if delimiter.is_empty() => {
            return Err("the delimiter must not be empty".to_owned());
        }
        Value::Text(_) | Value::Call(_) | Value::Unknown => {}
        _ => return Err(usage_error()),
    }
    match items[1].unmarked().0 {
        Value::Text(_) | Value::Null | Value::Call(_) | Value::Unknown => Ok(()),
        _ => Err(usage_error()),
    }
}

pub(super) fn split(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    check_split(arguments)?;
    let Value::List(items) = arguments else {
        return Err("expected a list".to_owned());
    };
    let (Value::Text(delimiter), Value::Text(text)) = (&items[0], &items[1]) else {
        return Ok(Value::Null);
    };
    let parts: Vec<&str> = text
        .split(delimiter.as_str())
        .take(limits.list_items + 1)
        .collect();
    if parts.len() > limits.list_items {
        return Err(format!(
            "the result has more than {} items",
            limits.list_items
        ));
    }
    budget::spend(parts.len())?;
    let Some(index) = items.get(2) else {
        return Ok(Value::List(
            parts
                .into_iter()
                .map(|part| Value::Text(part.to_owned()))
                .collect(),
        ));
    };
    let number: i64 = match index {
        Value::Number(number) => number.as_i64(),
        Value::Text(text) => text.trim().parse().ok(),
        _ => None,
    }
    .ok_or_else(|| "the index must be an integer".to_owned())?;
    let offset = if number < 0 {
        parts.len() as i64 + number
    } else {
        number
    };
    match usize::try_from(offset)
        .ok()
        .and_then(|offset| parts.get(offset))
    {
        Some(part) => Ok(Value::Text((*part).to_owned())),
        None => Err(format!(
            "the index must be between 0 and {}",
            parts.len() - 1
        )),
    }
}
