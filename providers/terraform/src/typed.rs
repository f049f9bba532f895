//! What a template says, as a provider takes it, and what templates can say and see of a type.
//!
//! Everything that is wrong is said with the path of its property. Knows nothing about how values travel.

mod convert;
mod describe;

use std::collections::BTreeMap;

use anneal_provider::{Diagnostic, PropertyPath, Values, nearest};
use serde_json::Value as Json;

use crate::schema::{Attribute, AttributeKind, Block, Members, NestedBlock, Nesting};
use crate::value::{Value, composed};
pub use describe::type_schema;

/// The properties of a resource as the configuration that its provider expects: what is left out is null, or no block.
///
/// Values at `unknown` paths are unknown, and taken to be right.
pub fn configuration(
    block: &Block,
    properties: &Values,
    unknown: &[PropertyPath],
) -> Result<Value, Vec<Diagnostic>> {
    let mut reader = Reader {
        unknown,
        found: Vec::new(),
    };
    let value = reader.members(&PropertyPath::default(), block.into(), properties);
    if reader.found.is_empty() {
        Ok(value)
    } else {
        Err(reader.found)
    }
}

struct Reader<'a> {
    unknown: &'a [PropertyPath],
    found: Vec<Diagnostic>,
}

impl Reader<'_> {
    fn is_unknown(&self, path: &PropertyPath) -> bool {
        self.unknown.iter().any(|unknown| unknown.covers(path))
    }

    fn say(&mut self, path: &PropertyPath, message: String) {
        self.found.push(Diagnostic {
            path: path.clone(),
            message,
        });
    }

    fn mismatch(&mut self, path: &PropertyPath, wanted: &str, json: &Json) -> Value {
        self.say(
            path,
            format!("{wanted} expected, but it is {}", shape(json)),
        );
        Value::Null
    }

    fn members(&mut self, at: &PropertyPath, of: Members<'_>, values: &Values) -> Value {
        let known = || of.attributes.keys().chain(of.blocks.keys());
        self.refuse_unknown(at, values, known().map(String::as_str));
        let given = |name: &String| values.get(name).filter(|json| !json.is_null());
        let mut read = BTreeMap::new();
        for (name, attribute) in of.attributes {
            let value = self.attribute(&at.name(name), attribute, given(name));
            read.insert(name.clone(), value);
        }
        for (name, nested) in of.blocks {
            let value = self.blocks(&at.name(name), nested, given(name));
            read.insert(name.clone(), value);
        }
        Value::Map(read)
    }

    fn refuse_unknown<'k>(
        &mut self,
        at: &PropertyPath,
        values: &Values,
        known: impl Iterator<Item = &'k str> + Clone,
    ) {
        let noun = noun(at);
        for name in values.keys() {
            if known.clone().any(|known| known == name) {
                continue;
            }
            let meant = nearest(name, known.clone());
            let meant = meant.map(|word| format!("; did you mean `{word}`?"));
            let meant = meant.unwrap_or_default();
            self.say(&at.name(name), format!("unknown {noun} `{name}`{meant}"));
        }
    }

    fn refuse_missing(&mut self, path: &PropertyPath) {
        let (parent, name) = match path.0.split_last() {
            Some((anneal_provider::Step::Name(name), parent)) => (parent.to_vec(), name.as_str()),
            _ => return,
        };
        let noun = noun(&PropertyPath(parent));
        self.say(path, format!("required {noun} `{name}` is missing"));
    }

    fn attribute(
        &mut self,
        path: &PropertyPath,
        attribute: &Attribute,
        json: Option<&Json>,
    ) -> Value {
        let unknown = self.is_unknown(path);
        if attribute.is_read_only() && (unknown || json.is_some()) {
            let message = "it is known after it is made, and can't be set";
            self.say(path, message.to_owned());
            return Value::Null;
        }
        match (json, &attribute.kind) {
            _ if unknown => Value::Unknown,
            (None, _) => {
                if attribute.required {
                    self.refuse_missing(path);
                }
                Value::Null
            }
            (Some(json), AttributeKind::Value(of)) => self.convert(path, json, of),
            (
                Some(json),
                AttributeKind::Nested {
                    nesting,
                    attributes,
                },
            ) => self.nested(path, *nesting, Item::Object(attributes), json),
        }
    }

    fn blocks(&mut self, path: &PropertyPath, nested: &NestedBlock, json: Option<&Json>) -> Value {
        if self.is_unknown(path) {
            return Value::Unknown;
        }
        let Some(json) = json else {
            if nested.min_items > 0 {
                self.refuse_missing(path);
            }
            return nested.empty();
        };
        if let Json::Array(items) = json {
            let (count, min, max) = (items.len() as u64, nested.min_items, nested.max_items);
            if count < min {
                self.say(
                    path,
                    format!("at least {min} expected, but there are {count}"),
                );
            }
            if max > 0 && count > max {
                self.say(
                    path,
                    format!("at most {max} expected, but there are {count}"),
                );
            }
        }
        self.nested(path, nested.nesting, Item::Block(&nested.block), json)
    }

    /// One object or many. A single map where many may be is one of them.
    fn nested(
        &mut self,
        path: &PropertyPath,
        nesting: Nesting,
        item: Item<'_>,
        json: &Json,
    ) -> Value {
        match (nesting, json) {
            (Nesting::List | Nesting::Set, Json::Object(_)) => {
                Value::List(vec![self.item(path, item, json)])
            }
            (Nesting::List | Nesting::Set, Json::Array(items)) => {
                let items = items.iter().enumerate();
                let read = items.map(|(index, json)| self.item(&path.index(index), item, json));
                let read = read.collect();
                match nesting {
                    Nesting::Set => Value::set(read),
                    _ => Value::List(read),
                }
            }
            (Nesting::List | Nesting::Set, _) => self.mismatch(path, "a list", json),
            (Nesting::Map, Json::Object(values)) => {
                let read = values
                    .iter()
                    .map(|(name, json)| (composed(name), self.item(&path.name(name), item, json)));
                Value::Map(read.collect())
            }
            _ => self.item(path, item, json),
        }
    }

    fn item(&mut self, path: &PropertyPath, item: Item<'_>, json: &Json) -> Value {
        match (item, json) {
            (Item::Block(block), _) if self.is_unknown(path) => block.filled(unknown_if_settable),
            (Item::Object(_), _) if self.is_unknown(path) => Value::Unknown,
            (Item::Block(block), Json::Object(values)) => self.members(path, block.into(), values),
            (Item::Object(attributes), Json::Object(values)) => {
                self.members(path, attributes.into(), values)
            }
            _ => self.mismatch(path, "a map", json),
        }
    }
}

/// What is nested.
#[derive(Clone, Copy)]
enum Item<'s> {
    /// It is always there as a whole, and only its attributes can be unknown.
    Block(&'s Block),
    Object(&'s BTreeMap<String, Attribute>),
}

fn unknown_if_settable(attribute: &Attribute) -> Value {
    if attribute.is_read_only() {
        Value::Null
    } else {
        Value::Unknown
    }
}

/// What people call something at this place.
fn noun(at: &PropertyPath) -> &'static str {
    if at.0.is_empty() { "property" } else { "key" }
}

/// What a value is, without telling its content, which may be secret.
fn shape(json: &Json) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "a boolean",
        Json::Number(_) => "a number",
        Json::String(_) => "a string",
        Json::Array(_) => "a list",
        Json::Object(_) => "a map",
    }
}

#[cfg(test)]
mod tests;
