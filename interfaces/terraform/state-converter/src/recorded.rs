//! Writes the values in an object's state as template properties. Read-only attributes are omitted,
//! and secrets become hidden parameters.

use std::collections::BTreeMap;

use anneal_terraform::schema::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use anneal_terraform::value::Type;
use serde_json::{Map, Value as Json};

use crate::generated::Secrets;

/// Whether empty fields are kept when a value is copied from the state file into the generated
/// template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Omit empty values such as empty strings and zeros.
    NonEmpty,
    /// Include every settable value.
    Full,
}

/// Converts values from a Terraform state file to template properties.
///
/// A secret is moved into a hidden template parameter. The `path` argument of each method
/// determines that parameter's name.
pub(crate) struct Writer<'a> {
    pub(crate) extent: Extent,
    pub(crate) secrets: &'a mut Secrets,
}

impl Writer<'_> {
    /// Converts the attribute or nested block `name`. Returns `None` if it should be omitted.
    pub(crate) fn member(
        &mut self,
        (prefix, name): (&str, &str),
        value: &Json,
        block: &Block,
        is_secret: bool,
    ) -> Option<Json> {
        let path = format!("{prefix}_{name}");
        match block.attributes.get(name) {
            Some(attribute) => self.attribute(&path, attribute, value, is_secret),
            None if is_zero_value(value) => None,
            None if is_secret => Some(self.secrets.add(&path, value.clone())),
            None => self.blocks(&path, block.blocks.get(name)?, value),
        }
    }

    fn attribute(
        &mut self,
        path: &str,
        attribute: &Attribute,
        value: &Json,
        is_secret: bool,
    ) -> Option<Json> {
        let extent = if attribute.required {
            Extent::Full
        } else {
            self.extent
        };
        let is_omitted = extent == Extent::NonEmpty && is_zero_value(value);
        if attribute.is_read_only() || value.is_null() || is_omitted {
            return None;
        }
        if attribute.sensitive || is_secret {
            return Some(self.secrets.add(path, value.clone()));
        }
        let secrets = &mut *self.secrets;
        let mut writer = Writer { extent, secrets };
        Some(match &attribute.kind {
            AttributeKind::Value(of) => plain(of, value, extent),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => objects(path, *nesting, value, |path, values| {
                writer.attributes(path, attributes, values)
            }),
        })
    }

    fn attributes(
        &mut self,
        path: &str,
        attributes: &BTreeMap<String, Attribute>,
        values: &Json,
    ) -> Map<String, Json> {
        let converted = attributes.iter().filter_map(|(name, attribute)| {
            let path = format!("{path}_{name}");
            let value = self.attribute(&path, attribute, values.get(name)?, false)?;
            Some((name.clone(), value))
        });
        converted.collect()
    }

    fn blocks(&mut self, path: &str, nested: &NestedBlock, value: &Json) -> Option<Json> {
        let block = &nested.block;
        let converted = objects(path, nested.nesting, value, |path, values| {
            let names = block.attributes.keys().chain(block.blocks.keys());
            let converted = names.filter_map(|name| {
                let value = self.member((path, name), values.get(name)?, block, false)?;
                Some((name.clone(), value))
            });
            converted.collect()
        });
        match converted {
            // A block with `max_items = 1` can be written without the enclosing list.
            Json::Array(mut items) if nested.max_items == 1 && items.len() == 1 => items.pop(),
            // Omit a block that contains only provider-computed values.
            Json::Object(it) if it.is_empty() && nested.nesting != Nesting::Map => None,
            converted => Some(converted),
        }
    }
}

/// Converts a single nested object, or each object in a list or map.
fn objects(
    path: &str,
    nesting: Nesting,
    value: &Json,
    mut convert: impl FnMut(&str, &Json) -> Map<String, Json>,
) -> Json {
    match (nesting, value) {
        (Nesting::Map, Json::Object(items)) => {
            let items = items.iter();
            (items.map(|(key, item)| (key, convert(&format!("{path}_{key}"), item)))).collect()
        }
        (_, Json::Array(items)) => {
            let converted = items
                .iter()
                .enumerate()
                .map(|(at, item)| match items.len() {
                    1 => convert(path, item),
                    _ => convert(&format!("{path}_{at}"), item),
                });
            converted.collect()
        }
        _ => convert(path, value).into(),
    }
}

/// Returns a copy of `value` with unset object attributes removed, recursively.
fn plain(of: &Type, value: &Json, extent: Extent) -> Json {
    match (of, value) {
        (Type::List(each) | Type::Set(each), Json::Array(items)) => {
            items.iter().map(|it| plain(each, it, extent)).collect()
        }
        (Type::Object(attributes), Json::Object(values)) => {
            // `NonEmpty` normally drops zeros as unset. Keep them inside an object, where a value
            // such as port 0 is meaningful.
            let is_included = |value: &Json| match extent {
                Extent::Full => !value.is_null(),
                Extent::NonEmpty => value.is_number() || !is_zero_value(value),
            };
            let included = values.iter().filter(|(_, value)| is_included(value));
            let converted = included.map(|(name, value)| {
                let of = attributes.get(name.as_str()).unwrap_or(&Type::Dynamic);
                (name, plain(of, value, extent))
            });
            converted.collect()
        }
        _ => value.clone(),
    }
}

/// Returns `true` for empty values such as null, `false`, `0`, `""` and `[]`. A Terraform provider
/// cannot tell such a value from an argument that was never set.
pub(crate) fn is_zero_value(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::Bool(true) => false,
        Json::Number(number) => number.as_f64() == Some(0.0),
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(entries) => entries.values().all(Json::is_null),
    }
}
