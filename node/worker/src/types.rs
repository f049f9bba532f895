//! Validates the type declarations of workers and converts them to provider schemas.
//!
//! This module does no I/O and does not track which workers implement a type.

use std::{collections::BTreeSet, time::Duration};

use anneal_proto::worker::v1 as proto;
use anneal_provider_core::{
    Kind, Limits, OnChange, PropertySchema, Registry, TypeSchema, Values, When,
    value::{as_boolean, as_integer, as_number, as_text},
};
use anneal_statemachine::{command::RetryPolicy, id::Text};
use bytes::Bytes;
use prost::Message as _;
use serde_json::Value;

/// Log target of this module, which operators use in `ANNEAL_LOG` filters.
const LOG_TARGET: &str = "anneal_node::worker::types";

/// Maximum number of types per worker.
const MAX_TYPES: usize = 1_000;
/// Maximum size of an encoded type declaration. Every member keeps all declarations in memory.
const MAX_DECLARATION_BYTES: usize = 256 << 10;
const MAX_NAME_BYTES: usize = 200;
/// Shortest delay of a retry policy. Every attempt writes two log entries.
const MIN_RETRY_DELAY_MS: u64 = 100;

/// Validates a worker's types and converts them to schemas.
///
/// # Errors
///
/// Returns an error if a declaration is invalid. Only the first problem is reported.
pub fn schemas(hello: &proto::Hello, built_in: &Registry) -> Result<Vec<TypeSchema>, String> {
    if hello.types.is_empty() {
        return Err("a worker must declare at least one type".to_owned());
    }
    if hello.types.len() > MAX_TYPES {
        return Err(format!("a worker may declare at most {MAX_TYPES} types"));
    }
    let mut names = BTreeSet::new();
    let mut schemas = Vec::new();
    for declared in &hello.types {
        let name = &declared.name;
        let wrong = |problem: &str| Err(format!("type {name:?}: {problem}"));
        if !is_valid_name(name) {
            return wrong(
                "a type name must have at least two segments separated by `::`, such as \
                 shop::Invoice, and may contain letters, digits, `_` and `-`",
            );
        }
        if built_in.schema(name).is_some() || is_reserved(name) {
            return wrong(
                "this name is reserved by Anneal; use your own prefix, such as shop::Invoice",
            );
        }
        if !names.insert(name) {
            return wrong("declared more than once");
        }
        if declared.encoded_len() > MAX_DECLARATION_BYTES {
            return wrong("the declaration is larger than 256 KiB");
        }
        if declared.retry.is_some_and(|retry| {
            retry.attempts == 0
                || !(MIN_RETRY_DELAY_MS..=retry.max_delay_ms).contains(&retry.delay_ms)
        }) {
            return wrong(
                "a retry policy needs at least one attempt, and a delay from 0.1 s up to its maximum delay",
            );
        }
        match schema(declared) {
            Ok(schema) => schemas.push(schema),
            Err(reason) => return wrong(&reason),
        }
    }
    Ok(schemas)
}

/// Encodes declarations in the format that the cluster stores.
pub fn encode_types(types: &[proto::Type]) -> Vec<Bytes> {
    types
        .iter()
        .map(|known| known.encode_to_vec().into())
        .collect()
}

/// Returns the retry policy of a declaration, together with the type's name.
pub fn retry_policy(declared: &proto::Type) -> Option<(Text, RetryPolicy)> {
    let retry = declared.retry?;
    let policy = RetryPolicy {
        attempts: retry.attempts,
        delay_ms: retry.delay_ms,
        max_delay_ms: retry.max_delay_ms,
    };
    Some((declared.name.as_str().into(), policy))
}

fn is_valid_name(name: &str) -> bool {
    let is_segment = |word: &str| {
        let mut letters = word.chars();
        let begins = letters
            .next()
            .is_some_and(|first| first.is_alphabetic() || first == '_');
        begins && letters.all(|letter| letter.is_alphanumeric() || "_-".contains(letter))
    };
    name.contains("::") && name.len() <= MAX_NAME_BYTES && name.split("::").all(is_segment)
}

/// Returns whether the name has a prefix that is reserved for current and future built-in types.
fn is_reserved(name: &str) -> bool {
    ["Anneal::", "OS::", "AWS::", "Heat::"]
        .iter()
        .any(|own| name.starts_with(own))
}

/// Decodes a stored declaration into the schema of the type `name`. Logs an invalid declaration.
pub fn decode_schema(name: &str, encoded: &Bytes) -> Option<TypeSchema> {
    let declared = proto::Type::decode(encoded.clone()).map_err(|why| why.to_string());
    let name = name.to_owned();
    let schema = declared.and_then(|declared| {
        schema(&proto::Type {
            name: name.clone(),
            ..declared
        })
    });
    schema
        .inspect_err(|why| anneal_telemetry::error!(target: LOG_TARGET, %name, why, "failed to decode worker type"))
        .ok()
}

/// Coerces properties to the kinds that the worker declared, and fills in default values.
pub(super) fn coerce_properties(schema: &TypeSchema, properties: &Values) -> Values {
    let mut properties = properties.clone();
    for known in &schema.properties {
        let given = properties.get(&known.name).filter(|it| !it.is_null());
        let value = match (given, known.kinds.first()) {
            (None, _) => known.default.clone(),
            (Some(given), Some(Kind::String)) => as_text(given).map(Value::from),
            (Some(given), Some(Kind::Boolean)) => as_boolean(given).map(Value::from),
            (Some(given), Some(Kind::Integer)) => as_integer(given).map(Value::from),
            (Some(Value::String(given)), Some(Kind::Number)) => {
                as_number(&given.as_str().into()).map(Value::from)
            }
            (Some(_), _) => None,
        };
        if let Some(value) = value {
            properties.insert(known.name.clone(), value);
        }
    }
    properties
}

/// Converts a worker's type declaration to a schema.
///
/// # Errors
///
/// Returns an error if a property's default value is not valid JSON.
pub(super) fn schema(declared: &proto::Type) -> Result<TypeSchema, String> {
    let properties = declared.properties.iter().map(property);
    let mut schema = TypeSchema::new(&declared.name, &declared.description);
    schema.properties = properties.collect::<Result<_, _>>()?;
    schema.any_property = declared.any_property;
    schema.any_attribute = true;
    schema.stateful = !declared.stateless;
    schema.may_share_name = !declared.overlaps;
    schema.goes_before_used = declared.undoes;
    schema.default_timeout =
        (declared.timeout_ms > 0).then(|| Duration::from_millis(declared.timeout_ms));
    schema.limits = Limits {
        max_concurrent_calls: Some(declared.calls_at_a_time).filter(|most| *most > 0),
        ..Limits::default()
    };
    schema.capabilities.cancellable = true;
    if !declared.reads {
        // After an interrupted call, Anneal normally reads the object to learn the outcome. The
        // worker cannot read this type, so the call is repeated instead. Unlike a read, a repeated
        // call has side effects. Tell the scheduler, so that it applies the original action's
        // ordering rules and runs no related action at the same time.
        schema.capabilities.finds = When::Never;
    }
    Ok(schema)
}

fn property(property: &proto::Property) -> Result<PropertySchema, String> {
    use proto::property::Kind as Word;
    let name = &property.name;
    let kind = match property.kind() {
        Word::Any => Kind::Any,
        Word::String => Kind::String,
        Word::Integer => Kind::Integer,
        Word::Number => Kind::Number,
        Word::Boolean => Kind::Boolean,
        Word::List => Kind::List,
        Word::Map => Kind::Map,
    };
    let update = if property.in_place {
        OnChange::InPlace
    } else {
        OnChange::Replace
    };
    let mut schema = PropertySchema::new(name, &[kind], &property.description).on_change(update);
    schema.required = property.required;
    // Pass an explicit null to the worker unchanged, like any other property value.
    schema.null = Some(serde_json::Value::Null);
    schema.secret = property.secret;
    if !property.default_json.is_empty() {
        let default = serde_json::from_str(&property.default_json);
        let default = default.map_err(|error| format!("invalid default of `{name}`: {error}"))?;
        schema.default = Some(default);
    }
    Ok(schema)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(name: &str) -> proto::Hello {
        proto::Hello {
            types: vec![proto::Type {
                name: name.to_owned(),
                ..proto::Type::default()
            }],
            ..proto::Hello::default()
        }
    }

    #[test]
    fn type_names_must_be_namespaced_and_not_reserved() {
        let check = |name: &str| schemas(&hello(name), &Registry::empty()).map(drop);
        for good in [
            "shop::Invoice",
            "a::b::c",
            "nightly-run::make_box",
            "größe::Maß",
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in [
            "Invoice",
            "::Invoice",
            "shop::",
            "shop::1",
            "a b::c",
            "Anneal::File",
            "OS::X",
        ] {
            assert!(check(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn properties_are_coerced_to_declared_kinds() {
        use proto::property::Kind;
        let property = |name: &str, kind: Kind, default: &str| proto::Property {
            name: name.to_owned(),
            kind: kind.into(),
            default_json: default.to_owned(),
            ..proto::Property::default()
        };
        let declared = proto::Type {
            properties: vec![
                property("customer", Kind::String, ""),
                property("amount", Kind::Integer, ""),
                property("rate", Kind::Number, ""),
                property("paid", Kind::Boolean, ""),
                property("copies", Kind::Integer, "1"),
                property("note", Kind::Any, ""),
            ],
            ..proto::Type::default()
        };
        let given = serde_json::json!({
            "customer": 7, "amount": "12", "rate": "0.5", "paid": "yes", "copies": null, "note": "1", "other": "2"
        });
        let expected = serde_json::json!({
            "customer": "7", "amount": 12, "rate": 0.5, "paid": true, "copies": 1, "note": "1", "other": "2"
        });
        let given = given.as_object().unwrap();
        let seen = coerce_properties(&schema(&declared).unwrap(), given);
        assert_eq!(Value::Object(seen), expected);
    }

    #[test]
    fn only_immutable_types_with_undo_are_recreated_with_dependency() {
        let property = |in_place| proto::Property {
            name: format!("in place: {in_place}"),
            in_place,
            ..proto::Property::default()
        };
        let is_recreated = |undoes, properties: &[bool]| {
            let declared = proto::Type {
                undoes,
                properties: properties.iter().copied().map(property).collect(),
                ..proto::Type::default()
            };
            schema(&declared).unwrap().is_recreated_with_dependencies()
        };
        assert!(is_recreated(true, &[false, false]));
        assert!(!is_recreated(true, &[false, true]));
        assert!(!is_recreated(false, &[false, false]));
    }

    #[test]
    fn type_is_stateful_unless_declared_stateless() {
        let mut declared = proto::Type::default();
        assert!(schema(&declared).unwrap().is_stateful());
        declared.stateless = true;
        assert!(!schema(&declared).unwrap().is_stateful());
    }

    #[test]
    fn invalid_json_default_is_rejected() {
        let mut wrong = hello("shop::Invoice");
        wrong.types[0].properties = vec![proto::Property {
            name: "size".to_owned(),
            default_json: "{".to_owned(),
            ..proto::Property::default()
        }];
        let refused = schemas(&wrong, &Registry::empty());
        assert!(refused.unwrap_err().contains("default of `size`"));
    }
}
