//! Encodes and decodes values as state file JSON, guided by their type and without rounding
//! numbers.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anneal_provider_core::Step;
use anneal_tf_value::Name;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Data, Entries, Malformed, Type, TypeExt as _, Value, ValueExt as _};
use super::{list_of, map_of, null, number_text, parse_type, set_of, stored_order};

/// Maximum nesting depth, greater than that of any real schema. Without a limit, a dynamic value
/// could overflow the stack.
const DEPTH_MAX: usize = 128;

pub(super) fn read(json: &[u8], of: &Type) -> Result<Value, Malformed> {
    let text =
        std::str::from_utf8(json).map_err(|_| Malformed::new("the JSON is not valid UTF-8"))?;
    value(parse(text)?, of, 0)
}

/// The state file encoding of a dynamic value.
#[derive(Deserialize)]
struct Typed<'a> {
    #[serde(rename = "type")]
    of: serde_json::Value,
    #[serde(borrow)]
    value: &'a RawValue,
}

/// Parses a single level of JSON. Callers keep nested values raw until their type is known, so that
/// numbers are not rounded.
fn parse<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, Malformed> {
    serde_json::from_str(text).map_err(|error| Malformed::new(format!("invalid JSON: {error}")))
}

fn value(json: &RawValue, of: &Type, depth: usize) -> Result<Value, Malformed> {
    let text = json.get();
    if text == "null" {
        return Ok(Value::null(of.clone()));
    }
    if depth == DEPTH_MAX {
        return Err(Malformed::new("the value is nested too deeply"));
    }
    Ok(match of {
        Type::Bool => match scalar(text)?.as_str() {
            "true" => Value::bool(true),
            "false" => Value::bool(false),
            _ => return Err(Malformed::new("expected a boolean")),
        },
        Type::Number => {
            Value::decimal(&scalar(text)?).ok_or_else(|| Malformed::new("expected a number"))?
        }
        Type::String => Value::string(scalar(text)?),
        Type::List(of) => list_of(of, items(text, std::iter::repeat(&**of), depth)?),
        Type::Set(of) => set_of(of, items(text, std::iter::repeat(&**of), depth)?),
        Type::Tuple(types) => {
            let items = items(text, types.iter(), depth)?;
            if items.len() != types.len() {
                let (length, wanted) = (items.len(), types.len());
                let message = format!("expected {wanted} elements, found {length}");
                return Err(Malformed::new(message));
            }
            Value::tuple(items)
        }
        Type::Map(of) => map(text, of, depth)?,
        Type::Object(attributes) => Value::object_like(of, object(text, attributes, depth)?),
        Type::Dynamic => {
            let typed: Typed<'_> = parse(text)?;
            value(typed.value, &parse_type(&typed.of)?, depth + 1)?
        }
    })
}

/// Returns the text of a JSON string, number or boolean, without quotes. All three are accepted
/// because other tools confuse these types in state files, for example by writing `"1"` for `1`.
fn scalar(text: &str) -> Result<String, Malformed> {
    match text.as_bytes().first() {
        Some(b'"') => parse(text),
        Some(b'[' | b'{') => Err(Malformed::new("expected a scalar, found a list or a map")),
        _ => Ok(text.to_owned()),
    }
}

/// Decodes a JSON array, using the next type from `types` for each element. Elements beyond the end
/// of `types` are ignored.
fn items<'t>(
    text: &str,
    types: impl Iterator<Item = &'t Type>,
    depth: usize,
) -> Result<Vec<Value>, Malformed> {
    let items: Vec<&RawValue> = parse(text)?;
    let typed = items.iter().zip(types).enumerate();
    typed
        .map(|(position, (item, of))| {
            value(item, of, depth + 1).map_err(|error| error.within(Step::Index(position)))
        })
        .collect()
}

fn map(text: &str, of: &Type, depth: usize) -> Result<Value, Malformed> {
    let values: BTreeMap<String, &RawValue> = parse(text)?;
    let typed = values.iter().map(|(name, json)| {
        let value = value(json, of, depth + 1).map_err(|error| error.under(name))?;
        Ok((name.as_str(), value))
    });
    Ok(map_of(of, typed.collect::<Result<_, Malformed>>()?))
}

fn object(
    text: &str,
    attributes: &BTreeMap<Name, Type>,
    depth: usize,
) -> Result<Entries, Malformed> {
    let values: BTreeMap<String, &RawValue> = parse(text)?;
    if let Some(name) = values
        .keys()
        .find(|name| !attributes.contains_key(name.as_str()))
    {
        return Err(Malformed::new("the attribute is not in the schema").under(name));
    }
    let typed = attributes.iter().map(|(name, of)| {
        let value = match values.get(&**name) {
            Some(json) => value(json, of, depth + 1).map_err(|error| error.under(name))?,
            None => Value::null(of.clone()),
        };
        Ok((name.clone(), value))
    });
    typed.collect()
}

pub(super) fn write(value: &Value, of: &Type) -> Result<String, Malformed> {
    let mut out = String::new();
    write_value(&mut out, value, of)?;
    Ok(out)
}

fn write_value(out: &mut String, value: &Value, of: &Type) -> Result<(), Malformed> {
    match (of, value.data(), value.as_slice(), value.as_entries()) {
        (_, Data::Unknown(_), ..) => {
            return Err(Malformed::new("an unknown value cannot be stored"));
        }
        (Type::Dynamic, ..) if !value.ty().is_dynamic() => {
            let _ = write!(out, r#"{{"type":{},"value":"#, value.ty().to_json());
            write_value(out, value, value.ty())?;
            out.push('}');
        }
        (_, Data::Null, ..) => out.push_str("null"),
        (Type::Bool, Data::Bool(flag), ..) => out.push_str(if *flag { "true" } else { "false" }),
        (Type::Number, Data::Number(number), ..) if number.is_infinite() => {
            return Err(Malformed::new("an infinite number cannot be stored"));
        }
        (Type::Number, Data::Number(number), ..) => out.push_str(&number_text(number)),
        (Type::String, Data::String(text), ..) => push_text(out, text),
        (Type::List(item) | Type::Set(item), _, Some(_), _) => {
            write_items(out, &stored_order(value), std::iter::repeat(&**item))?;
        }
        (Type::Tuple(types), _, Some(items), _) if types.len() == items.len() => {
            write_items(out, items, types.iter())?;
        }
        (Type::Map(item), _, _, Some(values)) => {
            write_values(
                out,
                values.iter().map(|(name, value)| (name, value, &**item)),
            )?;
        }
        (Type::Object(attributes), _, _, Some(values)) => {
            if let Some(name) = values.keys().find(|name| !attributes.contains_key(*name)) {
                return Err(Malformed::new("the attribute is not in the schema").under(name));
            }
            let all = attributes.iter();
            let all = all.map(|(name, of)| (name, values.get(name).unwrap_or(null()), of));
            write_values(out, all)?;
        }
        _ => {
            return Err(Malformed::new(format!(
                "the value does not match the type {}",
                of.to_json()
            )));
        }
    }
    Ok(())
}

fn push_text(out: &mut String, text: &str) {
    let _ = write!(out, "{}", serde_json::Value::from(text));
}

fn write_items<'t>(
    out: &mut String,
    items: &[Value],
    types: impl Iterator<Item = &'t Type>,
) -> Result<(), Malformed> {
    out.push('[');
    for (position, (item, of)) in items.iter().zip(types).enumerate() {
        if position > 0 {
            out.push(',');
        }
        write_value(out, item, of).map_err(|error| error.within(Step::Index(position)))?;
    }
    out.push(']');
    Ok(())
}

fn write_values<'v>(
    out: &mut String,
    values: impl Iterator<Item = (&'v Name, &'v Value, &'v Type)>,
) -> Result<(), Malformed> {
    out.push('{');
    for (position, (name, value, of)) in values.enumerate() {
        if position > 0 {
            out.push(',');
        }
        push_text(out, name);
        out.push(':');
        write_value(out, value, of).map_err(|error| error.under(name))?;
    }
    out.push('}');
    Ok(())
}
