//! Reads what a resource says, but for its type and provider.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::body::{self, Beside};
use anneal_definition::value::Entries;
use anneal_definition::{Definition, Meta, TypeSchema};
use serde_json::Value as Json;

use super::depends_on::read_depends_on;
use super::properties::PropertyReader;
use super::{KEYS, Outline, ResourceCompiler, State};
use crate::compile::fold::{Scope, Uses};
use crate::compile::provider::Configured;
use crate::place::Place;
use crate::tree::Entry;

impl<'a> ResourceCompiler<'a, '_> {
    /// All that a resource says, but for its type and provider. Problems are told.
    pub(crate) fn read(
        &mut self,
        outline: &Outline<'_, 'a>,
        schema: &TypeSchema,
        scope: Scope<'_>,
    ) -> Said {
        let nests = matches!(outline.state, State::Nesting(_));
        let plain_meta = self.plain_meta.clone();
        let mut folder = self.folder(scope, Place::at(&["resources", outline.name]));
        let mut meta = Meta::default();
        let mut update_policy = Json::Null;
        let mut depends_on = BTreeSet::new();
        let mut properties = None;
        for entry in outline.entry.value.entries().into_iter().flatten() {
            match entry.name() {
                "type" | "condition" | "provider" => {}
                "properties" => properties = Some(entry),
                "depends_on" => read_depends_on(entry, outline.name, &mut depends_on, &mut folder),
                "update_policy" if nests => {
                    update_policy = crate::compile::meta::read_update_policy(entry, &mut folder);
                }
                "metadata" => {
                    let own = outline.name;
                    meta.metadata = crate::compile::meta::read_metadata(
                        entry,
                        own,
                        &mut depends_on,
                        &mut folder,
                    );
                }
                other if KEYS.contains(&other) => {
                    crate::compile::meta::read(entry, &mut meta, &mut folder)
                }
                _ => {}
            }
        }
        let mut reader = PropertyReader {
            schema,
            made_already: meta.external_id.is_some(),
            folder: &mut folder,
        };
        let properties = reader.read(properties, outline.entry);
        if body::levels_of_resource(&properties) > body::LEVELS {
            folder.error(outline.entry.key, body::too_deep());
        }
        let uses = folder.uses;
        let guards = &self.around.environment.registry.guards;
        guards.fill(&scope.level.name_of(outline.name), &mut meta);
        Said {
            properties,
            depends_on,
            meta: match meta == *plain_meta {
                true => plain_meta,
                false => Arc::new(meta),
            },
            update_policy,
            uses,
        }
    }

    /// Properties that are values already, read as those of a resource. Problems are told where that is written.
    pub(crate) fn read_values(
        &mut self,
        properties: Entries,
        schema: &TypeSchema,
        at: Entry<'_>,
        scope: Scope<'_>,
    ) -> Entries {
        let mut folder = self.folder(scope, Place::at(&["resources", at.name()]));
        let mut reader = PropertyReader {
            schema,
            made_already: false,
            folder: &mut folder,
        };
        let properties = reader.read_values(properties, at);
        if body::levels_of_resource(&properties) > body::LEVELS {
            folder.error(at.key, body::too_deep());
        }
        properties
    }
}

/// What a resource says.
pub(crate) struct Said {
    pub(crate) properties: Entries,
    pub(crate) depends_on: BTreeSet<String>,
    pub(crate) meta: Arc<Meta>,
    /// Of one that stands for others; null if it says nothing.
    pub(crate) update_policy: Json,
    pub(crate) uses: Uses,
}

impl Said {
    /// What a resource of this type should be that says so.
    pub(crate) fn definition(
        &self,
        type_name: Arc<str>,
        provider: Option<&Configured>,
    ) -> Definition {
        let beside = Beside {
            external_id: self.meta.external_id.as_deref(),
            provider: provider.map(|provider| provider.body.as_str()),
        };
        Definition {
            body: body::encode_resource(&type_name, &self.properties, beside),
            type_name,
            references: self.uses.references.iter().cloned().collect(),
            depends_on: self.depends_on.iter().cloned().collect(),
            meta: self.meta.clone(),
        }
    }
}
