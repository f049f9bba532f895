//! Tests for converting wire schemas.

use std::collections::BTreeMap;

use super::examples::{block, nested, of, text};
use super::*;
use crate::value::{Entries, Type, TypeExt as _, Value};
use crate::wire::{self, ServerCapabilities, v5, v6};

fn attribute_5(name: &str, of: &str) -> v5::Attribute {
    v5::Attribute {
        name: name.to_owned(),
        r#type: of.as_bytes().to_vec().into(),
        optional: true,
        ..v5::Attribute::default()
    }
}

fn schema_5(attributes: Vec<v5::Attribute>, block_types: Vec<v5::NestedBlock>) -> v5::Schema {
    let block = v5::Block {
        attributes,
        block_types,
        ..v5::Block::default()
    };
    v5::Schema {
        version: 3,
        block: Some(block),
    }
}

#[test]
fn converts_protocol_5_schema() {
    let timeouts = v5::NestedBlock {
        type_name: "timeouts".to_owned(),
        block: schema_5(vec![attribute_5("create", r#""string""#)], vec![]).block,
        nesting: wire::Nesting::List as i32,
        min_items: 0,
        max_items: 1,
    };
    let thing = schema_5(vec![attribute_5("name", r#""string""#)], vec![timeouts]);
    let response = v5::GetProviderSchemaResponse {
        resource_schemas: BTreeMap::from([("thing".to_owned(), thing)]),
        server_capabilities: Some(ServerCapabilities {
            plan_destroy: true,
            ..ServerCapabilities::default()
        }),
        ..v5::GetProviderSchemaResponse::default()
    };
    let read = ProviderSchema::from_wire(&response).expect("a schema");
    let mut timeouts = nested(Nesting::List, block([("create", text())], []));
    timeouts.max_items = 1;
    let thing = Schema {
        version: 3,
        block: block([("name", text())], [("timeouts", timeouts)]),
    };
    assert!(read.plans_deletions && read.data_sources.is_empty());
    assert_eq!(
        read.resources,
        BTreeMap::from([("thing".to_owned(), thing)])
    );
}

#[test]
fn converts_protocol_6_nested_attributes() {
    let inner = v6::Attribute {
        name: "port".to_owned(),
        r#type: br#""number""#.to_vec().into(),
        ..v6::Attribute::default()
    };
    let mut outer = v6::Attribute {
        name: "listeners".to_owned(),
        nested_type: Some(v6::Object {
            attributes: vec![inner],
            nesting: wire::Nesting::Set as i32,
        }),
        write_only: true,
        ..v6::Attribute::default()
    };
    let read = |attribute: &v6::Attribute| {
        Block::from_wire(&v6::Block {
            attributes: vec![attribute.clone()],
            ..v6::Block::default()
        })
    };
    let block = read(&outer).expect("a block");
    assert!(block.attributes["listeners"].write_only);
    let text = block.implied_type().to_json().to_string();
    let wanted = r#"["object",{"listeners":["set",["object",{"port":"number"}]]}]"#;
    assert_eq!(text, wanted);
    if let Some(object) = &mut outer.nested_type {
        object.nesting = wire::Nesting::Group as i32;
    }
    assert!(read(&outer).is_err());
}

#[test]
fn invalid_schema_error_includes_path() {
    let response = v5::GetProviderSchemaResponse {
        data_source_schemas: BTreeMap::from([(
            "thing".to_owned(),
            schema_5(vec![attribute_5("name", r#""word""#)], vec![]),
        )]),
        ..v5::GetProviderSchemaResponse::default()
    };
    let error = ProviderSchema::from_wire(&response).expect_err("`word` is not a valid type");
    assert_eq!(error.to_string(), r#"thing.name: "word" is not a type"#);
    let no_nesting = v5::NestedBlock {
        type_name: "rule".to_owned(),
        ..v5::NestedBlock::default()
    };
    let error = Schema::from_wire(&schema_5(vec![], vec![no_nesting]))
        .expect_err("the nesting mode is missing");
    assert_eq!(error.path.to_string(), "rule");
}

#[test]
fn each_nesting_mode_has_type_and_empty_value() {
    let inner = || block([("a", text())], []);
    let of_text = r#"["object",{"a":"string"}]"#;
    let item = || inner().implied_type();
    for (nesting, of, empty) in [
        (Nesting::Single, of_text.to_owned(), Value::null(item())),
        (Nesting::Group, of_text.to_owned(), inner().empty()),
        (
            Nesting::List,
            format!(r#"["list",{of_text}]"#),
            Value::list(item(), []),
        ),
        (
            Nesting::Set,
            format!(r#"["set",{of_text}]"#),
            Value::set(item(), []),
        ),
        (
            Nesting::Map,
            format!(r#"["map",{of_text}]"#),
            Value::map(item(), Entries::new()),
        ),
    ] {
        let nested = nested(nesting, inner());
        assert_eq!(
            nested.implied_type().to_json().to_string(),
            of,
            "{nesting:?}"
        );
        assert_eq!(nested.empty(), empty, "{nesting:?}");
    }
    let free = nested(Nesting::List, block([("a", of(Type::Dynamic))], []));
    assert_eq!(free.implied_type(), Type::Dynamic);
}
