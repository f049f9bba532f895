//! Converts template properties into provider configuration values, and provider schemas into
//! template type schemas.
//!
//! Every error includes the path of the offending property. This module does not depend on the wire
//! encoding.

mod convert;
mod describe;
mod dynamic;

use std::collections::BTreeMap;

use anneal_provider_core::{Diagnostic, PropertyPath, Values, nearest};
use serde_json::Value as Json;

use crate::reserved::{self, METADATA};
use crate::schema::{Attribute, AttributeKind, Block, Members, NestedBlock, Nesting};
use crate::value::{Type, Value, list_of, map_of, null, set_of};
pub use describe::type_schema;

/// Converts a resource's properties into the configuration value that its provider expects. Omitted
/// attributes become null, and omitted blocks become empty.
///
/// Values at the `unknown` paths become unknown and are assumed to be valid. The reserved property
/// [`METADATA`] only supplies the types of dynamically typed values.
pub fn configuration(
    block: &Block,
    properties: &Values,
    unknown: &[PropertyPath],
) -> Result<Value, Vec<Diagnostic>> {
    let mut reader = ConfigBuilder {
        unknown,
        types: reserved::metadata(properties, "types"),
        found: Vec::new(),
    };
    let value = reader.members(&PropertyPath::default(), block.into(), properties);
    if reader.found.is_empty() {
        Ok(value)
    } else {
        Err(reader.found)
    }
}

struct ConfigBuilder<'a> {
    unknown: &'a [PropertyPath],
    /// The concrete Terraform types of dynamically typed top-level arguments. Passed separately
    /// because JSON cannot distinguish a list from a set, for example.
    types: Option<&'a Json>,
    found: Vec<Diagnostic>,
}

impl ConfigBuilder<'_> {
    fn is_unknown(&self, path: &PropertyPath) -> bool {
        self.unknown.iter().any(|unknown| unknown.covers(path))
    }

    fn report(&mut self, path: &PropertyPath, message: String) {
        self.found.push(Diagnostic {
            path: path.clone(),
            message,
        });
    }

    fn mismatch(&mut self, path: &PropertyPath, wanted: &str, json: &Json) -> Value {
        self.report(path, format!("expected {wanted}, found {}", shape(json)));
        null().clone()
    }

    fn members(&mut self, at: &PropertyPath, of: Members<'_>, values: &Values) -> Value {
        let known = || of.attributes.keys().chain(of.blocks.keys());
        self.report_unknown_keys(at, values, known().map(String::as_str));
        let given = |name: &String| values.get(name).filter(|json| !json.is_null());
        let mut read = BTreeMap::new();
        for (name, attribute) in of.attributes {
            let value = self.attribute(&at.name(name), attribute, given(name));
            read.insert(name.as_str(), value);
        }
        for (name, nested) in of.blocks {
            let value = self.blocks(&at.name(name), nested, given(name));
            read.insert(name.as_str(), value);
        }
        Value::object(read)
    }

    fn report_unknown_keys<'k>(
        &mut self,
        at: &PropertyPath,
        values: &Values,
        known: impl Iterator<Item = &'k str> + Clone,
    ) {
        let noun = noun(at);
        for name in values.keys() {
            if known.clone().any(|known| known == name) || (at.0.is_empty() && name == METADATA) {
                continue;
            }
            let suggestion = nearest(name, known.clone());
            let suggestion = suggestion.map(|word| format!("; did you mean `{word}`?"));
            let suggestion = suggestion.unwrap_or_default();
            self.report(
                &at.name(name),
                format!("unknown {noun} `{name}`{suggestion}"),
            );
        }
    }

    fn report_missing(&mut self, path: &PropertyPath) {
        let (parent, name) = match path.0.split_last() {
            Some((anneal_provider_core::Step::Name(name), parent)) => {
                (parent.to_vec(), name.as_str())
            }
            _ => return,
        };
        let noun = noun(&PropertyPath(parent));
        self.report(path, format!("required {noun} `{name}` is missing"));
    }

    fn attribute(
        &mut self,
        path: &PropertyPath,
        attribute: &Attribute,
        json: Option<&Json>,
    ) -> Value {
        let unknown = self.is_unknown(path);
        if attribute.is_read_only() && (unknown || json.is_some()) {
            let message = "this attribute is computed by the provider and cannot be set";
            self.report(path, message.to_owned());
            return null().clone();
        }
        match (json, &attribute.kind) {
            _ if unknown => Value::unknown(attribute.implied_type()),
            (None, _) => {
                if attribute.required {
                    self.report_missing(path);
                }
                self.convert(path, &Json::Null, &attribute.implied_type())
            }
            (Some(json), AttributeKind::Value(of)) => self.convert(path, json, of),
            (
                Some(json),
                AttributeKind::Nested {
                    nesting,
                    attributes,
                },
            ) => self.nested(path, *nesting, NestedSchema::Object(attributes), json),
        }
    }

    fn blocks(&mut self, path: &PropertyPath, nested: &NestedBlock, json: Option<&Json>) -> Value {
        if self.is_unknown(path) {
            return Value::unknown(nested.implied_type());
        }
        let Some(json) = json else {
            if nested.min_items > 0 {
                self.report_missing(path);
            }
            return nested.empty();
        };
        if let Json::Array(items) = json {
            let (count, min, max) = (items.len() as u64, nested.min_items, nested.max_items);
            if count < min {
                self.report(
                    path,
                    format!("expected at least {min} block(s), found {count}"),
                );
            }
            if max > 0 && count > max {
                self.report(
                    path,
                    format!("expected at most {max} block(s), found {count}"),
                );
            }
        }
        self.nested(
            path,
            nested.nesting,
            NestedSchema::Block(&nested.block),
            json,
        )
    }

    /// Converts a single object or a collection of objects. A lone map is accepted as a list with
    /// one element.
    fn nested(
        &mut self,
        path: &PropertyPath,
        nesting: Nesting,
        item: NestedSchema<'_>,
        json: &Json,
    ) -> Value {
        let of = item.implied_type();
        let collect = |items| match nesting {
            Nesting::Set => set_of(&of, items),
            _ if of.has_dynamic() => Value::tuple(items),
            _ => list_of(&of, items),
        };
        match (nesting, json) {
            (Nesting::List | Nesting::Set, Json::Object(_)) => {
                collect(vec![self.item(path, item, json)])
            }
            (Nesting::List | Nesting::Set, Json::Array(items)) => {
                let items = items.iter().enumerate();
                let read = items.map(|(index, json)| self.item(&path.index(index), item, json));
                collect(read.collect())
            }
            (Nesting::List | Nesting::Set, _) => self.mismatch(path, "a list", json),
            (Nesting::Map, Json::Object(values)) => {
                let read = values
                    .iter()
                    .map(|(name, json)| (&**name, self.item(&path.name(name), item, json)));
                if of.has_dynamic() {
                    Value::object(read)
                } else {
                    map_of(&of, read.collect())
                }
            }
            _ => self.item(path, item, json),
        }
    }

    fn item(&mut self, path: &PropertyPath, item: NestedSchema<'_>, json: &Json) -> Value {
        match (item, json) {
            (NestedSchema::Block(block), _) if self.is_unknown(path) => {
                block.filled(unknown_if_settable)
            }
            (NestedSchema::Object(_), _) if self.is_unknown(path) => {
                Value::unknown(item.implied_type())
            }
            (NestedSchema::Object(_), Json::Null) => Value::null(item.implied_type()),
            (NestedSchema::Block(block), Json::Object(values)) => {
                self.members(path, block.into(), values)
            }
            (NestedSchema::Object(attributes), Json::Object(values)) => {
                self.members(path, attributes.into(), values)
            }
            _ => self.mismatch(path, "a map", json),
        }
    }
}

/// The schema of a nested object.
#[derive(Clone, Copy)]
enum NestedSchema<'s> {
    /// A nested block. The block itself is always known, although its attributes may be unknown.
    Block(&'s Block),
    Object(&'s BTreeMap<String, Attribute>),
}

impl NestedSchema<'_> {
    fn implied_type(self) -> Type {
        match self {
            Self::Block(block) => block.implied_type(),
            Self::Object(attributes) => Members::from(attributes).implied_type(),
        }
    }
}

fn unknown_if_settable(attribute: &Attribute) -> Value {
    if attribute.is_read_only() {
        Value::null(attribute.implied_type())
    } else {
        Value::unknown(attribute.implied_type())
    }
}

/// Returns the word that messages use for an entry under `at`: "property" at the top level, and
/// "key" below.
fn noun(at: &PropertyPath) -> &'static str {
    if at.0.is_empty() { "property" } else { "key" }
}

/// Describes the JSON type of a value without revealing the content, which may be secret.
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
