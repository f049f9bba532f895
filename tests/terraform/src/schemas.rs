//! The types of this provider.

use std::collections::BTreeMap;

use anneal_terraform::schema::{
    Attribute, AttributeKind, Block, NestedBlock, Nesting, ProviderSchema, Schema,
};
use anneal_terraform::value::Type;
use anneal_terraform::wire::{IdentityAttribute, IdentitySchema, IdentitySchemasResponse};

/// An object with an attribute of every kind and blocks of every nesting.
pub(crate) const THING: &str = "rehearsal_thing";
/// One from the time when no text and empty text were the same.
pub(crate) const OLD: &str = "rehearsal_old";

/// So many attributes each of the further types has: about as many as one of a large cloud.
const MANY: usize = 30;

/// Who gives an attribute its value.
#[derive(Clone, Copy)]
enum By {
    /// The configuration must.
    Required,
    /// The configuration may.
    Optional,
    /// The provider does.
    Provider,
    /// The provider does if the configuration does not.
    Either,
}

fn of(of: Type, by: By) -> Attribute {
    Attribute {
        kind: AttributeKind::Value(of),
        description: String::new(),
        required: matches!(by, By::Required),
        optional: matches!(by, By::Optional | By::Either),
        computed: matches!(by, By::Provider | By::Either),
        sensitive: false,
        write_only: false,
    }
}

fn text(by: By) -> Attribute {
    of(Type::String, by)
}

fn number(by: By) -> Attribute {
    of(Type::Number, by)
}

fn named<T, const N: usize>(all: [(&str, T); N]) -> BTreeMap<String, T> {
    all.map(|(name, one)| (name.to_owned(), one)).into()
}

fn blocks<const N: usize>(nesting: Nesting, attributes: [(&str, Attribute); N]) -> NestedBlock {
    NestedBlock {
        nesting,
        block: Block {
            attributes: named(attributes),
            ..Block::default()
        },
        min_items: 0,
        max_items: 0,
    }
}

fn thing(protocol: u32) -> Schema {
    let mut attributes = named([
        ("id", text(By::Provider)),
        ("stack", text(By::Optional)),
        ("name", text(By::Required)),
        ("value", number(By::Optional)),
        ("refs", of(Type::List(Box::new(Type::String)), By::Optional)),
        ("saw", of(Type::List(Box::new(Type::Number)), By::Optional)),
        ("tags", of(Type::Map(Box::new(Type::String)), By::Optional)),
        ("place", text(By::Optional)),
        ("comment", text(By::Either)),
        (
            "secret",
            Attribute {
                sensitive: true,
                ..text(By::Optional)
            },
        ),
        (
            "password",
            Attribute {
                write_only: true,
                sensitive: true,
                ..text(By::Optional)
            },
        ),
        ("password_length", number(By::Provider)),
        ("arn", text(By::Provider)),
        ("fault", text(By::Optional)),
        ("while_file", text(By::Optional)),
    ]);
    if protocol == 6 {
        let address = AttributeKind::Nested {
            nesting: Nesting::Single,
            attributes: named([("street", text(By::Optional)), ("code", text(By::Either))]),
        };
        let address = Attribute {
            kind: address,
            ..text(By::Optional)
        };
        attributes.insert("address".to_owned(), address);
    }
    let blocks = named([
        (
            "disk",
            blocks(
                Nesting::Single,
                [("size", number(By::Required)), ("kind", text(By::Either))],
            ),
        ),
        (
            "port",
            blocks(
                Nesting::List,
                [
                    ("number", number(By::Required)),
                    ("protocol", text(By::Either)),
                ],
            ),
        ),
        (
            "rule",
            blocks(
                Nesting::Set,
                [("name", text(By::Required)), ("action", text(By::Optional))],
            ),
        ),
        (
            "label",
            blocks(Nesting::Map, [("text", text(By::Required))]),
        ),
        (
            "limits",
            blocks(Nesting::Group, [("cpus", number(By::Optional))]),
        ),
    ]);
    let block = Block {
        attributes,
        blocks,
        description: "An object of the simulated cloud.".to_owned(),
    };
    let version = std::env::var("REHEARSAL_SCHEMA_VERSION").ok();
    let version = version.and_then(|it| it.parse().ok()).unwrap_or(1);
    Schema { version, block }
}

fn plain<const N: usize>(attributes: [(&str, Attribute); N]) -> Schema {
    let block = Block {
        attributes: named(attributes),
        ..Block::default()
    };
    Schema { version: 0, block }
}

fn one_of_many() -> Schema {
    let attributes = (0..MANY).map(|number| {
        let attribute = Attribute {
            description: "One of many attributes, described in as many words as others are."
                .to_owned(),
            ..text(By::Either)
        };
        (format!("attribute_{number}"), attribute)
    });
    let block = Block {
        attributes: attributes.collect(),
        ..Block::default()
    };
    Schema { version: 0, block }
}

/// All of them, for one version of the protocol.
pub(crate) fn schemas(protocol: u32, more_types: usize) -> ProviderSchema {
    let old = plain([
        ("id", text(By::Provider)),
        ("stack", text(By::Optional)),
        ("name", text(By::Required)),
        ("note", text(By::Optional)),
    ]);
    let mut resources = named([(THING, thing(protocol)), (OLD, old)]);
    resources.extend((0..more_types).map(|number| (format!("rehearsal_{number}"), one_of_many())));
    ProviderSchema {
        config: plain([
            ("endpoint", text(By::Optional)),
            ("region", text(By::Optional)),
            (
                "token",
                Attribute {
                    sensitive: true,
                    ..text(By::Optional)
                },
            ),
        ]),
        resources,
        data_sources: named([(
            THING,
            plain([
                ("id", text(By::Provider)),
                ("stack", text(By::Optional)),
                ("name", text(By::Required)),
                ("value", number(By::Provider)),
            ]),
        )]),
        plans_deletions: false,
    }
}

/// A thing is known by its name, within its stack if it has one.
pub(crate) fn identity_schemas() -> IdentitySchemasResponse {
    let attribute = |name: &str, is_required| IdentityAttribute {
        name: name.to_owned(),
        r#type: Type::String.to_json().to_string().into(),
        required_for_import: is_required,
        optional_for_import: !is_required,
    };
    let schema = IdentitySchema {
        version: 0,
        identity_attributes: vec![attribute("name", true), attribute("stack", false)],
    };
    IdentitySchemasResponse {
        identity_schemas: [(THING.to_owned(), schema)].into(),
        diagnostics: Vec::new(),
    }
}

/// The types whose objects can be listed, each without any filter.
pub(crate) fn listings() -> BTreeMap<String, Schema> {
    let lists = std::env::var("REHEARSAL_IDENTITY").is_ok_and(|said| said == "listed");
    lists
        .then(|| (THING.to_owned(), Schema::default()))
        .into_iter()
        .collect()
}
