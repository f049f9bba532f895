//! Builds the proposed new state for a plan request: the configuration, with unset computed
//! attributes taken from the prior state.

use std::collections::BTreeMap;

use super::collection::{map_entries, with_items};
use crate::schema::{Attribute, AttributeKind, Block, Members, NestedBlock, Nesting};
use crate::value::{Value, ValueExt as _, null, stored_order};

/// Merges `config` with `prior` into the proposed new state.
///
/// `prior` is null for a new object, and unknown for a data source that has not been read yet. If
/// `config` is null, `prior` is returned, so the caller must propose deletions itself.
pub fn proposed(block: &Block, prior: &Value, config: &Value) -> Value {
    if config.is_null() {
        return prior.clone();
    }
    item(block.into(), prior, config)
}

/// Builds the proposed new state of a single object by merging its configuration with its prior
/// state. A null or unknown configuration is returned unchanged.
fn item(of: Members<'_>, prior: &Value, config: &Value) -> Value {
    if config.is_null() || config.is_unknown() {
        return config.clone();
    }
    members(of, prior, config)
}

fn members(of: Members<'_>, prior: &Value, config: &Value) -> Value {
    let attributes = of.attributes.iter().map(|(name, schema)| {
        let value = attribute(schema, prior.part(name), config.part(name));
        (name.as_str(), value)
    });
    let blocks = of.blocks.iter().map(|(name, nested)| {
        let value = blocks(nested, prior.part(name), config.part(name));
        (name.as_str(), value)
    });
    Value::object_like(config.ty(), attributes.chain(blocks))
}

fn attribute(schema: &Attribute, prior: &Value, config: &Value) -> Value {
    let AttributeKind::Nested {
        nesting,
        attributes,
    } = &schema.kind
    else {
        let keeps_prior = schema.computed && config.is_null();
        return if keeps_prior {
            prior_value(schema, prior)
        } else {
            config.clone()
        };
    };
    if config.is_null() {
        // A computed attribute that is not configured normally keeps its prior value. The exception
        // is an attribute that the user configured earlier and has now removed. Detect that case by
        // checking the prior value for nested attributes that only a user can set.
        let was_configured = schema.optional && has_configured_values(*nesting, attributes, prior);
        let keeps_prior = schema.computed && !was_configured;
        return if keeps_prior {
            prior_value(schema, prior)
        } else {
            config.clone()
        };
    }
    merge_collection(*nesting, attributes.into(), prior, config)
}

/// Ensures that an attribute's prior value has a type.
///
/// Reading an attribute of a null or unknown object yields an untyped value. Such a value is
/// converted to a null or unknown value of the type that `schema` declares. Other values are
/// returned unchanged.
fn prior_value(schema: &Attribute, prior: &Value) -> Value {
    match (prior.ty().is_dynamic(), prior.is_null()) {
        (false, _) => prior.clone(),
        (true, true) => Value::null(schema.implied_type()),
        (true, false) => Value::unknown(schema.implied_type()),
    }
}

/// Returns `true` if `value` contains a non-null attribute that is not computed. The provider
/// cannot set such an attribute, so the user must have configured it.
fn has_configured_values(
    nesting: Nesting,
    attributes: &BTreeMap<String, Attribute>,
    value: &Value,
) -> bool {
    if value.is_unknown() {
        return false;
    }
    let in_one = |value: &Value| {
        attributes.iter().any(|(name, schema)| {
            let value = value.part(name);
            match &schema.kind {
                _ if value.is_null() => false,
                _ if !schema.computed => true,
                AttributeKind::Nested {
                    nesting,
                    attributes,
                } => has_configured_values(*nesting, attributes, value),
                AttributeKind::Value(_) => false,
            }
        })
    };
    match nesting {
        Nesting::List | Nesting::Set => value.items().iter().any(in_one),
        Nesting::Map => value.entries().values().any(in_one),
        Nesting::Single | Nesting::Group => in_one(value),
    }
}

fn blocks(nested: &NestedBlock, prior: &Value, config: &Value) -> Value {
    let of = Members::from(&nested.block);
    match nested.nesting {
        Nesting::Group if !config.is_unknown() => members(of, prior, config),
        nesting => merge_collection(nesting, of, prior, config),
    }
}

/// Merges each configured element of a collection with the corresponding prior element.
fn merge_collection(nesting: Nesting, of: Members<'_>, prior: &Value, config: &Value) -> Value {
    match (nesting, config.as_slice(), config.as_entries()) {
        (_, None, None) => config.clone(),
        (Nesting::List | Nesting::Set, Some(items), _) if prior.is_unknown() => {
            let merged = items.iter().map(|config| item(of, prior, config));
            with_items(nesting, config, merged.collect())
        }
        (Nesting::List, Some(items), _) => {
            let before = prior.items().iter().chain(std::iter::repeat(null()));
            let merged = before
                .zip(items)
                .map(|(prior, config)| item(of, prior, config));
            with_items(nesting, config, merged.collect())
        }
        (Nesting::Set, Some(_), _) => {
            let merged = set(of, &stored_order(prior), &stored_order(config));
            with_items(nesting, config, merged)
        }
        (Nesting::Map, _, Some(_)) => {
            map_entries(config, |name, config| item(of, prior.part(name), config))
        }
        _ => item(of, prior, config),
    }
}

/// Merges set elements. Each configured element is paired with the first compatible prior element
/// that is still unpaired.
fn set(of: Members<'_>, prior: &[Value], config: &[Value]) -> Vec<Value> {
    let mut left: Vec<&Value> = prior.iter().collect();
    let merged = config.iter().map(|config| {
        let found = left
            .iter()
            .position(|prior| derives_from(of, prior, config));
        let prior = found.map_or(null(), |position| left.remove(position));
        item(of, prior, config)
    });
    merged.collect()
}

/// Returns `true` if `prior` equals `config`, ignoring computed attributes that `config` leaves
/// unset.
fn derives_from(of: Members<'_>, prior: &Value, config: &Value) -> bool {
    if prior.is_null() || config.is_null() || config.is_unknown() {
        return prior.is_same(config);
    }
    let attributes = of.attributes.iter().all(|(name, schema)| {
        let (prior, config) = (prior.part(name), config.part(name));
        match &schema.kind {
            _ if schema.computed && config.is_null() => true,
            AttributeKind::Value(_) => prior.is_same(config),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => all_derive_from(*nesting, attributes.into(), prior, config),
        }
    });
    let mut blocks = of.blocks.iter();
    attributes
        && blocks.all(|(name, nested)| {
            let (prior, config) = (prior.part(name), config.part(name));
            all_derive_from(nested.nesting, (&nested.block).into(), prior, config)
        })
}

fn all_derive_from(nesting: Nesting, of: Members<'_>, prior: &Value, config: &Value) -> bool {
    let lists = prior.as_slice().zip(config.as_slice());
    match (nesting, lists, prior.as_entries().zip(config.as_entries())) {
        (Nesting::List, Some((prior, config)), _) => {
            let mut pairs = prior.iter().zip(config);
            prior.len() == config.len()
                && pairs.all(|(prior, config)| derives_from(of, prior, config))
        }
        (Nesting::Map, _, Some((prior, config))) => {
            prior.len() == config.len()
                && config.iter().all(|(name, config)| {
                    let prior = prior.get(name);
                    prior.is_some_and(|prior| derives_from(of, prior, config))
                })
        }
        (Nesting::Single | Nesting::Group, ..) => derives_from(of, prior, config),
        _ => prior.is_same(config),
    }
}

#[cfg(test)]
mod tests;
