//! Converts an object's state into template properties. Read-only attributes are omitted, and
//! secrets become parameters.

use anneal_terraform::schema::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use anneal_terraform::value::Type;
use serde_json::{Map, Value as Json, json};

use crate::origins::Step;

/// How much of a property's value is written to the template.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// Omit empty values such as empty strings and zeros.
    NonEmpty,
    /// Include every settable value.
    Full,
}

/// A secret value, which is passed as a hidden parameter instead of appearing in the template.
#[derive(Debug, Clone, PartialEq)]
pub struct SecretParameter {
    /// Name of the parameter.
    pub parameter: String,
    pub value: Json,
}

/// Whether a value must be masked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Secrecy {
    Public,
    Secret,
}

type FindReference<'f> = dyn Fn(&[Step], &str, Secrecy) -> Option<Json> + 'f;

/// Callback that converts the attributes of a nested object, given the object's path.
type ConvertNested<'f, S> = dyn Fn(&mut S, &str, &Map<String, Json>) -> Map<String, Json> + 'f;

/// Converts the state of an object into template properties.
pub(crate) struct PropertyWriter<'a> {
    /// The resource's name, used as the prefix of parameter names.
    pub(crate) name: &'a str,
    /// Looks up the reference, if any, that the Terraform source uses for the string at a given
    /// path.
    pub(crate) find_reference: &'a FindReference<'a>,
    /// The path from the resource to the value being written.
    pub(crate) steps: Vec<Step>,
    /// Secrets of all objects converted so far, shared so that parameter names are unique.
    pub(crate) secrets: Vec<SecretParameter>,
}

impl PropertyWriter<'_> {
    /// Converts a top-level property. Returns `None` if the property should be omitted.
    pub(crate) fn property(
        &mut self,
        block: &Block,
        name: &str,
        value: &Json,
        (extent, is_secret): (Extent, bool),
    ) -> Option<Json> {
        if value.is_null() {
            return None;
        }
        if let Some(attribute) = block.attributes.get(name) {
            return self.named(name, |it| {
                it.attribute(name, attribute, value, (extent, is_secret))
            });
        }
        let nested = block.blocks.get(name)?;
        match is_secret {
            true => Some(self.secret(name, value.clone())),
            false => self.named(name, |it| it.blocks(name, nested, value, extent)),
        }
    }

    /// Runs `write` with `step` appended to the current path.
    fn at<T>(&mut self, step: Step, write: impl FnOnce(&mut Self) -> T) -> T {
        self.steps.push(step);
        let written = write(self);
        self.steps.pop();
        written
    }

    fn named<T>(&mut self, name: &str, write: impl FnOnce(&mut Self) -> T) -> T {
        self.at(Step::Name(name.to_owned()), write)
    }

    fn attribute(
        &mut self,
        path: &str,
        attribute: &Attribute,
        value: &Json,
        (extent, is_secret): (Extent, bool),
    ) -> Option<Json> {
        if attribute.is_read_only() || value.is_null() {
            return None;
        }
        let extent = match attribute.required {
            true => Extent::Full,
            false => extent,
        };
        if extent == Extent::NonEmpty && is_zero_value(value) {
            return None;
        }
        if attribute.sensitive || is_secret {
            let find = |text| (self.find_reference)(&self.steps, text, Secrecy::Secret);
            let reference = value.as_str().and_then(find);
            return Some(reference.unwrap_or_else(|| self.secret(path, value.clone())));
        }
        match &attribute.kind {
            AttributeKind::Value(of) => Some(self.value(of, value, extent)),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => {
                let convert = |writer: &mut Self, at: &str, values: &Map<String, Json>| {
                    let converted = attributes.iter().filter_map(|(name, attribute)| {
                        let value = values.get(name)?;
                        let path = format!("{at}_{name}");
                        let value = writer.named(name, |it| {
                            it.attribute(&path, attribute, value, (extent, false))
                        })?;
                        Some((name.clone(), value))
                    });
                    converted.collect()
                };
                Some(self.items(path, *nesting, value, &convert))
            }
        }
    }

    fn blocks(
        &mut self,
        path: &str,
        nested: &NestedBlock,
        value: &Json,
        extent: Extent,
    ) -> Option<Json> {
        if is_zero_value(value) {
            return None;
        }
        let convert = |writer: &mut Self, at: &str, values: &Map<String, Json>| {
            let block = &nested.block;
            let names = block.attributes.keys().chain(block.blocks.keys());
            let converted = names.filter_map(|name| {
                let value = values.get(name)?;
                let path = format!("{at}_{name}");
                let value = writer.named(name, |writer| {
                    match (block.attributes.get(name), block.blocks.get(name)) {
                        (Some(attribute), _) => {
                            writer.attribute(&path, attribute, value, (extent, false))
                        }
                        (_, Some(nested)) => writer.blocks(&path, nested, value, extent),
                        _ => None,
                    }
                });
                Some((name.clone(), value?))
            });
            converted.collect()
        };
        let write = |it: &mut Self| it.items(path, nested.nesting, value, &convert);
        let converted = match nested.nesting {
            // The source represents blocks as a list, even where the state has a single object.
            Nesting::Single | Nesting::Group => self.at(Step::Element(None), write),
            _ => write(self),
        };
        // A block with `max_items = 1` can be written without the enclosing list.
        Some(match converted {
            Json::Array(mut items) if nested.max_items == 1 && items.len() == 1 => {
                items.pop().unwrap_or_default()
            }
            // Omit a block that contains only provider-computed values.
            Json::Object(converted) if converted.is_empty() && nested.nesting != Nesting::Map => {
                return None;
            }
            converted => converted,
        })
    }

    /// Converts a single nested object, or each object in a list or map.
    fn items(
        &mut self,
        path: &str,
        nesting: Nesting,
        value: &Json,
        convert: &ConvertNested<'_, Self>,
    ) -> Json {
        match (nesting, value) {
            (Nesting::Map, Json::Object(items)) => {
                let converted = items.iter().map(|(key, item)| {
                    let item = item.as_object().cloned().unwrap_or_default();
                    let path = format!("{path}_{key}");
                    let step = Step::Element(Some(key.as_str().into()));
                    (
                        key.clone(),
                        Json::Object(self.at(step, |it| convert(it, &path, &item))),
                    )
                });
                Json::Object(converted.collect())
            }
            (_, Json::Array(items)) => {
                let many = items.len() > 1;
                let converted = items.iter().enumerate().map(|(at, item)| {
                    let item = item.as_object().cloned().unwrap_or_default();
                    let path = match many {
                        true => format!("{path}_{at}"),
                        false => path.to_owned(),
                    };
                    let step = Step::Element((nesting == Nesting::List).then(|| at.into()));
                    Json::Object(self.at(step, |it| convert(it, &path, &item)))
                });
                Json::Array(converted.collect())
            }
            (_, Json::Object(item)) => Json::Object(convert(self, path, item)),
            (_, other) => other.clone(),
        }
    }

    /// Converts a value, replacing strings with references. Maps of strings are treated as labels
    /// and never contain references.
    fn value(&mut self, of: &Type, value: &Json, extent: Extent) -> Json {
        match (of, value) {
            (Type::String | Type::Dynamic, Json::String(text)) => {
                (self.find_reference)(&self.steps, text, Secrecy::Public)
                    .unwrap_or_else(|| value.clone())
            }
            (Type::List(each) | Type::Set(each), Json::Array(items)) => {
                let items = items.iter().enumerate().map(|(at, item)| {
                    let step = Step::Element(matches!(of, Type::List(_)).then(|| at.into()));
                    self.at(step, |it| it.value(each, item, extent))
                });
                items.collect()
            }
            (Type::Object(attributes), Json::Object(values)) => {
                // Keep zeros inside objects, where values such as port 0 are meaningful.
                let is_included = |value: &Json| match extent {
                    Extent::Full => !value.is_null(),
                    Extent::NonEmpty => value.is_number() || !is_zero_value(value),
                };
                let converted = values.iter().filter(|(_, value)| is_included(value));
                let converted = converted.map(|(name, value)| {
                    let value = match attributes.get(name.as_str()) {
                        Some(of) => self.named(name, |it| it.value(of, value, extent)),
                        None => value.clone(),
                    };
                    (name.clone(), value)
                });
                Json::Object(converted.collect())
            }
            _ => value.clone(),
        }
    }

    fn secret(&mut self, path: &str, value: Json) -> Json {
        extract_secret(&mut self.secrets, parameter(self.name, path), value)
    }
}

/// Returns the parameter name for the value at `path` of the resource or provider `name`.
pub(crate) fn parameter(name: &str, path: &str) -> String {
    let sanitize = |character: char| {
        if character.is_alphanumeric() {
            character
        } else {
            '_'
        }
    };
    format!("{name}_{path}").chars().map(sanitize).collect()
}

/// Records a secret under `name`, adding a numeric suffix if the name is taken. Returns the
/// `get_param` call that replaces the value.
pub(crate) fn extract_secret(
    secrets: &mut Vec<SecretParameter>,
    name: String,
    value: Json,
) -> Json {
    let mut parameter = name.clone();
    let mut number = 1;
    while secrets.iter().any(|known| known.parameter == parameter) {
        number += 1;
        parameter = format!("{name}_{number}");
    }
    let converted = json!({ "get_param": parameter });
    secrets.push(SecretParameter { parameter, value });
    converted
}

/// Returns `true` for zero values, which a provider cannot distinguish from an unset argument.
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
