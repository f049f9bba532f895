//! Describes a Terraform resource type for templates and for `anneal provider schema`.

use std::collections::BTreeMap;

use anneal_provider_core::{
    AttributeSchema, Kind, Nested, OnChange, PropertySchema, ReadOnly, Reference, TypeSchema, When,
};
use anneal_tf_value::Name;

use crate::schema::ID;
use crate::schema::{Attribute, AttributeKind, Members, NestedBlock, Nesting, Schema};
use crate::value::Type;

/// Converts a provider schema into a type's properties and attributes. The caller sets the type's
/// `source`.
pub fn type_schema(name: &str, schema: &Schema, is_data_source: bool) -> TypeSchema {
    let block = &schema.block;
    let mut described = TypeSchema::new(name, block.description.trim());
    described.properties = properties(block.into());
    let attributes = block.attributes.iter().map(|(name, attribute)| {
        let kind = kind(&attribute.implied_type());
        let about = AttributeSchema::new(name, kind, attribute.description.trim());
        (about, attribute.has_secrets())
    });
    let blocks = block.blocks.iter().map(|(name, nested)| {
        let kind = kind(&nested.implied_type());
        let about = AttributeSchema::new(name, kind, nested.block.description.trim());
        (about, nested.block.has_secrets())
    });
    let all = attributes.chain(blocks);
    described.attributes = all
        .map(|(about, secret)| if secret { about.secret() } else { about })
        .collect();
    described.reference = Reference::Attribute(ID.to_owned());
    // If the response to a create is lost, the object's id is unknown. The plugin protocol has no
    // general way to find an object without its id, so do not advertise that capability.
    described.capabilities.finds = When::Never;
    if is_data_source {
        described.capabilities.derived_id = true;
        described.read_only = ReadOnly::Always;
        described.cancels_safely = true;
    } else {
        // Assume that a replacement would have the same name as the old object, so that the old
        // object is deleted first. Most services require unique names, and the schema does not
        // reveal which types are exceptions.
        described.may_share_name = true;
    }
    described
}

/// Returns the settable properties, with the required properties first.
fn properties(of: Members<'_>) -> Vec<PropertySchema> {
    let settable = |(name, attribute): (&String, &Attribute)| {
        (!attribute.is_read_only()).then(|| property(name, attribute))
    };
    let attributes = of.attributes.iter().filter_map(settable);
    let blocks = of.blocks.iter().map(|(name, nested)| blocks(name, nested));
    let mut all: Vec<PropertySchema> = attributes.chain(blocks).collect();
    all.sort_by_key(|property| !property.required);
    all
}

fn property(name: &str, attribute: &Attribute) -> PropertySchema {
    let (kinds, nested) = match &attribute.kind {
        AttributeKind::Value(of) => (kinds(of), nested_schema(of)),
        AttributeKind::Nested {
            nesting,
            attributes,
        } => objects(*nesting, || properties(attributes.into())),
    };
    let description = attribute.description.trim();
    let mut property = PropertySchema::new(name, &kinds, description).on_change(OnChange::Depends);
    property.required = attribute.required;
    let hidden = attribute.sensitive || attribute.write_only;
    property.secret = hidden || hides_keys(nested.as_ref(), attribute.has_secrets());
    property.nested = nested;
    property
}

fn blocks(name: &str, nested: &NestedBlock) -> PropertySchema {
    let block = &nested.block;
    let (kinds, inside) = objects(nested.nesting, || properties(block.into()));
    let description = block.description.trim();
    let mut property = PropertySchema::new(name, &kinds, description).on_change(OnChange::Depends);
    property.required = nested.min_items > 0;
    property.secret = hides_keys(inside.as_ref(), block.has_secrets());
    property.nested = inside;
    property
}

/// Returns `true` if the property contains a secret but has no fixed keys to mark individually. The
/// whole property must then be marked as secret.
fn hides_keys(nested: Option<&Nested>, has_secrets: bool) -> bool {
    has_secrets && matches!(nested, None | Some(Nested::EachOf(_)))
}

/// Describes a nested block or nested attribute as a template property. Returns the kinds of value
/// that the property accepts (list or map), and the schema of its contents.
fn objects(
    nesting: Nesting,
    keys: impl FnOnce() -> Vec<PropertySchema>,
) -> (Vec<Kind>, Option<Nested>) {
    match nesting {
        Nesting::List | Nesting::Set => (
            vec![Kind::List, Kind::Map],
            Some(Nested::ListOfKeys(keys())),
        ),
        Nesting::Map => (vec![Kind::Map], Some(Nested::EachOf(vec![Kind::Map]))),
        Nesting::Single | Nesting::Group => (vec![Kind::Map], Some(Nested::Keys(keys()))),
    }
}

/// Returns the kinds of template value accepted for a Terraform type.
///
/// String types also accept numbers and booleans, so that such values reach this crate unconverted.
/// The generic conversion follows Heat, and would turn `true` into `"True"` instead of `"true"`.
fn kinds(of: &Type) -> Vec<Kind> {
    match of {
        Type::String => vec![Kind::String, Kind::Number, Kind::Boolean],
        Type::List(item) | Type::Set(item) if matches!(**item, Type::Object(_)) => {
            vec![Kind::List, Kind::Map]
        }
        _ => vec![kind(of)],
    }
}

fn kind(of: &Type) -> Kind {
    match of {
        Type::Bool => Kind::Boolean,
        Type::Number => Kind::Number,
        Type::String => Kind::String,
        Type::Dynamic => Kind::Any,
        Type::List(_) | Type::Set(_) | Type::Tuple(_) => Kind::List,
        Type::Map(_) | Type::Object(_) => Kind::Map,
    }
}

fn nested_schema(of: &Type) -> Option<Nested> {
    let keys = |attributes: &BTreeMap<Name, Type>| {
        let keys = attributes.iter().map(|(name, of)| {
            let mut key = PropertySchema::new(name, &kinds(of), "").on_change(OnChange::Depends);
            key.nested = nested_schema(of);
            key
        });
        keys.collect()
    };
    match of {
        Type::List(item) | Type::Set(item) => match &**item {
            Type::Object(attributes) => Some(Nested::ListOfKeys(keys(attributes))),
            item => Some(Nested::EachOf(kinds(item))),
        },
        Type::Map(item) => Some(Nested::EachOf(kinds(item))),
        Type::Object(attributes) => Some(Nested::Keys(keys(attributes))),
        Type::Bool | Type::Number | Type::String | Type::Dynamic | Type::Tuple(_) => None,
    }
}
