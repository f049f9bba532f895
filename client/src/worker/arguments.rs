//! Derives a resource type's property schema from the struct that holds its arguments.
//!
//! A probing deserializer drives the struct's `Deserialize` implementation to discover the field
//! names, the kind of each field, and the required fields.

use std::{
    cell::{Cell, RefCell},
    fmt::{self, Display},
};

use anneal_proto::worker::v1::{Property, Type, property::Kind};
use serde::de::{
    self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor,
    value::{MapDeserializer, SeqDeserializer},
};

/// Returns a type schema with a property for each field of `Arguments`.
pub(super) fn derive_schema<Arguments: DeserializeOwned>() -> Type {
    let schema = RefCell::new(Type::default());
    let _ = Arguments::deserialize(SchemaProbe::FieldNames(&schema));
    let mut schema = schema.into_inner();
    for property in &mut schema.properties {
        let kind = Cell::new(Kind::Any);
        let fields = [(property.name.as_str(), SchemaProbe::Kind(&kind))];
        let _ = Arguments::deserialize(SchemaProbe::Fields(&fields));
        property.kind = kind.get().into();
    }
    // Find the required fields by deserializing repeatedly, starting with no fields. Each attempt
    // fails with the name of only the first missing field. Mark that field as required, and supply
    // a dummy value for it in the next attempt.
    loop {
        let required = schema.properties.iter().filter(|field| field.required);
        let fields: Vec<_> = required
            .map(|field| (field.name.as_str(), SchemaProbe::Placeholder))
            .collect();
        let result = Arguments::deserialize(SchemaProbe::Fields(&fields));
        let Err(ProbeStop::MissingField(name)) = result else {
            return schema;
        };
        let mut optional = schema.properties.iter_mut().filter(|field| !field.required);
        let Some(missing) = optional.find(|field| field.name == name) else {
            return schema;
        };
        missing.required = true;
    }
}

/// A deserializer that records the shape of the target type instead of reading data.
#[derive(Clone, Copy)]
enum SchemaProbe<'a> {
    /// Records the struct's field names.
    FieldNames(&'a RefCell<Type>),
    /// Pretends that the input is a struct with exactly these fields. Each entry holds a field's
    /// name and the deserializer to use for that field.
    Fields(&'a [(&'a str, SchemaProbe<'a>)]),
    /// Records which kind of value, such as a string or a map, a field's `Deserialize`
    /// implementation requests.
    Kind(&'a Cell<Kind>),
    /// Supplies a dummy value of the requested type, so that serde accepts this field and moves on
    /// to the next field.
    Placeholder,
}

/// The serde error type of `SchemaProbe`. A probe only inspects a type and needs no deserialized
/// value, so the probe normally stops early by returning `Done` as an error.
#[derive(Debug)]
enum ProbeStop {
    Done,
    MissingField(&'static str),
}

impl Display for ProbeStop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for ProbeStop {}

impl de::Error for ProbeStop {
    fn custom<T: Display>(_: T) -> Self {
        Self::Done
    }

    fn missing_field(field: &'static str) -> Self {
        Self::MissingField(field)
    }
}

impl<'de> IntoDeserializer<'de, ProbeStop> for SchemaProbe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl SchemaProbe<'_> {
    /// Called when a `Deserialize` implementation asks for a value of type `kind`.
    ///
    /// `Placeholder` returns the dummy `value`. Every other variant stops deserialization with
    /// `ProbeStop::Done`, after `Kind` has recorded `kind` or `FieldNames` has set `any_property`.
    fn record_or_supply<T>(
        self,
        kind: Kind,
        value: impl FnOnce() -> Result<T, ProbeStop>,
    ) -> Result<T, ProbeStop> {
        match self {
            Self::Placeholder => return value(),
            Self::Kind(recorded) => recorded.set(kind),
            // The step's `Arguments` type is not a struct, so no field names can be collected. If
            // the type is a map or accepts any value, allow properties of any name.
            Self::FieldNames(schema) => {
                schema.borrow_mut().any_property = matches!(kind, Kind::Any | Kind::Map);
            }
            Self::Fields(_) => {}
        }
        Err(ProbeStop::Done)
    }
}

/// Defines `Deserializer` methods. Each body is written as a closure that receives the
/// `SchemaProbe` and serde's `Visitor`.
macro_rules! methods {
    ($($method:ident($($name:tt: $type:ty),*) = |$probe:tt, $sink:tt| $body:expr;)*) => {
        $(fn $method<V: Visitor<'de>>(self, $($name: $type,)* $sink: V) -> Result<V::Value, ProbeStop> {
            let $probe = self;
            $body
        })*
    };
}

/// Defines `Deserializer` methods that forward to `record_or_supply`. Each entry gives the method
/// name, the `Kind` of value that the method requests, and a dummy value of that kind.
macro_rules! placeholders {
    ($($method:ident: $kind:ident, $sink:ident => $value:expr;)*) => {
        methods! { $($method() = |probe, $sink| probe.record_or_supply(Kind::$kind, || $value);)* }
    };
}

impl<'de> Deserializer<'de> for SchemaProbe<'_> {
    type Error = ProbeStop;

    placeholders! {
        deserialize_any: Any, it => it.visit_unit();
        deserialize_ignored_any: Any, it => it.visit_unit();
        deserialize_bool: Boolean, it => it.visit_bool(true);
        deserialize_i8: Integer, it => it.visit_u8(1);
        deserialize_i16: Integer, it => it.visit_u8(1);
        deserialize_i32: Integer, it => it.visit_u8(1);
        deserialize_i64: Integer, it => it.visit_u8(1);
        deserialize_i128: Integer, it => it.visit_u8(1);
        deserialize_u8: Integer, it => it.visit_u8(1);
        deserialize_u16: Integer, it => it.visit_u8(1);
        deserialize_u32: Integer, it => it.visit_u8(1);
        deserialize_u64: Integer, it => it.visit_u8(1);
        deserialize_u128: Integer, it => it.visit_u8(1);
        deserialize_f32: Number, it => it.visit_u8(1);
        deserialize_f64: Number, it => it.visit_u8(1);
        deserialize_char: String, it => it.visit_str("a");
        deserialize_str: String, it => it.visit_str("a");
        deserialize_string: String, it => it.visit_str("a");
        deserialize_identifier: String, it => it.visit_str("a");
        deserialize_bytes: List, it => it.visit_bytes(&[]);
        deserialize_byte_buf: List, it => it.visit_bytes(&[]);
        deserialize_seq: List, it => it.visit_seq(SeqDeserializer::new(std::iter::empty::<SchemaProbe>()));
        deserialize_map: Map, it => it.visit_map(MapDeserializer::new(std::iter::empty::<(SchemaProbe, SchemaProbe)>()));
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        sink: V,
    ) -> Result<V::Value, ProbeStop> {
        match self {
            Self::Fields(supplied) => {
                return sink.visit_map(MapDeserializer::new(supplied.iter().copied()));
            }
            Self::FieldNames(schema) => {
                let property = |name: &&str| Property {
                    name: (*name).to_owned(),
                    ..Property::default()
                };
                schema.borrow_mut().properties = fields.iter().map(property).collect();
            }
            Self::Kind(recorded) => recorded.set(Kind::Map),
            Self::Placeholder => {}
        }
        Err(ProbeStop::Done)
    }

    methods! {
        deserialize_option() = |probe, sink| sink.visit_some(probe);
        deserialize_newtype_struct(_: &'static str) = |probe, sink| sink.visit_newtype_struct(probe);
        deserialize_enum(_: &'static str, variants: &'static [&'static str]) = |probe, sink| {
            let first = variants.first().copied().unwrap_or_default();
            probe.record_or_supply(Kind::Any, || sink.visit_enum(first.into_deserializer()))
        };
        deserialize_unit() = |_, _| Err(ProbeStop::Done);
        deserialize_unit_struct(_: &'static str) = |_, _| Err(ProbeStop::Done);
        deserialize_tuple(_: usize) = |probe, _| probe.record_or_supply(Kind::List, || Err(ProbeStop::Done));
        deserialize_tuple_struct(_: &'static str, length: usize) = |probe, sink| probe.deserialize_tuple(length, sink);
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Size {
        Small,
    }

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "the fields are only used to derive the schema")]
    struct Invoice {
        customer: String,
        #[serde(default)]
        copies: u32,
        size: Size,
        amount: f64,
        note: Option<String>,
        lines: Vec<String>,
        #[serde(rename = "anything")]
        other: serde_json::Value,
    }

    #[test]
    fn schema_is_derived_from_struct_fields() {
        let schema = derive_schema::<Invoice>();
        let properties = schema.properties.iter();
        let actual: Vec<_> = properties
            .map(|property| (property.name.as_str(), property.kind(), property.required))
            .collect();
        let expected = [
            ("customer", Kind::String, true),
            ("copies", Kind::Integer, false),
            ("size", Kind::Any, true),
            ("amount", Kind::Number, true),
            ("note", Kind::String, false),
            ("lines", Kind::List, true),
            ("anything", Kind::Any, true),
        ];
        assert_eq!(actual, expected);
        assert!(!schema.any_property);
    }

    #[test]
    fn map_arguments_accept_any_property() {
        assert!(super::derive_schema::<serde_json::Value>().any_property);
        assert!(super::derive_schema::<std::collections::HashMap<String, u8>>().any_property);
        assert_eq!(super::derive_schema::<()>(), Type::default());
    }
}
