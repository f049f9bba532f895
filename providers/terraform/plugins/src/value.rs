//! Encodes and decodes Terraform values for the plugin protocol and for state files.
//!
//! [`Type`] and [`Value`] are shared with the configuration language. Marks on a value, such as
//! "sensitive", are not encoded. This module does not depend on schemas.

mod build;
mod decode;
mod encode;
mod malformed;
mod number;
mod order;
mod plain;
mod refinement;
mod state;

use anneal_tf_value::json::{decode_type, encode_type};
pub use anneal_tf_value::{Data, Entries, Type, Value};

use crate::wire::DynamicValue;
pub(crate) use build::{list_of, map_of, null, set_of, unknown};
pub use malformed::Malformed;
pub(crate) use number::number_text;
pub(crate) use order::stored_order;

/// Converts Terraform types to and from their JSON encoding, such as `["list","string"]`. Schemas
/// and dynamic values use this encoding.
pub trait TypeExt: Sized {
    /// Parses a type.
    fn from_json(json: &[u8]) -> Result<Self, Malformed>;

    /// Returns the encoding that [`TypeExt::from_json`] parses.
    fn to_json(&self) -> serde_json::Value;
}

impl TypeExt for Type {
    fn from_json(json: &[u8]) -> Result<Self, Malformed> {
        let json = serde_json::from_slice(json)
            .map_err(|error| Malformed::new(format!("the type is not valid JSON: {error}")))?;
        parse_type(&json)
    }

    fn to_json(&self) -> serde_json::Value {
        encode_type(self)
    }
}

fn parse_type(json: &serde_json::Value) -> Result<Type, Malformed> {
    decode_type(json).map_err(|error| Malformed::new(error.message))
}

/// Encodings and comparisons of the values that providers exchange.
pub trait ValueExt: Sized {
    /// Parses a decimal number with an optional exponent.
    ///
    /// Returns `None` if `text` is not a number or would have thousands of digits.
    fn decimal(text: &str) -> Option<Self>;

    /// Decodes a value received from a provider. A missing or empty message decodes as null.
    fn from_wire(wire: Option<&DynamicValue>, of: &Type) -> Result<Self, Malformed>;

    /// Encodes the value for a provider according to the schema type `of`. Wherever `of` allows any
    /// type (dynamic), the actual type is encoded along with the value.
    fn to_wire(&self, of: &Type) -> Result<DynamicValue, Malformed>;

    /// Decodes a value from state file JSON. Missing attributes become null.
    fn from_state(json: &[u8], of: &Type) -> Result<Self, Malformed>;

    /// Encodes the value as state file JSON. Fails if any part of the value is unknown.
    fn to_state(&self, of: &Type) -> Result<String, Malformed>;

    /// Converts plain JSON without a schema. Arrays become tuples.
    fn from_json(json: &serde_json::Value) -> Result<Self, Malformed>;

    /// Converts the value to plain JSON for users and templates.
    ///
    /// Sets and tuples become arrays, and unknown values become null. Numbers that JSON parsers
    /// would round become strings.
    fn to_json(&self) -> serde_json::Value;

    /// Compares the contents of two values, ignoring types, marks and refinements. An unknown value
    /// is the same as any other unknown value.
    fn is_same(&self, other: &Self) -> bool;

    /// Returns the entry `name`. Returns an untyped unknown if `self` is unknown, and an untyped
    /// null if the entry is missing.
    fn part(&self, name: &str) -> &Self;
}

impl ValueExt for Value {
    fn decimal(text: &str) -> Option<Self> {
        number::parse(text).map(Self::number)
    }

    fn from_wire(wire: Option<&DynamicValue>, of: &Type) -> Result<Self, Malformed> {
        match wire {
            Some(wire) if !wire.msgpack.is_empty() => decode::value(&wire.msgpack, of),
            Some(wire) if !wire.json.is_empty() => Self::from_state(&wire.json, of),
            _ => Ok(Self::null(of.clone())),
        }
    }

    fn to_wire(&self, of: &Type) -> Result<DynamicValue, Malformed> {
        Ok(DynamicValue {
            msgpack: encode::value(self, of)?.into(),
            json: bytes::Bytes::new(),
        })
    }

    fn from_state(json: &[u8], of: &Type) -> Result<Self, Malformed> {
        state::read(json, of)
    }

    fn to_state(&self, of: &Type) -> Result<String, Malformed> {
        state::write(self, of)
    }

    fn from_json(json: &serde_json::Value) -> Result<Self, Malformed> {
        plain::value(json)
    }

    fn to_json(&self) -> serde_json::Value {
        plain::json(self)
    }

    fn is_same(&self, other: &Self) -> bool {
        order::is_same(self, other)
    }

    fn part(&self, name: &str) -> &Self {
        if self.is_unknown() {
            unknown()
        } else {
            self.get(name).unwrap_or(null())
        }
    }
}

#[cfg(test)]
mod tests;
