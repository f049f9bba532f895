//! What an object's state says as the properties of a template: nothing that only the provider can set, and secrets as parameters.

use anneal_terraform::schema::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use anneal_terraform::value::Type;
use serde_json::{Map, Value as Json, json};

use super::origins::Step;

/// How much of a property is said.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// Without what may as well be left out: empty texts, zeros.
    Short,
    /// Whatever can be set.
    Whole,
}

/// A value that stands in no template.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Secret {
    /// The parameter's name.
    pub(crate) parameter: String,
    /// Its value.
    pub(crate) value: Json,
}

/// Says what is within one of many objects, by its path.
type Within<'f, S> = dyn Fn(&mut S, &str, &Map<String, Json>) -> Map<String, Json> + 'f;

/// Writes the properties of one object.
pub(super) struct Saying<'a> {
    /// What the names of its parameters begin with.
    pub(super) name: &'a str,
    /// Returns the reference that the source has for the string at a path, if any.
    pub(super) refers: &'a dyn Fn(&[Step], &str) -> Option<Json>,
    /// The path from the resource to the value being written.
    pub(super) steps: Vec<Step>,
    /// Those of all objects so far: no two have the same parameter.
    pub(super) secrets: Vec<Secret>,
}

impl Saying<'_> {
    /// A property; none: there is nothing to say of it.
    pub(super) fn property(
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

    /// Runs `write` for the part of the current value that `step` selects.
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
            true => Extent::Whole,
            false => extent,
        };
        if extent == Extent::Short && says_nothing(value) {
            return None;
        }
        if attribute.sensitive || is_secret {
            return Some(self.secret(path, value.clone()));
        }
        match &attribute.kind {
            AttributeKind::Value(of) => Some(self.value(of, value, extent)),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => {
                let within = |saying: &mut Self, at: &str, values: &Map<String, Json>| {
                    let said = attributes.iter().filter_map(|(name, attribute)| {
                        let value = values.get(name)?;
                        let path = format!("{at}_{name}");
                        let value = saying.named(name, |it| {
                            it.attribute(&path, attribute, value, (extent, false))
                        })?;
                        Some((name.clone(), value))
                    });
                    said.collect()
                };
                Some(self.items(path, *nesting, value, &within))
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
        if says_nothing(value) {
            return None;
        }
        let within = |saying: &mut Self, at: &str, values: &Map<String, Json>| {
            let block = &nested.block;
            let names = block.attributes.keys().chain(block.blocks.keys());
            let said = names.filter_map(|name| {
                let value = values.get(name)?;
                let path = format!("{at}_{name}");
                let value = saying.named(name, |saying| {
                    match (block.attributes.get(name), block.blocks.get(name)) {
                        (Some(attribute), _) => {
                            saying.attribute(&path, attribute, value, (extent, false))
                        }
                        (_, Some(nested)) => saying.blocks(&path, nested, value, extent),
                        _ => None,
                    }
                });
                Some((name.clone(), value?))
            });
            said.collect()
        };
        let write = |it: &mut Self| it.items(path, nested.nesting, value, &within);
        let said = match nested.nesting {
            // The source has a list of blocks even where the state has a single object.
            Nesting::Single | Nesting::Group => self.at(Step::Element(None), write),
            _ => write(self),
        };
        // Where there can be but one, it need not be a list.
        Some(match said {
            Json::Array(mut items) if nested.max_items == 1 && items.len() == 1 => {
                items.pop().unwrap_or_default()
            }
            // A block in which only the provider has said something is none of the configuration.
            Json::Object(said) if said.is_empty() && nested.nesting != Nesting::Map => return None,
            said => said,
        })
    }

    /// One object or many.
    fn items(
        &mut self,
        path: &str,
        nesting: Nesting,
        value: &Json,
        within: &Within<'_, Self>,
    ) -> Json {
        match (nesting, value) {
            (Nesting::Map, Json::Object(items)) => {
                let said = items.iter().map(|(key, item)| {
                    let item = item.as_object().cloned().unwrap_or_default();
                    let path = format!("{path}_{key}");
                    let step = Step::Element(Some(key.as_str().into()));
                    (
                        key.clone(),
                        Json::Object(self.at(step, |it| within(it, &path, &item))),
                    )
                });
                Json::Object(said.collect())
            }
            (_, Json::Array(items)) => {
                let many = items.len() > 1;
                let said = items.iter().enumerate().map(|(at, item)| {
                    let item = item.as_object().cloned().unwrap_or_default();
                    let path = match many {
                        true => format!("{path}_{at}"),
                        false => path.to_owned(),
                    };
                    let step = Step::Element((nesting == Nesting::List).then(|| at.into()));
                    Json::Object(self.at(step, |it| within(it, &path, &item)))
                });
                Json::Array(said.collect())
            }
            (_, Json::Object(item)) => Json::Object(within(self, path, item)),
            (_, other) => other.clone(),
        }
    }

    /// A value with the references that are in it. Maps of texts are labels, in which the same text is no reference.
    fn value(&mut self, of: &Type, value: &Json, extent: Extent) -> Json {
        match (of, value) {
            (Type::String | Type::Dynamic, Json::String(text)) => {
                (self.refers)(&self.steps, text).unwrap_or_else(|| value.clone())
            }
            (Type::List(each) | Type::Set(each), Json::Array(items)) => {
                let items = items.iter().enumerate().map(|(at, item)| {
                    let step = Step::Element(matches!(of, Type::List(_)).then(|| at.into()));
                    self.at(step, |it| it.value(each, item, extent))
                });
                items.collect()
            }
            (Type::Object(attributes), Json::Object(values)) => {
                // A port 0 means something.
                let is_said = |value: &Json| match extent {
                    Extent::Whole => !value.is_null(),
                    Extent::Short => value.is_number() || !says_nothing(value),
                };
                let said = values.iter().filter(|(_, value)| is_said(value));
                let said = said.map(|(name, value)| {
                    let value = match attributes.get(name) {
                        Some(of) => self.named(name, |it| it.value(of, value, extent)),
                        None => value.clone(),
                    };
                    (name.clone(), value)
                });
                Json::Object(said.collect())
            }
            _ => value.clone(),
        }
    }

    fn secret(&mut self, path: &str, value: Json) -> Json {
        put_aside(&mut self.secrets, parameter(self.name, path), value)
    }
}

/// The parameter that has a part of what is called `name`.
pub(super) fn parameter(name: &str, path: &str) -> String {
    let legal = |found: char| if found.is_alphanumeric() { found } else { '_' };
    format!("{name}_{path}").chars().map(legal).collect()
}

/// Adds a secret, under this name or the next that is free. Returns what stands in the template instead.
pub(super) fn put_aside(secrets: &mut Vec<Secret>, name: String, value: Json) -> Json {
    let mut parameter = name.clone();
    let mut number = 1;
    while secrets.iter().any(|known| known.parameter == parameter) {
        number += 1;
        parameter = format!("{name}_{number}");
    }
    let said = json!({ "get_param": parameter });
    secrets.push(Secret { parameter, value });
    said
}

/// Whether a provider can't be told from one that was not asked for it.
pub(super) fn says_nothing(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::Bool(true) => false,
        Json::Number(number) => number.as_f64() == Some(0.0),
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(entries) => entries.values().all(Json::is_null),
    }
}
