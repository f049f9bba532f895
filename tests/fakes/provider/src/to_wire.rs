//! Converts schemas to their protobuf representation.

use anneal_terraform::schema::{Attribute, AttributeKind, Nesting};
use anneal_terraform::value::{Type, TypeExt as _};
use anneal_terraform::wire::{self, v5, v6};

macro_rules! schemas {
    ($name:ident, $version:ident, $attribute:path) => {
        pub(crate) mod $name {
            use std::collections::BTreeMap;

            use anneal_terraform::schema::{Block, ProviderSchema, Schema};
            use anneal_terraform::wire::{ServerCapabilities, $version as wire};

            pub(crate) fn schemas(all: &ProviderSchema) -> wire::GetProviderSchemaResponse {
                with_listings(all, &crate::schemas::listings())
            }

            pub(crate) fn with_listings(
                all: &ProviderSchema,
                listings: &BTreeMap<String, Schema>,
            ) -> wire::GetProviderSchemaResponse {
                let named = |(name, of): (&String, &Schema)| (name.clone(), schema(of));
                wire::GetProviderSchemaResponse {
                    provider: Some(schema(&all.config)),
                    resource_schemas: all.resources.iter().map(named).collect(),
                    data_source_schemas: all.data_sources.iter().map(named).collect(),
                    list_resource_schemas: listings.iter().map(named).collect(),
                    diagnostics: Vec::new(),
                    server_capabilities: Some(ServerCapabilities {
                        plan_destroy: all.plans_deletions,
                        get_provider_schema_optional: !crate::fault::needs_schema_request(),
                        move_resource_state: true,
                    }),
                    provider_meta: Some(schema(&crate::schemas::meta_schema())),
                    functions: crate::extensions::functions(),
                    ephemeral_resource_schemas: crate::schemas::ephemerals()
                        .iter()
                        .map(named)
                        .collect(),
                }
            }

            fn schema(of: &Schema) -> wire::Schema {
                wire::Schema {
                    version: of.version,
                    block: Some(block(&of.block)),
                }
            }

            fn block(of: &Block) -> wire::Block {
                let attributes = of.attributes.iter();
                let blocks = of.blocks.iter().map(|(name, nested)| wire::NestedBlock {
                    type_name: name.clone(),
                    block: Some(block(&nested.block)),
                    nesting: super::nesting_number(nested.nesting),
                    min_items: nested.min_items.try_into().unwrap_or_default(),
                    max_items: nested.max_items.try_into().unwrap_or_default(),
                });
                wire::Block {
                    attributes: attributes.map(|(name, of)| $attribute(name, of)).collect(),
                    block_types: blocks.collect(),
                    description: of.description.clone(),
                    ..wire::Block::default()
                }
            }
        }
    };
}

schemas!(in_v5, v5, super::attribute_in_v5);
schemas!(in_v6, v6, super::attribute_in_v6);

fn nesting_number(nesting: Nesting) -> i32 {
    i32::from(match nesting {
        Nesting::Single => wire::Nesting::Single,
        Nesting::List => wire::Nesting::List,
        Nesting::Set => wire::Nesting::Set,
        Nesting::Map => wire::Nesting::Map,
        Nesting::Group => wire::Nesting::Group,
    })
}

fn json(ty: &Type) -> bytes::Bytes {
    ty.to_json().to_string().into()
}

fn attribute_in_v5(name: &str, attribute: &Attribute) -> v5::Attribute {
    v5::Attribute {
        name: name.to_owned(),
        r#type: match &attribute.kind {
            AttributeKind::Value(attribute) => json(attribute),
            AttributeKind::Nested { .. } => {
                unreachable!("protocol version 5 does not support nested attributes")
            }
        },
        description: attribute.description.clone(),
        required: attribute.required,
        optional: attribute.optional,
        computed: attribute.computed,
        sensitive: attribute.sensitive,
        deprecated: attribute.deprecated,
        write_only: attribute.write_only,
    }
}

fn attribute_in_v6(name: &str, attribute: &Attribute) -> v6::Attribute {
    let (plain, nested) = match &attribute.kind {
        AttributeKind::Value(attribute) => (json(attribute), None),
        AttributeKind::Nested {
            nesting,
            attributes,
        } => {
            let attributes = attributes.iter();
            let nested = v6::Object {
                attributes: attributes
                    .map(|(name, attribute)| attribute_in_v6(name, attribute))
                    .collect(),
                nesting: nesting_number(*nesting),
            };
            (bytes::Bytes::new(), Some(nested))
        }
    };
    v6::Attribute {
        name: name.to_owned(),
        r#type: plain,
        description: attribute.description.clone(),
        required: attribute.required,
        optional: attribute.optional,
        computed: attribute.computed,
        sensitive: attribute.sensitive,
        deprecated: attribute.deprecated,
        nested_type: nested,
        write_only: attribute.write_only,
    }
}
