//! Converts provider schemas into the type catalog that the template compiler uses. Contains no
//! type-specific logic.

use anneal_definition as template;
use anneal_provider_core as provider;

/// Builds the compiler's catalog from the types in `registry`.
pub fn catalog(registry: &provider::Registry) -> template::MapCatalog {
    let types = registry
        .schemas()
        .map(|schema| (schema.name.clone(), type_schema(schema)))
        .collect();
    template::MapCatalog { types }
}

pub(super) fn type_schema(schema: &provider::TypeSchema) -> template::TypeSchema {
    let properties = schema
        .properties
        .iter()
        .map(|property| (property.name.clone(), property_schema(property)))
        .collect();
    let attributes = schema
        .attributes
        .iter()
        .map(|attribute| {
            let secret = attribute.secret;
            (attribute.name.clone(), template::AttributeSchema { secret })
        })
        .collect();
    let (secret_reference_id, no_reference_id) = match &schema.reference {
        provider::Reference::PhysicalId => (false, false),
        provider::Reference::Attribute(name) => match schema.attribute(name) {
            Some(attribute) => (attribute.secret, false),
            None => (false, provider::is_hosted(&schema.name)),
        },
    };
    template::TypeSchema {
        source: schema.source.as_deref().map(str::to_owned),
        properties,
        attributes,
        any_property: schema.any_property,
        any_attribute: schema.any_attribute,
        secret_reference_id,
        no_reference_id,
        comes_after: schema.comes_after.iter().map(comes_after).collect(),
    }
}

fn comes_after(rule: &provider::ComesAfter) -> template::ComesAfter {
    template::ComesAfter {
        type_name: rule.type_name.clone(),
        own: rule.own.clone(),
        others: rule.others.clone(),
    }
}

fn property_schema(property: &provider::PropertySchema) -> template::PropertySchema {
    template::PropertySchema {
        kinds: property.kinds.iter().copied().map(kind).collect(),
        required: property.required,
        default: property.default.clone(),
        null: property.null.clone(),
        constraints: property.constraints.iter().filter_map(constraint).collect(),
        nested: nested(property),
        secret: property.secret,
        as_written: property.kinds.contains(&provider::Kind::Mode),
        reference_attribute: property.whole.clone(),
        unsupported: property.refused.clone(),
    }
}

fn kind(kind: provider::Kind) -> template::Kind {
    match kind {
        provider::Kind::String | provider::Kind::Mode => template::Kind::String,
        provider::Kind::Integer => template::Kind::Integer,
        provider::Kind::Number => template::Kind::Number,
        provider::Kind::Boolean => template::Kind::Boolean,
        provider::Kind::List => template::Kind::List,
        provider::Kind::Map => template::Kind::Map,
        provider::Kind::Any => template::Kind::Any,
    }
}

/// Converts a constraint. Returns `None` for a custom constraint that the compiler cannot check
/// itself.
fn constraint(constraint: &provider::Constraint) -> Option<template::Constraint> {
    let length = |bound: Option<usize>| bound.map(|bound| bound as u64);
    Some(match constraint {
        provider::Constraint::Range { min, max } => template::Constraint::Range {
            min: *min,
            max: *max,
        },
        provider::Constraint::Length { min, max } => template::Constraint::Length {
            min: length(*min),
            max: length(*max),
        },
        provider::Constraint::AllowedValues(values) => {
            template::Constraint::AllowedValues(values.clone())
        }
        provider::Constraint::Custom(name) => {
            let known = template::text_constraints().find(|known| known == name)?;
            template::Constraint::Custom(known.to_owned())
        }
    })
}

fn nested(property: &provider::PropertySchema) -> Option<template::Nested> {
    let keys = |keys: &[provider::PropertySchema]| {
        keys.iter()
            .map(|key| (key.name.clone(), property_schema(key)))
            .collect()
    };
    match property.nested.as_ref()? {
        provider::Nested::Keys(known) => Some(template::Nested::Keys(keys(known))),
        provider::Nested::ListOfKeys(known) => {
            let item = template::PropertySchema {
                nested: Some(template::Nested::Keys(keys(known))),
                ..template::PropertySchema::of(template::Kind::Map)
            };
            Some(template::Nested::Each(Box::new(item)))
        }
        provider::Nested::EachOf(kinds) => {
            Some(template::Nested::Each(Box::new(template::PropertySchema {
                kinds: kinds.iter().copied().map(kind).collect(),
                ..template::PropertySchema::default()
            })))
        }
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::{Kind, Nested, PropertySchema, Registry, TypeSchema};

    use super::*;

    #[test]
    fn mode_property_is_passed_as_written() {
        let property = PropertySchema::new("mode", &[Kind::Mode], "permissions");
        let converted = property_schema(&property);
        assert!(converted.as_written);
        assert_eq!(converted.kinds, [template::Kind::String]);
    }

    #[test]
    fn null_replacement_comes_from_the_schema() {
        let mut property = PropertySchema::new("gateway_ip", &[Kind::String], "an address");
        assert_eq!(property_schema(&property).null, None);
        property.null = Some("".into());
        assert_eq!(property_schema(&property).null, Some("".into()));
    }

    #[test]
    fn list_of_maps_converts_to_nested_keys() {
        let key = PropertySchema::new("key", &[Kind::String], "");
        let list =
            PropertySchema::new("l", &[Kind::List], "").nested(Nested::ListOfKeys(vec![key]));
        let Some(template::Nested::Each(item)) = nested(&list) else {
            panic!("expected one schema for all list items");
        };
        assert!(
            matches!(item.nested, Some(template::Nested::Keys(keys)) if keys.contains_key("key"))
        );
    }

    #[test]
    fn secret_reference_attribute_makes_reference_id_secret() {
        let mut schema = TypeSchema::new("T", "");
        schema.attributes =
            vec![provider::AttributeSchema::new("value", Kind::String, "").secret()];
        assert!(!type_schema(&schema).secret_reference_id);
        schema.reference = provider::Reference::Attribute("value".to_owned());
        assert!(type_schema(&schema).secret_reference_id);
    }

    #[test]
    fn every_built_in_type_is_in_the_catalog() {
        let registry: Registry =
            anneal_provider::Registry::built_in(&provider::Companion::this_program()).into();
        assert_eq!(catalog(&registry).types.len(), registry.schemas().count());
    }
}
