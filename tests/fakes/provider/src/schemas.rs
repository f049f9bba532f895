//! Schemas of the test provider's resource types and data source.

use std::collections::BTreeMap;

use anneal_terraform::schema::{
    Attribute, AttributeKind, Block, NestedBlock, Nesting, ProviderSchema, Schema,
};
use anneal_terraform::value::{Type, TypeExt as _};
use anneal_terraform::wire::{IdentityAttribute, IdentitySchema, IdentitySchemasResponse};

/// Resource type with every kind of attribute and every block nesting mode.
pub(crate) const THING: &str = "rehearsal_thing";
/// Data source and ephemeral resource type that issues tokens that expire.
pub(crate) const LOGIN: &str = "rehearsal_login";
/// Data source that has the arguments of the `archive` provider, but packs nothing.
pub(crate) const ARCHIVE: &str = "archive_file";
/// Like [`ARCHIVE`], under a name from which Anneal cannot tell that it writes a file.
pub(crate) const BUILD: &str = "rehearsal_build";
/// Resource type that imitates the legacy SDK, which treats null and the empty string as equal.
pub(crate) const LEGACY_TYPE: &str = "rehearsal_old";

/// Number of attributes in each generated type, roughly as in a major cloud provider's types.
const GENERATED_ATTRIBUTES: usize = 30;

/// Source of an attribute's value.
#[derive(Clone, Copy)]
pub(crate) enum ValueSource {
    /// Must be set in the configuration.
    Required,
    /// May be set in the configuration.
    Optional,
    /// Computed by the provider.
    Computed,
    /// Computed by the provider unless set in the configuration.
    OptionalComputed,
}

pub(crate) fn typed_attribute(of: Type, source: ValueSource) -> Attribute {
    Attribute {
        kind: AttributeKind::Value(of),
        description: String::new(),
        required: matches!(source, ValueSource::Required),
        optional: matches!(
            source,
            ValueSource::Optional | ValueSource::OptionalComputed
        ),
        computed: matches!(
            source,
            ValueSource::Computed | ValueSource::OptionalComputed
        ),
        sensitive: false,
        write_only: false,
        deprecated: false,
    }
}

pub(crate) fn text(source: ValueSource) -> Attribute {
    typed_attribute(Type::String, source)
}

fn number(source: ValueSource) -> Attribute {
    typed_attribute(Type::Number, source)
}

fn named<T, const N: usize>(all: [(&str, T); N]) -> BTreeMap<String, T> {
    all.map(|(name, one)| (name.to_owned(), one)).into()
}

pub(crate) fn blocks<const N: usize>(
    nesting: Nesting,
    attributes: [(&str, Attribute); N],
) -> NestedBlock {
    NestedBlock {
        nesting,
        block: Block {
            attributes: named(attributes),
            ..Block::default()
        },
        min_items: 0,
        max_items: 0,
        deprecated: false,
    }
}

fn thing(protocol: u32) -> Schema {
    let mut attributes = named([
        ("id", text(ValueSource::Computed)),
        ("stack", text(ValueSource::Optional)),
        ("name", text(ValueSource::Required)),
        ("value", number(ValueSource::Optional)),
        (
            "refs",
            typed_attribute(Type::list(Type::String), ValueSource::Optional),
        ),
        (
            "saw",
            typed_attribute(Type::list(Type::Number), ValueSource::Optional),
        ),
        (
            "tags",
            typed_attribute(Type::map(Type::String), ValueSource::Optional),
        ),
        ("place", text(ValueSource::Optional)),
        ("comment", text(ValueSource::OptionalComputed)),
        (
            "secret",
            Attribute {
                sensitive: true,
                ..text(ValueSource::Optional)
            },
        ),
        (
            "password",
            Attribute {
                write_only: true,
                sensitive: true,
                ..text(ValueSource::Optional)
            },
        ),
        ("password_length", number(ValueSource::Computed)),
        ("arn", text(ValueSource::Computed)),
        ("fault", text(ValueSource::Optional)),
        ("while_file", text(ValueSource::Optional)),
    ]);
    if protocol == 6 {
        let address = AttributeKind::Nested {
            nesting: Nesting::Single,
            attributes: named([
                ("street", text(ValueSource::Optional)),
                ("code", text(ValueSource::OptionalComputed)),
            ]),
        };
        let address = Attribute {
            kind: address,
            ..text(ValueSource::Optional)
        };
        attributes.insert("address".to_owned(), address);
    }
    let blocks = named([
        (
            "disk",
            blocks(
                Nesting::Single,
                [
                    ("size", number(ValueSource::Required)),
                    ("kind", text(ValueSource::OptionalComputed)),
                ],
            ),
        ),
        (
            "port",
            blocks(
                Nesting::List,
                [
                    ("number", number(ValueSource::Required)),
                    ("protocol", text(ValueSource::OptionalComputed)),
                ],
            ),
        ),
        (
            "rule",
            blocks(
                Nesting::Set,
                [
                    ("name", text(ValueSource::Required)),
                    ("action", text(ValueSource::Optional)),
                ],
            ),
        ),
        (
            "label",
            blocks(Nesting::Map, [("text", text(ValueSource::Required))]),
        ),
        (
            "limits",
            blocks(Nesting::Group, [("cpus", number(ValueSource::Optional))]),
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

pub(crate) fn flat_schema<const N: usize>(attributes: [(&str, Attribute); N]) -> Schema {
    let block = Block {
        attributes: named(attributes),
        ..Block::default()
    };
    Schema { version: 0, block }
}

pub(crate) fn meta_schema() -> Schema {
    flat_schema([("comment", text(ValueSource::Optional))])
}

/// Returns the schema of the ephemeral resource type `rehearsal_token`.
pub(crate) fn token_schema() -> Schema {
    flat_schema([
        ("name", text(ValueSource::Required)),
        ("value", text(ValueSource::Computed)),
    ])
}

pub(crate) fn login_schema() -> Schema {
    let token = Attribute {
        sensitive: true,
        ..text(ValueSource::Computed)
    };
    flat_schema([("file", text(ValueSource::Required)), ("token", token)])
}

pub(crate) fn ephemerals() -> BTreeMap<String, Schema> {
    let mut schemas = named([("rehearsal_token", token_schema())]);
    schemas.extend(offers_login().then(|| (LOGIN.to_owned(), login_schema())));
    schemas
}

fn generated_schema() -> Schema {
    let attributes = (0..GENERATED_ATTRIBUTES).map(|number| {
        let attribute = Attribute {
            description: "One of many attributes, described in as many words as others are."
                .to_owned(),
            ..text(ValueSource::OptionalComputed)
        };
        (format!("attribute_{number}"), attribute)
    });
    let block = Block {
        attributes: attributes.collect(),
        ..Block::default()
    };
    Schema { version: 0, block }
}

/// Returns the provider's schema for a protocol version, including `extra_types` generated types.
pub(crate) fn schemas(protocol: u32, extra_types: usize) -> ProviderSchema {
    let old = flat_schema([
        ("id", text(ValueSource::Computed)),
        ("stack", text(ValueSource::Optional)),
        ("name", text(ValueSource::Required)),
        ("note", text(ValueSource::Optional)),
    ]);
    let mut resources = named([(THING, thing(protocol)), (LEGACY_TYPE, old)]);
    resources
        .extend((0..extra_types).map(|number| (format!("rehearsal_{number}"), generated_schema())));
    let mut schemas = ProviderSchema {
        config: flat_schema([
            ("endpoint", text(ValueSource::Optional)),
            ("region", text(ValueSource::Optional)),
            (
                "token",
                Attribute {
                    sensitive: true,
                    ..text(ValueSource::Optional)
                },
            ),
        ]),
        resources,
        data_sources: named([(
            THING,
            flat_schema([
                ("id", text(ValueSource::Computed)),
                ("stack", text(ValueSource::Optional)),
                ("name", text(ValueSource::Required)),
                ("value", number(ValueSource::Computed)),
            ]),
        )]),
        plans_deletions: false,
    };
    if std::env::var_os("REHEARSAL_ARCHIVE").is_some() {
        for name in [ARCHIVE, BUILD] {
            (schemas.data_sources).insert(name.to_owned(), archive_schema());
        }
    }
    if offers_login() {
        (schemas.data_sources).insert(LOGIN.to_owned(), login_schema());
    }
    schemas
}

/// Returns the identity schema of `rehearsal_thing`: a required name and an optional stack.
pub(crate) fn identity_schemas() -> IdentitySchemasResponse {
    let attribute = |name: &str, is_required| IdentityAttribute {
        name: name.to_owned(),
        r#type: Type::String.to_json().to_string().into(),
        required_for_import: is_required,
        optional_for_import: !is_required,
    };
    let schema = IdentitySchema {
        version: crate::identity::version().unwrap_or(0),
        identity_attributes: vec![attribute("name", true), attribute("stack", false)],
    };
    IdentitySchemasResponse {
        identity_schemas: [(THING.to_owned(), schema)].into(),
        diagnostics: Vec::new(),
    }
}

/// Returns the schemas of the listable types. No listing supports filters.
pub(crate) fn listings() -> BTreeMap<String, Schema> {
    let lists = std::env::var("REHEARSAL_IDENTITY").is_ok_and(|setting| setting == "listed");
    lists
        .then(|| (THING.to_owned(), Schema::default()))
        .into_iter()
        .collect()
}

/// Returns whether the provider offers [`LOGIN`].
fn offers_login() -> bool {
    std::env::var_os("REHEARSAL_LOGIN").is_some()
}

pub(crate) fn archive_schema() -> Schema {
    flat_schema([
        ("output_path", text(ValueSource::Optional)),
        ("source_dir", text(ValueSource::Required)),
    ])
}
