//! Values as providers know them: of a type that a schema gives, perhaps unknown as yet.
//!
//! Knows how they travel and how they are stored, and nothing about schemas or what a value is for.

mod decode;
mod encode;
mod malformed;
mod number;
mod order;
mod plain;
mod state;
mod type_json;

use std::collections::BTreeMap;

use icu_normalizer::ComposingNormalizerBorrowed;

use crate::wire::DynamicValue;
pub use malformed::Malformed;

/// What a value may be.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    /// True or false.
    Bool,
    /// Any number, exactly.
    Number,
    /// Text.
    String,
    /// Whatever a value says that it is.
    Dynamic,
    /// Items of one type, in order.
    List(Box<Type>),
    /// Items of one type, each once, in no order.
    Set(Box<Type>),
    /// Values of one type, by name.
    Map(Box<Type>),
    /// Items, each of its type.
    Tuple(Vec<Type>),
    /// Values by name, each of its type.
    Object(BTreeMap<String, Type>),
}

/// A value. Its type stands beside it.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// None.
    Null,
    /// Nobody can tell yet.
    Unknown,
    /// True or false.
    Bool(bool),
    /// A number, as the shortest decimal text of it: never a binary fraction. See [`Value::number`].
    Number(String),
    /// Text, in Unicode's composed form. See [`Value::text`].
    String(String),
    /// The items of a list, a set or a tuple. Those of a set are in a canonical order, each once: see [`Value::set`].
    List(Vec<Value>),
    /// The values of a map or an object.
    Map(BTreeMap<String, Value>),
    /// A value that says itself what it is.
    Dynamic(Box<(Type, Value)>),
}

impl Type {
    /// Reads what schemas and dynamic values carry: `["list","string"]`.
    pub fn from_json(json: &[u8]) -> Result<Self, Malformed> {
        let json = serde_json::from_slice(json)
            .map_err(|error| Malformed::new(format!("the type is not JSON: {error}")))?;
        type_json::read(&json)
    }

    /// The same as [`Type::from_json`] reads.
    pub fn to_json(&self) -> serde_json::Value {
        type_json::write(self)
    }

    /// Whether a value of this type says anywhere itself what it is.
    pub fn has_dynamic(&self) -> bool {
        match self {
            Self::Bool | Self::Number | Self::String => false,
            Self::Dynamic => true,
            Self::List(item) | Self::Set(item) | Self::Map(item) => item.has_dynamic(),
            Self::Tuple(items) => items.iter().any(Self::has_dynamic),
            Self::Object(attributes) => attributes.values().any(Self::has_dynamic),
        }
    }
}

impl Value {
    /// Text in the form in which providers compare it: `é` is one letter, however it was typed.
    pub fn text(text: &str) -> Self {
        Self::String(composed(text))
    }

    /// A number from its decimal text, also with an exponent: `1.0` and `1` are the same. None: it is no number, or has
    /// thousands of digits.
    pub fn number(text: &str) -> Option<Self> {
        number::canonical(text).map(Self::Number)
    }

    /// The items of a set, in the one order that they are kept in, and each once.
    pub fn set(items: Vec<Self>) -> Self {
        Self::List(order::canonical(items))
    }

    /// What a provider sent. Nothing at all is null.
    pub fn from_wire(wire: Option<&DynamicValue>, of: &Type) -> Result<Self, Malformed> {
        match wire {
            Some(wire) if !wire.msgpack.is_empty() => decode::value(&wire.msgpack, of),
            Some(wire) if !wire.json.is_empty() => Self::from_state(&wire.json, of),
            _ => Ok(Self::Null),
        }
    }

    /// As a provider takes it. Where the type wants a dynamic value and this one says no type, that is taken from the value.
    pub fn to_wire(&self, of: &Type) -> Result<DynamicValue, Malformed> {
        Ok(DynamicValue {
            msgpack: encode::value(self, of)?.into(),
            json: bytes::Bytes::new(),
        })
    }

    /// What a state file holds. Attributes that it lacks are null.
    pub fn from_state(json: &[u8], of: &Type) -> Result<Self, Malformed> {
        state::read(json, of)
    }

    /// The JSON of state files, which no unknown value can be in.
    pub fn to_state(&self, of: &Type) -> Result<String, Malformed> {
        state::write(self, of)
    }

    /// As people and templates see it: sets and tuples are lists, and what is unknown is null. A number that JSON readers would
    /// round is text.
    pub fn to_json(&self) -> serde_json::Value {
        plain::json(self)
    }

    /// Takes JSON for what it looks like: a list may have items of any types, and a map values of any.
    pub fn from_json(json: &serde_json::Value) -> Result<Self, Malformed> {
        plain::value(json)
    }

    /// What it looks like without a schema. Lists are tuples and maps are objects; null is of any type.
    pub fn natural_type(&self) -> Type {
        match self {
            Self::Null | Self::Unknown => Type::Dynamic,
            Self::Bool(_) => Type::Bool,
            Self::Number(_) => Type::Number,
            Self::String(_) => Type::String,
            Self::List(items) => Type::Tuple(items.iter().map(Self::natural_type).collect()),
            Self::Map(values) => {
                let typed = |(name, value): (&String, &Self)| (name.clone(), value.natural_type());
                Type::Object(values.iter().map(typed).collect())
            }
            Self::Dynamic(typed) => typed.0.clone(),
        }
    }

    /// Itself, or what a value holds that says its own type.
    pub fn bare(&self) -> &Self {
        match self {
            Self::Dynamic(typed) => typed.1.bare(),
            other => other,
        }
    }

    /// Whether both are the same, whatever type one says that it is of.
    pub fn is_same(&self, other: &Self) -> bool {
        match (self.bare(), other.bare()) {
            (Self::List(one), Self::List(other)) => {
                one.len() == other.len()
                    && one.iter().zip(other).all(|(one, other)| one.is_same(other))
            }
            (Self::Map(one), Self::Map(other)) => {
                let mut pairs = one.iter().zip(other);
                one.len() == other.len()
                    && pairs
                        .all(|((name, one), (others, other))| name == others && one.is_same(other))
            }
            (one, other) => one == other,
        }
    }

    /// Whether there is none.
    pub fn is_null(&self) -> bool {
        matches!(self.bare(), Self::Null)
    }

    /// Whether nothing at all can be told of it.
    pub fn is_unknown(&self) -> bool {
        matches!(self.bare(), Self::Unknown)
    }

    /// Whether nothing in it is unknown.
    pub fn is_wholly_known(&self) -> bool {
        match self {
            Self::Unknown => false,
            Self::List(items) => items.iter().all(Self::is_wholly_known),
            Self::Map(values) => values.values().all(Self::is_wholly_known),
            Self::Dynamic(typed) => typed.1.is_wholly_known(),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) => true,
        }
    }

    /// The value of this name, if it is a map or an object that has it.
    pub fn get(&self, name: &str) -> Option<&Self> {
        match self.bare() {
            Self::Map(values) => values.get(name),
            _ => None,
        }
    }

    /// The value of this name. In what is unknown all is, and what is not there is null.
    pub(crate) fn part(&self, name: &str) -> &Self {
        match self.bare() {
            Self::Unknown => &Self::Unknown,
            other => other.get(name).unwrap_or(&Self::Null),
        }
    }

    /// The items of a list, a set or a tuple; none if it is something else.
    pub(crate) fn items(&self) -> &[Self] {
        match self.bare() {
            Self::List(items) => items,
            _ => &[],
        }
    }

    /// The values of a map or an object by name; none if it is something else.
    pub(crate) fn entries(&self) -> &BTreeMap<String, Self> {
        static NONE: BTreeMap<String, Value> = BTreeMap::new();
        match self.bare() {
            Self::Map(values) => values,
            _ => &NONE,
        }
    }
}

/// Unicode's composed form (NFC).
pub(crate) fn composed(text: &str) -> String {
    if text.is_ascii() {
        return text.to_owned();
    }
    ComposingNormalizerBorrowed::new_nfc()
        .normalize(text)
        .into_owned()
}

#[cfg(test)]
mod tests;
