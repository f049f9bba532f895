//! Converts template values to a Terraform type, coercing between strings, numbers and booleans as
//! needed.

use std::collections::BTreeMap;

use anneal_provider::{PropertyPath, value::as_boolean};
use serde_json::Value as Json;

use super::ConfigBuilder;
use crate::value::{Type, Value, to_nfc};

impl ConfigBuilder<'_> {
    pub(super) fn convert(&mut self, path: &PropertyPath, json: &Json, of: &Type) -> Value {
        if self.is_unknown(path) {
            return Value::Unknown;
        }
        let scalar = match (of, json) {
            (_, Json::Null) => Some(Value::Null),
            (Type::Bool, _) => as_boolean(json).map(Value::Bool),
            (Type::Number, _) => number(json),
            (Type::String, _) => text(json),
            (Type::Dynamic, _) => return self.convert_dynamic(path, json),
            (Type::List(of), _) => return self.list(path, json, of),
            (Type::Set(of), _) => {
                return match self.list(path, json, of) {
                    Value::List(items) => Value::set(items),
                    other => other,
                };
            }
            (Type::Tuple(types), Json::Array(items)) if types.len() == items.len() => {
                let items = items.iter().zip(types).enumerate();
                let read = items.map(|(at, (json, of))| self.convert(&path.index(at), json, of));
                Some(Value::List(read.collect()))
            }
            (Type::Map(of), Json::Object(values)) => {
                let read = values
                    .iter()
                    .map(|(name, json)| (to_nfc(name), self.convert(&path.name(name), json, of)));
                Some(Value::Map(read.collect()))
            }
            (Type::Object(attributes), Json::Object(values)) => {
                self.report_unknown_keys(path, values, attributes.keys().map(String::as_str));
                let read = attributes.iter().map(|(name, of)| {
                    let json = values.get(name).unwrap_or(&Json::Null);
                    (name.clone(), self.convert(&path.name(name), json, of))
                });
                Some(Value::Map(read.collect()))
            }
            _ => None,
        };
        scalar.unwrap_or_else(|| self.mismatch(path, &describe_type(of), json))
    }

    /// Converts a list. A lone map is accepted as a list with one object, because providers
    /// document such attributes as blocks.
    fn list(&mut self, path: &PropertyPath, json: &Json, of: &Type) -> Value {
        match (json, of) {
            (Json::Array(items), _) => {
                let items = items.iter().enumerate();
                let read = items.map(|(at, json)| self.convert(&path.index(at), json, of));
                Value::List(read.collect())
            }
            (Json::Object(_), Type::Object(_)) => Value::List(vec![self.convert(path, json, of)]),
            _ => self.mismatch(path, "a list", json),
        }
    }

    /// Converts a value for a dynamically typed attribute, inferring the type from the value.
    fn convert_dynamic(&mut self, path: &PropertyPath, json: &Json) -> Value {
        let value = self.convert_untyped(path, json);
        match value.natural_type() {
            Type::Dynamic => value,
            of => Value::Dynamic(Box::new((of, value))),
        }
    }

    fn convert_untyped(&mut self, path: &PropertyPath, json: &Json) -> Value {
        match json {
            _ if self.is_unknown(path) => Value::Unknown,
            Json::Array(items) => {
                let items = items.iter().enumerate();
                let read = items.map(|(at, json)| self.convert_untyped(&path.index(at), json));
                Value::List(read.collect())
            }
            Json::Object(values) => {
                let values = values.iter();
                let read = values.map(|(name, json)| {
                    (to_nfc(name), self.convert_untyped(&path.name(name), json))
                });
                Value::Map(read.collect::<BTreeMap<_, _>>())
            }
            scalar => Value::from_json(scalar).unwrap_or(Value::Null),
        }
    }
}

fn number(json: &Json) -> Option<Value> {
    match json {
        Json::Number(number) => Value::number(&number.to_string()),
        Json::String(text) => Value::number(text.trim()),
        _ => None,
    }
}

fn text(json: &Json) -> Option<Value> {
    match json {
        Json::String(text) => Some(Value::text(text)),
        Json::Bool(flag) => Some(Value::text(&flag.to_string())),
        Json::Number(_) => match number(json)? {
            Value::Number(text) => Some(Value::String(text)),
            _ => None,
        },
        _ => None,
    }
}

fn describe_type(of: &Type) -> String {
    let words = match of {
        Type::Bool => "a boolean",
        Type::Number => "a number",
        Type::String => "a string",
        Type::Dynamic => "anything",
        Type::List(_) | Type::Set(_) => "a list",
        Type::Map(_) | Type::Object(_) => "a map",
        Type::Tuple(types) => return format!("a list of length {}", types.len()),
    };
    words.to_owned()
}
