//! Writes cached schemas in the format of `tofu providers schema -json`.
//!
//! The messages here decode the documentation fields that planning does not need. Each serializes
//! to the JSON of the same name.

use std::collections::BTreeMap;

use prost::Message;
use serde::{Serialize, Serializer, ser::Error as _};
use serde_json::value::{RawValue, to_raw_value};

use super::{SchemaCache, SchemaKind};
use crate::client::Version;

impl SchemaCache {
    /// Returns all schemas of the provider, as an entry of `provider_schemas`.
    ///
    /// # Errors
    ///
    /// Returns the reason if the cache is damaged or a schema is invalid.
    pub fn to_json(&self) -> Result<String, String> {
        let mut sections = BTreeMap::new();
        sections.insert("provider", self.entry(SchemaKind::Config, "")?);
        for (section, kind) in [
            ("resource_schemas", SchemaKind::Resource),
            ("data_source_schemas", SchemaKind::DataSource),
            ("ephemeral_resource_schemas", SchemaKind::Ephemeral),
            ("functions", SchemaKind::Function),
        ] {
            let entries = self.names(kind).into_iter();
            let entries = entries.map(|name| self.entry(kind, &name).map(|entry| (name, entry)));
            let entries = entries.collect::<Result<BTreeMap<_, _>, _>>()?;
            if !entries.is_empty() {
                sections.insert(section, raw(&entries)?);
            }
        }
        serde_json::to_string(&sections).map_err(|error| error.to_string())
    }

    fn entry(&self, kind: SchemaKind, name: &str) -> Result<Box<RawValue>, String> {
        match (kind, self.version) {
            (SchemaKind::Function, _) => raw(&self.message::<Function>(kind, name)?),
            (_, Version::V5) => raw(&self.message::<v5::Schema>(kind, name)?),
            (_, Version::V6) => raw(&self.message::<v6::Schema>(kind, name)?),
        }
    }
}

fn raw(value: &impl Serialize) -> Result<Box<RawValue>, String> {
    to_raw_value(value).map_err(|error| format!("a schema is invalid: {error}"))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Writes a type, which the protocol already encodes as JSON.
fn embedded<S: Serializer>(json: &str, out: S) -> Result<S::Ok, S::Error> {
    let json: &RawValue = serde_json::from_str(json).map_err(S::Error::custom)?;
    json.serialize(out)
}

fn description_kind<S: Serializer>(kind: &i32, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(if *kind == 1 { "markdown" } else { "plain" })
}

fn nesting_mode<S: Serializer>(mode: &i32, out: S) -> Result<S::Ok, S::Error> {
    let names = ["invalid", "single", "list", "set", "map", "group"];
    let name = usize::try_from(*mode).ok().and_then(|mode| names.get(mode));
    out.serialize_str(name.unwrap_or(&names[0]))
}

/// A list element that JSON presents as an entry of an object.
trait Named: Serialize {
    fn name(&self) -> &str;
}

fn by_name<T: Named, S: Serializer>(all: &[T], out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(all.iter().map(|entry| (entry.name(), entry)))
}

/// Defines the messages of a protocol version. `$own` are the fields of an attribute that differ.
macro_rules! messages {
    ($($own:tt)*) => {
        #[derive(PartialEq, Message, Serialize)]
        pub(super) struct Schema {
            #[prost(int64, tag = "1")]
            version: i64,
            #[prost(message, required, tag = "2")]
            block: Block,
        }

        #[derive(PartialEq, Message, Serialize)]
        struct Block {
            #[prost(message, repeated, tag = "2")]
            #[serde(serialize_with = "by_name", skip_serializing_if = "is_default")]
            attributes: Vec<Attribute>,
            #[prost(message, repeated, tag = "3")]
            #[serde(serialize_with = "by_name", skip_serializing_if = "is_default")]
            block_types: Vec<NestedBlock>,
            #[prost(string, tag = "4")]
            #[serde(skip_serializing_if = "is_default")]
            description: String,
            #[prost(int32, tag = "5")]
            #[serde(serialize_with = "description_kind")]
            description_kind: i32,
            #[prost(bool, tag = "6")]
            #[serde(skip_serializing_if = "is_default")]
            deprecated: bool,
        }

        #[derive(PartialEq, Message, Serialize)]
        struct NestedBlock {
            #[prost(string, tag = "1")]
            #[serde(skip)]
            name: String,
            #[prost(int32, tag = "3")]
            #[serde(serialize_with = "nesting_mode")]
            nesting_mode: i32,
            #[prost(message, required, tag = "2")]
            block: Block,
            #[prost(int64, tag = "4")]
            #[serde(skip_serializing_if = "is_default")]
            min_items: i64,
            #[prost(int64, tag = "5")]
            #[serde(skip_serializing_if = "is_default")]
            max_items: i64,
        }

        #[derive(PartialEq, Message, Serialize)]
        struct Attribute {
            #[prost(string, tag = "1")]
            #[serde(skip)]
            name: String,
            #[prost(string, tag = "2")]
            #[serde(serialize_with = "embedded", skip_serializing_if = "is_default")]
            r#type: String,
            #[prost(string, tag = "3")]
            #[serde(skip_serializing_if = "is_default")]
            description: String,
            #[prost(int32, tag = "8")]
            #[serde(serialize_with = "description_kind")]
            description_kind: i32,
            #[prost(bool, tag = "9")]
            #[serde(skip_serializing_if = "is_default")]
            deprecated: bool,
            #[prost(bool, tag = "4")]
            #[serde(skip_serializing_if = "is_default")]
            required: bool,
            #[prost(bool, tag = "5")]
            #[serde(skip_serializing_if = "is_default")]
            optional: bool,
            #[prost(bool, tag = "6")]
            #[serde(skip_serializing_if = "is_default")]
            computed: bool,
            #[prost(bool, tag = "7")]
            #[serde(skip_serializing_if = "is_default")]
            sensitive: bool,
            $($own)*
        }

        impl Named for NestedBlock {
            fn name(&self) -> &str {
                &self.name
            }
        }

        impl Named for Attribute {
            fn name(&self) -> &str {
                &self.name
            }
        }
    };
}

mod v5 {
    use super::*;

    messages! {
        #[prost(bool, tag = "10")]
        #[serde(skip_serializing_if = "is_default")]
        write_only: bool,
    }
}

mod v6 {
    use super::*;

    messages! {
        #[prost(message, optional, tag = "10")]
        #[serde(skip_serializing_if = "is_default")]
        nested_type: Option<Object>,
        #[prost(bool, tag = "11")]
        #[serde(skip_serializing_if = "is_default")]
        write_only: bool,
    }

    #[derive(PartialEq, Message, Serialize)]
    struct Object {
        #[prost(message, repeated, tag = "1")]
        #[serde(serialize_with = "by_name", skip_serializing_if = "is_default")]
        attributes: Vec<Attribute>,
        #[prost(int32, tag = "3")]
        #[serde(serialize_with = "nesting_mode")]
        nesting_mode: i32,
    }
}

#[derive(PartialEq, Message, Serialize)]
struct Function {
    #[prost(string, tag = "5")]
    #[serde(skip_serializing_if = "is_default")]
    description: String,
    #[prost(string, tag = "4")]
    #[serde(skip_serializing_if = "is_default")]
    summary: String,
    #[prost(message, required, tag = "3")]
    #[serde(flatten)]
    result: FunctionResult,
    #[prost(message, repeated, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    parameters: Vec<Parameter>,
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    variadic_parameter: Option<Parameter>,
}

#[derive(PartialEq, Message, Serialize)]
struct FunctionResult {
    #[prost(string, tag = "1")]
    #[serde(serialize_with = "embedded")]
    return_type: String,
}

#[derive(PartialEq, Message, Serialize)]
struct Parameter {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "5")]
    #[serde(skip_serializing_if = "is_default")]
    description: String,
    #[prost(bool, tag = "3")]
    #[serde(skip_serializing_if = "is_default")]
    is_nullable: bool,
    #[prost(string, tag = "2")]
    #[serde(serialize_with = "embedded")]
    r#type: String,
}
