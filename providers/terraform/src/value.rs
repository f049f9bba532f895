//! Terraform's type system and values, including values that are unknown until apply.
//!
//! This module implements the wire and state file encodings, and does not depend on schemas.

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

/// A Terraform type.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    /// A boolean.
    Bool,
    /// An arbitrary-precision number.
    Number,
    /// A Unicode string.
    String,
    /// Any type. Each value carries its concrete type.
    Dynamic,
    /// An ordered sequence of elements of the same type.
    List(Box<Type>),
    /// An unordered collection of unique elements of the same type.
    Set(Box<Type>),
    /// String keys mapped to values of the same type.
    Map(Box<Type>),
    /// A fixed-length sequence with a type for each element.
    Tuple(Vec<Type>),
    /// A fixed set of named attributes with a type for each attribute.
    Object(BTreeMap<String, Type>),
}

/// A Terraform value. The corresponding [`Type`] is passed separately.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// The absence of a value.
    Null,
    /// A value that will be known only after apply.
    Unknown,
    /// A boolean.
    Bool(bool),
    /// A number in canonical decimal form, which avoids floating-point rounding. See
    /// [`Value::number`].
    Number(String),
    /// A string in Unicode normalization form C. See [`Value::text`].
    String(String),
    /// The elements of a list, set or tuple. Set elements are sorted and deduplicated by
    /// [`Value::set`].
    List(Vec<Value>),
    /// The entries of a map or object.
    Map(BTreeMap<String, Value>),
    /// A dynamically typed value together with its concrete type.
    Dynamic(Box<(Type, Value)>),
}

impl Type {
    /// Parses the JSON type encoding used in schemas and dynamic values, such as
    /// `["list","string"]`.
    pub fn from_json(json: &[u8]) -> Result<Self, Malformed> {
        let json = serde_json::from_slice(json)
            .map_err(|error| Malformed::new(format!("the type is not valid JSON: {error}")))?;
        type_json::read(&json)
    }

    /// Returns the JSON encoding that [`Type::from_json`] parses.
    pub fn to_json(&self) -> serde_json::Value {
        type_json::write(self)
    }

    /// Returns `true` if this type is or contains [`Type::Dynamic`].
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
    /// Creates a string value, normalized to NFC because providers compare strings in that form.
    pub fn text(text: &str) -> Self {
        Self::String(to_nfc(text))
    }

    /// Parses a decimal number with an optional exponent. Equivalent spellings such as `1.0` and
    /// `1` produce equal values.
    ///
    /// Returns `None` if `text` is not a number or would have thousands of digits.
    pub fn number(text: &str) -> Option<Self> {
        number::canonical(text).map(Self::Number)
    }

    /// Creates a set by sorting `items` into canonical order and removing duplicates.
    pub fn set(items: Vec<Self>) -> Self {
        Self::List(order::canonical(items))
    }

    /// Decodes a value received from a provider. A missing or empty message decodes as null.
    pub fn from_wire(wire: Option<&DynamicValue>, of: &Type) -> Result<Self, Malformed> {
        match wire {
            Some(wire) if !wire.msgpack.is_empty() => decode::value(&wire.msgpack, of),
            Some(wire) if !wire.json.is_empty() => Self::from_state(&wire.json, of),
            _ => Ok(Self::Null),
        }
    }

    /// Encodes the value for a provider. Where `of` is dynamic and the value carries no type, the
    /// type is inferred from the value.
    pub fn to_wire(&self, of: &Type) -> Result<DynamicValue, Malformed> {
        Ok(DynamicValue {
            msgpack: encode::value(self, of)?.into(),
            json: bytes::Bytes::new(),
        })
    }

    /// Decodes a value from state file JSON. Missing attributes become null.
    pub fn from_state(json: &[u8], of: &Type) -> Result<Self, Malformed> {
        state::read(json, of)
    }

    /// Encodes the value as state file JSON. Fails if any part of the value is unknown.
    pub fn to_state(&self, of: &Type) -> Result<String, Malformed> {
        state::write(self, of)
    }

    /// Converts the value to plain JSON for users and templates.
    ///
    /// Sets and tuples become arrays, and unknown values become null. Numbers that JSON parsers
    /// would round become strings.
    pub fn to_json(&self) -> serde_json::Value {
        plain::json(self)
    }

    /// Converts plain JSON without a schema. Arrays and objects may contain mixed types.
    pub fn from_json(json: &serde_json::Value) -> Result<Self, Malformed> {
        plain::value(json)
    }

    /// Infers a type without a schema. Lists become tuples, maps become objects, and null and
    /// unknown values become dynamic.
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

    /// Returns the value with any [`Value::Dynamic`] wrappers removed.
    pub fn bare(&self) -> &Self {
        match self {
            Self::Dynamic(typed) => typed.1.bare(),
            other => other,
        }
    }

    /// Compares two values, ignoring [`Value::Dynamic`] wrappers.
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

    /// Returns `true` if the value is null.
    pub fn is_null(&self) -> bool {
        matches!(self.bare(), Self::Null)
    }

    /// Returns `true` if the value as a whole is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self.bare(), Self::Unknown)
    }

    /// Returns `true` if no part of the value is unknown.
    pub fn is_wholly_known(&self) -> bool {
        match self {
            Self::Unknown => false,
            Self::List(items) => items.iter().all(Self::is_wholly_known),
            Self::Map(values) => values.values().all(Self::is_wholly_known),
            Self::Dynamic(typed) => typed.1.is_wholly_known(),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) => true,
        }
    }

    /// Returns the entry `name` of a map or object, if present.
    pub fn get(&self, name: &str) -> Option<&Self> {
        match self.bare() {
            Self::Map(values) => values.get(name),
            _ => None,
        }
    }

    /// Returns the entry `name`. The result is unknown if `self` is unknown, and null if the entry
    /// is missing.
    pub(crate) fn part(&self, name: &str) -> &Self {
        match self.bare() {
            Self::Unknown => &Self::Unknown,
            other => other.get(name).unwrap_or(&Self::Null),
        }
    }

    /// Returns the elements of a list, set or tuple, or an empty slice for any other value.
    pub(crate) fn items(&self) -> &[Self] {
        match self.bare() {
            Self::List(items) => items,
            _ => &[],
        }
    }

    /// Returns the entries of a map or object, or an empty map for any other value.
    pub(crate) fn entries(&self) -> &BTreeMap<String, Self> {
        static NONE: BTreeMap<String, Value> = BTreeMap::new();
        match self.bare() {
            Self::Map(values) => values,
            _ => &NONE,
        }
    }
}

/// Normalizes `text` to Unicode NFC.
pub(crate) fn to_nfc(text: &str) -> String {
    if text.is_ascii() {
        return text.to_owned();
    }
    ComposingNormalizerBorrowed::new_nfc()
        .normalize(text)
        .into_owned()
}

#[cfg(test)]
mod tests;
