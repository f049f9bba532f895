//! Functions of older versions and of CloudFormation that no later one does the same as: `Fn::Select`, `Fn::FindInMap`,
//! `Fn::MemberListToMap`.

use std::collections::BTreeMap;

use anneal_definition::value::{Entries, Value};
use anneal_definition::{Limits, budget};

use crate::tree::Tree;

pub(super) fn check_select(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(items) if items.len() == 2 => Ok(()),
        _ => Err("takes [index or key, list or map]".to_owned()),
    }
}

/// An item of a list, or what a map has under a key; the empty text if there is nothing.
pub(super) fn select(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    check_select(arguments)?;
    let Value::List(given) = arguments else {
        return Err("takes a list".to_owned());
    };
    let nothing = || Value::Text(String::new());
    let read;
    let from = match &given[1] {
        Value::Text(text) if text.is_empty() => return Ok(nothing()),
        // Older functions give lists and maps as JSON.
        Value::Text(text) => {
            read = read_json(text, limits)?;
            &read
        }
        other => other,
    };
    let found = match (from, &given[0]) {
        (Value::Null, _) => None,
        (Value::Map(entries), Value::Text(key)) => entries.get(key),
        (Value::Map(_), other) => {
            let what = other.in_words();
            return Err(format!("the key of a map is a string, not {what}"));
        }
        (Value::List(items), index) => {
            let whole = match index {
                Value::Number(number) => number.as_i64(),
                Value::Text(text) => text.trim().parse().ok(),
                _ => None,
            };
            let index = whole.ok_or("the index of a list must be a whole number")?;
            let place = match index < 0 {
                true => items.len() as i64 + index,
                false => index,
            };
            usize::try_from(place)
                .ok()
                .and_then(|place| items.get(place))
        }
        (other, _) => {
            let what = other.in_words();
            return Err(format!("selects from a list or a map, not {what}"));
        }
    };
    Ok(found.cloned().unwrap_or_else(nothing))
}

fn read_json(text: &str, limits: &Limits) -> Result<Value, String> {
    let refused = || "selects from a list, a map, or JSON text of one".to_owned();
    if !text.trim_start().starts_with(['[', '{']) || Tree::read(text, limits).is_err() {
        return Err(refused());
    }
    budget::probe_values_in(text)?;
    let json = serde_json::from_str(text).map_err(|_| refused())?;
    Ok(Value::from_json(&json))
}

pub(super) fn check_find(arguments: &Value) -> Result<(), String> {
    match arguments {
        Value::List(items) if items.len() >= 3 => match items[0].unmarked().0 {
            Value::Text(name) => Err(format!("there is no mapping {name:?}")),
            _ => Ok(()),
        },
        _ => Err("takes [mapping, key, key]".to_owned()),
    }
}

/// What is in a mapping, under one key after the other.
pub(super) fn find_in_map(arguments: &Value) -> Result<Value, String> {
    check_find(arguments)?;
    let Value::List(given) = arguments else {
        return Err("takes a list".to_owned());
    };
    let mut found = &given[0];
    for key in &given[1..] {
        let Some(key) = super::collection::scalar_key(key) else {
            return Err(format!("a key is a string, not {}", key.in_words()));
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
        _ => Err("takes [name of keys, name of values, list]".to_owned()),
    }
}

/// `[Name, Value, [.member.0.Name=a, .member.0.Value=b]]` gives `{a: b}`.
pub(super) fn member_list_to_map(arguments: &Value) -> Result<Value, String> {
    check_members(arguments)?;
    let form =
        || "takes [name of keys, name of values, list of .member.NUMBER.NAME=VALUE]".to_owned();
    let Value::List(given) = arguments else {
        return Err(form());
    };
    let [
        Value::Text(key_name),
        Value::Text(value_name),
        Value::List(members),
    ] = &given[..]
    else {
        return Err(form());
    };
    // By number: a key, and its value.
    let mut pairs: BTreeMap<u64, [Option<&str>; 2]> = BTreeMap::new();
    for member in members {
        let Value::Text(member) = member else {
            return Err(form());
        };
        let (name, value) = member.split_once('=').ok_or_else(form)?;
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
