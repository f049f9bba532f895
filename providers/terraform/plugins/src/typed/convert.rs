//! Converts template values to a Terraform type, coercing between strings, numbers and booleans as
//! needed.

use anneal_provider_core::{PropertyPath, value::as_boolean};
use serde_json::Value as Json;

use super::ConfigBuilder;
use crate::value::{Type, Value, ValueExt as _, list_of, map_of, number_text, set_of};

impl ConfigBuilder<'_> {
    pub(super) fn convert(&mut self, path: &PropertyPath, json: &Json, of: &Type) -> Value {
        if self.is_unknown(path) {
            return Value::unknown(of.clone());
        }
        let scalar = match (of, json) {
            (Type::Dynamic, _) => Some(self.convert_dynamic(path, json, &self.recorded_type(path))),
            (_, Json::Null) => Some(Value::null(of.clone())),
            (Type::Bool, _) => as_boolean(json).map(Value::bool),
            (Type::Number, _) => number(json),
            (Type::String, _) => text(json),
            (Type::List(of), _) => self.items(path, json, of).map(|items| list_of(of, items)),
            (Type::Set(of), _) => self.items(path, json, of).map(|items| set_of(of, items)),
            (Type::Tuple(types), Json::Array(items)) if types.len() == items.len() => {
                let items = items.iter().zip(types.iter()).enumerate();
                let read = items.map(|(at, (json, of))| self.convert(&path.index(at), json, of));
                Some(Value::tuple(read))
            }
            (Type::Map(of), Json::Object(values)) => {
                let read = values
                    .iter()
                    .map(|(name, json)| (&**name, self.convert(&path.name(name), json, of)));
                Some(map_of(of, read.collect()))
            }
            (Type::Object(attributes), Json::Object(values)) => {
                self.report_unknown_keys(path, values, attributes.keys().map(|name| &**name));
                let read = attributes.iter().map(|(name, of)| {
                    let json = values.get(&**name).unwrap_or(&Json::Null);
                    (name.clone(), self.convert(&path.name(name), json, of))
                });
                Some(Value::object_like(of, read))
            }
            _ => None,
        };
        scalar.unwrap_or_else(|| self.mismatch(path, &describe_type(of), json))
    }

    /// Converts a JSON array to list elements of the type `of`. If the elements are objects, a
    /// single JSON object is accepted as a list of one, because providers document such attributes
    /// as blocks.
    fn items(&mut self, path: &PropertyPath, json: &Json, of: &Type) -> Option<Vec<Value>> {
        match (json, of) {
            (Json::Array(items), _) => {
                let items = items.iter().enumerate();
                let read = items.map(|(at, json)| self.convert(&path.index(at), json, of));
                Some(read.collect())
            }
            (Json::Object(_), Type::Object(_)) => Some(vec![self.convert(path, json, of)]),
            _ => None,
        }
    }
}

fn number(json: &Json) -> Option<Value> {
    match json {
        Json::Number(number) => Value::decimal(&number.to_string()),
        Json::String(text) => Value::decimal(text.trim()),
        _ => None,
    }
}

fn text(json: &Json) -> Option<Value> {
    match json {
        Json::String(text) => Some(Value::string(text)),
        Json::Bool(flag) => Some(Value::string(flag.to_string())),
        Json::Number(_) => Some(Value::string(number_text(number(json)?.as_number()?))),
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
