//! Walking into lists and maps by the path components of `get_attr` and `get_param`.

use anneal_definition::value::{Entries, Value};

use super::Function;
use crate::parameter::{self, KINDS, ParameterKind};

/// What is at the end of the path; null if there is nothing, as `get_attr` has it.
pub(crate) fn select(value: &Value, path: &[Value]) -> Value {
    walk(value, path).unwrap_or(Value::Null)
}

/// What is at the end of the path; the empty text if there is nothing, as `get_param` has it.
pub(crate) fn select_parameter(value: &Value, path: &[Value]) -> Value {
    walk(value, path).unwrap_or_else(|| Value::Text(String::new()))
}

/// A parameter whose value comes from a resource: the value and a path into it as one list, or the value and the type of the parameter.
pub(crate) fn into(parts: &Value) -> Result<Value, String> {
    match parts.unmarked().0 {
        Value::Map(parts) => match (parts.get("value"), parts.get("type")) {
            (Some(value), Some(Value::Text(kind))) => parameter::read_as(value, kind),
            _ => Err("takes a value and its type".to_owned()),
        },
        Value::List(parts) if !parts.is_empty() => Ok(select_parameter(&parts[0], &parts[1..])),
        _ => Err("takes a value and a path".to_owned()),
    }
}

fn walk(value: &Value, path: &[Value]) -> Option<Value> {
    let mut at = value;
    let mut sensitive = false;
    for (depth, component) in path.iter().enumerate() {
        let (inner, marked) = at.unmarked();
        let (component, secret_component) = component.unmarked();
        sensitive |= marked | secret_component;
        at = match inner {
            Value::Map(entries) => match component {
                Value::Text(key) => entries.get(key)?,
                Value::Number(number) => entries.get(&number.to_string())?,
                _ => return None,
            },
            Value::List(items) => items.get(index(component, items.len())?)?,
            Value::Text(text) => {
                // As in Python, a string is the list of its characters.
                let letters: Vec<char> = text.chars().collect();
                let letter =
                    Value::Text(letters.get(index(component, letters.len())?)?.to_string());
                return walk(&letter, &path[depth + 1..]).map(|found| found.marked(sensitive));
            }
            _ => return None,
        };
    }
    Some(at.clone().marked(sensitive))
}

/// A place in a list; negative ones count from its end.
fn index(component: &Value, length: usize) -> Option<usize> {
    let number = match component {
        Value::Number(number) => number.as_i64()?,
        Value::Text(text) => text.trim().parse().ok()?,
        _ => return None,
    };
    if number < 0 {
        length.checked_sub(usize::try_from(number.unsigned_abs()).ok()?)
    } else {
        usize::try_from(number).ok()
    }
}

/// A value that waits for a resource, read as a parameter of this kind once it is there.
pub(crate) fn of_kind(value: Value, kind: ParameterKind) -> Value {
    // Text is what properties make of it.
    let Some((word, _)) = KINDS
        .iter()
        .find(|(_, known)| *known == kind && kind != ParameterKind::String)
    else {
        return value;
    };
    let parts = [("type", Value::Text((*word).to_owned())), ("value", value)];
    let parts = parts.map(|(name, part)| (name.to_owned(), part));
    Value::call(Function::GetParam, Value::Map(Entries::from_iter(parts)))
}
