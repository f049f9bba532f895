//! What workers say of their types, as templates are checked against it.
//!
//! Pure. Knows nothing of who has a type.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anneal_proto::worker::v1 as proto;
use anneal_provider::{
    Kind, Limits, OnChange, PropertySchema, Registry, TypeSchema, Values, When,
    value::{as_boolean, as_integer, as_number, as_text},
};
use anneal_statemachine::id::Text;
use bytes::Bytes;
use prost::Message as _;
use serde_json::Value;

/// The name by which operators select this module's events in `ANNEAL_LOG`.
const LOG_TARGET: &str = "anneal_node::worker::types";

/// Types that one worker may have.
const MOST_TYPES: usize = 1_000;
/// Bytes of what is said of one of them: every member has all in memory.
const MOST_BYTES: usize = 256 << 10;
const MOST_LETTERS: usize = 200;

/// The types of a worker, in the terms of providers.
///
/// # Errors
/// What is wrong with the worker's description of itself.
pub fn schemas(hello: &proto::Hello, built_in: &Registry) -> Result<Vec<TypeSchema>, String> {
    if hello.types.is_empty() {
        return Err("a worker needs at least one type".to_owned());
    }
    if hello.types.len() > MOST_TYPES {
        return Err(format!("a worker may have {MOST_TYPES} types"));
    }
    let mut names = BTreeSet::new();
    let mut schemas = Vec::new();
    for declared in &hello.types {
        let name = &declared.name;
        let wrong = |what: &str| Err(format!("type {name:?}: {what}"));
        if !is_name(name) {
            return wrong(
                "a name has at least two words with `::` between them, such as shop::Invoice, of letters, digits, `_` and `-`",
            );
        }
        if built_in.schema(name).is_some() || is_reserved(name) {
            return wrong("this name is Anneal's own; call yours otherwise, such as shop::Invoice");
        }
        if !names.insert(name) {
            return wrong("it is there twice");
        }
        if declared.encoded_len() > MOST_BYTES {
            return wrong("its description is longer than 256 KiB");
        }
        match schema(declared) {
            Ok(schema) => schemas.push(schema),
            Err(why) => return wrong(&why),
        }
    }
    Ok(schemas)
}

/// The worker's types, each encoded as the cluster keeps it.
pub fn declared(hello: &proto::Hello) -> Vec<Bytes> {
    let types = hello.types.iter();
    types.map(|known| known.encode_to_vec().into()).collect()
}

fn is_name(name: &str) -> bool {
    let is_word = |word: &str| {
        let mut letters = word.chars();
        let begins = letters
            .next()
            .is_some_and(|first| first.is_alphabetic() || first == '_');
        begins && letters.all(|letter| letter.is_alphanumeric() || "_-".contains(letter))
    };
    name.contains("::") && name.len() <= MOST_LETTERS && name.split("::").all(is_word)
}

/// Types with these beginnings may come with later releases.
fn is_reserved(name: &str) -> bool {
    ["Anneal::", "OS::", "AWS::", "Heat::"]
        .iter()
        .any(|own| name.starts_with(own))
}

/// The types of workers, as the state of the cluster has them.
pub fn declared_schemas(types: &BTreeMap<Text, Bytes>) -> impl Iterator<Item = TypeSchema> + '_ {
    types.iter().filter_map(|(name, said)| {
        let declared = proto::Type::decode(said.clone()).map_err(|why| why.to_string());
        let schema = declared.and_then(|declared| schema(&declared));
        schema
            .inspect_err(|why| anneal_telemetry::error!(target: LOG_TARGET, %name, why, "a worker's type can't be read"))
            .ok()
    })
}

/// Properties as the worker was promised them: of the kinds that it has declared, however a template writes them, and with its
/// defaults.
pub(super) fn as_declared(schema: &TypeSchema, properties: &Values) -> Values {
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

/// A type in the terms of providers.
///
/// # Errors
/// What is wrong with it.
pub(super) fn schema(declared: &proto::Type) -> Result<TypeSchema, String> {
    let properties = declared.properties.iter().map(property);
    let mut schema = TypeSchema::new(&declared.name, &declared.description);
    schema.properties = properties.collect::<Result<_, _>>()?;
    schema.any_property = declared.any_property;
    schema.any_attribute = true;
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
        // To look means to do it again, which has to wait for its turn: no other may be under way with it.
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
    let update = match property.in_place {
        true => OnChange::InPlace,
        false => OnChange::Replace,
    };
    let mut schema = PropertySchema::new(name, &[kind], &property.description).on_change(update);
    schema.required = property.required;
    // It is a value like any other.
    schema.null = Some(serde_json::Value::Null);
    schema.secret = property.secret;
    if !property.default_json.is_empty() {
        let default = serde_json::from_str(&property.default_json);
        let default = default.map_err(|why| format!("default of `{name}`: {why}"))?;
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
    fn a_type_has_a_name_that_can_only_be_its_own() {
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
    fn a_worker_is_given_what_it_has_declared_however_templates_write_it() {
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
        let seen = as_declared(&schema(&declared).unwrap(), given);
        assert_eq!(Value::Object(seen), expected);
    }

    #[test]
    fn what_can_be_changed_or_is_never_undone_stays_when_what_it_uses_is_replaced() {
        let property = |in_place| proto::Property {
            name: format!("in place: {in_place}"),
            in_place,
            ..proto::Property::default()
        };
        let is_made_anew = |undoes, properties: &[bool]| {
            let declared = proto::Type {
                undoes,
                properties: properties.iter().copied().map(property).collect(),
                ..proto::Type::default()
            };
            schema(&declared).unwrap().is_made_anew()
        };
        assert!(is_made_anew(true, &[false, false]));
        assert!(!is_made_anew(true, &[false, true]));
        assert!(!is_made_anew(false, &[false, false]));
    }

    #[test]
    fn a_default_that_is_no_json_is_refused() {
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
