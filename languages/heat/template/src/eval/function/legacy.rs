//! Functions from CloudFormation and early HOT versions that have no modern equivalent:
//! `Fn::Select`, `Fn::FindInMap` and `Fn::MemberListToMap`.

use std::collections::BTreeMap;

use anneal_definition::value::{Entries, Value};
use anneal_definition::{Limits, budget};
use anneal_document::tree::Tree;

pub(super) fn check_select(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(items) if items.len() == 2 => Ok(()),
        _ => Err("expected two arguments: [index, list] or [key, map]".to_owned()),
    }
}

/// Selects a list item by index or a map value by key. Returns an empty string if the index or key
/// does not exist.
pub(super) fn select(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    check_select(arguments)?;
    let Value::List(args) = arguments else {
        return Err("expected a list".to_owned());
    };
    let empty_string = || Value::Text(String::new());
    let parsed;
    let from = match &args[1] {
        Value::Text(text) if text.is_empty() => return Ok(empty_string()),
        // Parse a string argument as JSON, because other legacy functions return lists and maps in
        // that form.
        Value::Text(text) => {
            parsed = read_json(text, limits)?;
            &parsed
        }
        other => other,
    };
    let found = match (from, &args[0]) {
        (Value::Null, _) => None,
        (Value::Map(entries), Value::Text(key)) => entries.get(key),
        (Value::Map(_), other) => {
            let actual = other.describe_type();
            return Err(format!("a map key must be a string, not {actual}"));
        }
        (Value::List(items), index) => {
            let integer = match index {
                Value::Number(number) => number.as_i64(),
                Value::Text(text) => text.trim().parse().ok(),
                _ => None,
            };
            let index = integer.ok_or("a list index must be an integer")?;
            let offset = if index < 0 {
                items.len() as i64 + index
            } else {
                index
            };
            usize::try_from(offset)
                .ok()
                .and_then(|offset| items.get(offset))
        }
        (other, _) => {
            let actual = other.describe_type();
            return Err(format!(
                "expected a list or a map to select from, found {actual}"
            ));
        }
    };
    Ok(found.cloned().unwrap_or_else(empty_string))
}

fn read_json(text: &str, limits: &Limits) -> Result<Value, String> {
    let invalid =
        || "expected a list, a map, or a JSON string that encodes a list or a map".to_owned();
    if !text.trim_start().starts_with(['[', '{']) || Tree::read(text, limits).is_err() {
        return Err(invalid());
    }
    budget::probe_values_in(text)?;
    let json = serde_json::from_str(text).map_err(|_| invalid())?;
    Ok(Value::from_json(&json))
}

pub(super) fn check_find(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(items) if items.len() >= 3 => match items[0].unmarked().0 {
            Value::Text(name) => Err(format!("unknown mapping {name:?}")),
            _ => Ok(()),
        },
        _ => Err("expected the arguments [mapping, key, key]".to_owned()),
    }
}

/// Looks up a value in a nested mapping by following each key in turn.
pub(super) fn find_in_map(arguments: &Value) -> Result<Value, String> {
    check_find(arguments)?;
    let Value::List(args) = arguments else {
        return Err("expected a list".to_owned());
    };
    let mut found = &args[0];
    for key in &args[1..] {
        let Some(key) = super::collection::scalar_key(key) else {
            return Err(format!(
                "a mapping key must be a string, not {}",
                key.describe_type()
            ));
        };
        let inner = match found {
            Value::Map(entries) => entries.get(&key),
            _ => None,
        };
        found = inner.ok_or_else(|| format!("the mapping has no key {key:?}"))?;
    }
    Ok(found.clone())
}

pub(super) fn check_members(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(items) if items.len() == 3 => Ok(()),
        _ => Err("expected the arguments [key name, value name, list]".to_owned()),
    }
}

/// Converts a member list to a map: `[Name, Value, [.member.0.Name=a, .member.0.Value=b]]` becomes
/// `{a: b}`.
pub(super) fn member_list_to_map(arguments: &Value) -> Result<Value, String> {
    check_members(arguments)?;
    let usage_error = || {
        "expected the arguments [key name, value name, list], with list items such as \
         \".member.0.Name=web\""
            .to_owned()
    };
    let Value::List(args) = arguments else {
        return Err(usage_error());
    };
    let [
        Value::Text(key_name),
        Value::Text(value_name),
        Value::List(members),
    ] = &args[..]
    else {
        return Err(usage_error());
    };
    // The key and value of each member, indexed by member number.
    let mut pairs: BTreeMap<u64, [Option<&str>; 2]> = BTreeMap::new();
    for member in members {
        let Value::Text(member) = member else {
            return Err(usage_error());
        };
        let (name, value) = member.split_once('=').ok_or_else(usage_error)?;
        let numbered = name.strip_prefix(".member.");
        let Some((number, name)) = numbered.and_then(|rest| rest.split_once('.')) else {
            continue;
        };
        let Ok(number) = number.parse() else { continue };
        let pair = pairs.entry(number).or_default();
        if name == key_name {
            pair[0] = Some(value);
        }
        if name == value_name {
            pair[1] = Some(value);
        }
    }
    let pairs = pairs
        .into_values()
        .filter_map(|[key, value]| Some((key?.to_owned(), Value::Text(value?.to_owned()))));
    Ok(Value::Map(Entries::from_iter(pairs)))
}
