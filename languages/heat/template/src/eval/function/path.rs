//! Path lookup in nested lists and maps, for `get_attr` and `get_param`.

use anneal_definition::Reference;
use anneal_definition::value::{Entries, Value};

use super::Function;
use crate::eval::parameter::{self, KINDS, ParameterKind};

/// The key that holds the error message in `{get_param: {error: MESSAGE}}`, the always-failing
/// expression that [`failure`] builds.
const ERROR: &str = "error";
/// The keys of the expression that [`unknown_output`] builds.
const OUTPUT: &str = "output";
const STACK: &str = "stack";

/// Returns the value at `path`, or null if the path does not exist (`get_attr` semantics).
pub(crate) fn select(value: &Value, path: &[Value]) -> Value {
    walk(value, path).unwrap_or(Value::Null)
}

/// Returns the value at `path`, or an empty string if the path does not exist (`get_param`
/// semantics).
pub(crate) fn select_parameter(value: &Value, path: &[Value]) -> Value {
    walk(value, path).unwrap_or_else(|| Value::Text(String::new()))
}

/// Evaluates a `get_param` call that could not be resolved at compile time, because the parameter's
/// value comes from a resource.
///
/// `parts` is either `[value, path…]`, which selects a nested value, or `{value, type}`, which
/// converts the value to the parameter's type.
pub(crate) fn get_deferred_param(parts: &Value) -> Result<Value, String> {
    match parts.unmarked().0 {
        Value::Map(parts) => match (parts.get("value"), parts.get("type")) {
            (Some(value), Some(Value::Text(kind))) => parameter::coerce_to_type(value, kind),
            _ => Err(
                "internal error: a get_param call is missing the parameter's value or type"
                    .to_owned(),
            ),
        },
        Value::List(parts) if !parts.is_empty() => Ok(select_parameter(&parts[0], &parts[1..])),
        _ => Err("internal error: a get_param call is missing the parameter's value".to_owned()),
    }
}

/// Returns an expression that fails with `message` when evaluated.
///
/// Older releases must be able to decode the expression, so no new function can be introduced. The
/// expression is therefore encoded as `{get_param: {error: message}}`.
pub(crate) fn failure(message: String) -> Value {
    let arguments = Entries::from_iter([(ERROR.to_owned(), Value::Text(message))]);
    Value::call(Function::GetParam, Value::Map(arguments))
}

/// Returns the error message if `value` was created by [`failure`].
pub(crate) fn failure_message(value: &Value) -> Option<&str> {
    let Value::Call(call) = value else {
        return None;
    };
    match (
        call.function.name == Function::GetParam.name(),
        &call.arguments,
    ) {
        (true, Value::Map(arguments)) => match arguments.get(ERROR)? {
            Value::Text(message) => Some(message),
            _ => None,
        },
        _ => None,
    }
}

/// Returns an expression for an unknown part of the planned output `name` of another stack.
///
/// Only previews contain the expression `{get_param: {output: NAME, stack: STACK}}`, so it is never
/// stored. Unlike `get_attr`, the expression adds no dependency.
pub(crate) fn unknown_output(stack: &str, name: &str) -> Value {
    let parts = [(OUTPUT, name), (STACK, stack)];
    let parts = parts.map(|(key, text)| (key.to_owned(), Value::Text(text.to_owned())));
    Value::call(Function::GetParam, Value::Map(Entries::from_iter(parts)))
}

/// Names the output if `arguments` are those of a call that [`unknown_output`] built.
pub(crate) fn awaited_output(function: Function, arguments: &Value) -> Option<Reference> {
    let (Function::GetParam, Value::Map(parts)) = (function, arguments) else {
        return None;
    };
    let (Value::Text(stack), Value::Text(name)) = (parts.get(STACK)?, parts.get(OUTPUT)?) else {
        return None;
    };
    Some(Reference {
        resource: format!("stack {stack}"),
        attribute: Some(name.clone()),
    })
}

fn walk(value: &Value, path: &[Value]) -> Option<Value> {
    let mut current = value;
    let mut sensitive = false;
    for (depth, component) in path.iter().enumerate() {
        let (inner, marked) = current.unmarked();
        let (component, secret_component) = component.unmarked();
        sensitive |= marked | secret_component;
        current = match inner {
            Value::Map(entries) => match component {
                Value::Text(key) => entries.get(key)?,
                Value::Number(number) => entries.get(&number.to_string())?,
                _ => return None,
            },
            Value::List(items) => items.get(index(component, items.len())?)?,
            Value::Text(text) => {
                // Strings are indexed by character, as in Python.
                let letters: Vec<char> = text.chars().collect();
                let letter =
                    Value::Text(letters.get(index(component, letters.len())?)?.to_string());
                return walk(&letter, &path[depth + 1..]).map(|found| found.marked(sensitive));
            }
            _ => return None,
        };
    }
    Some(current.clone().marked(sensitive))
}

/// Converts a path component to a list index. Negative indices count from the end.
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

/// Wraps an unresolved value in a call that coerces it to `kind` once the value is known.
pub(crate) fn defer_coercion(value: Value, kind: ParameterKind) -> Value {
    // Leave the value of a string parameter unwrapped. The value is converted to a string anyway
    // when a property uses it.
    let Some((type_name, _)) = KINDS
        .iter()
        .find(|(_, known)| *known == kind && kind != ParameterKind::String)
    else {
        return value;
    };
    let parts = [
        ("type", Value::Text((*type_name).to_owned())),
        ("value", value),
    ];
    let parts = parts.map(|(name, part)| (name.to_owned(), part));
    Value::call(Function::GetParam, Value::Map(Entries::from_iter(parts)))
}
