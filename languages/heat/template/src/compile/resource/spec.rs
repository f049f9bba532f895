//! Reads a resource's properties, dependencies and settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::body::{self, BodyExtras};
use anneal_definition::value::Entries;
use anneal_definition::{Definition, Meta, ProblemCode, TypeSchema};
use serde_json::Value as Json;

use super::depends_on::read_depends_on;
use super::properties::PropertyReader;
use super::{KEYS, Outline, ResourceCompiler, ResourceKind};
use crate::compile::fold::{Folder, Scope, Uses};
use crate::compile::ignore_changes;
use crate::compile::nested::CompositeKind;
use crate::compile::provider::ConfiguredProvider;
use crate::eval::PLACEHOLDER;
use crate::field_path::{FieldPath, Step};
use crate::tree::Entry;

impl<'a> ResourceCompiler<'a, '_> {
    /// Reads all keys of a resource except its type, condition and provider, and reports any
    /// problems.
    pub(crate) fn read(
        &mut self,
        outline: &Outline<'_, 'a>,
        schema: &TypeSchema,
        scope: Scope<'_>,
    ) -> ResourceSpec {
        let is_composite = matches!(outline.state, ResourceKind::Composite(_));
        let type_name = match &outline.state {
            ResourceKind::Defined { type_name, .. } => &**type_name,
            _ => "",
        };
        let plain_meta = self.plain_meta.clone();
        let mut folder = self.folder(scope, FieldPath::at(&["resources", outline.name]));
        let mut meta = Meta::default();
        let mut update_policy = Json::Null;
        let mut depends_on = BTreeSet::new();
        let mut properties = None;
        for entry in outline.entry.value.entries().into_iter().flatten() {
            match entry.name() {
                "type" | "condition" | "provider" => {}
                "properties" => properties = Some(entry),
                "depends_on" => read_depends_on(entry, outline.name, &mut depends_on, &mut folder),
                "update_policy" if is_composite => {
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
                    crate::compile::meta::read(entry, type_name, &mut meta, &mut folder)
                }
                _ => {}
            }
        }
        match outline.state {
            ResourceKind::Composite(CompositeKind::Stack) => {}
            ResourceKind::Composite(_) => reject_external_id(outline.entry, &meta, &mut folder),
            _ => check_ignored_properties(outline.entry, &meta, schema, &mut folder),
        }
        let is_external = meta.external_id.is_some();
        let properties = match type_name {
            PLACEHOLDER => read_unused(properties, outline.entry, schema, &mut folder),
            _ => PropertyReader {
                schema,
                is_external,
                folder: &mut folder,
            }
            .read(properties, outline.entry),
        };
        if body::resource_depth(&properties) > body::MAX_DEPTH {
            folder.error(outline.entry.key, body::too_deep_message());
        }
        if !is_composite {
            warn_about_ignored_keys(outline.entry, &meta, &properties, &mut folder);
        }
        let uses = folder.uses;
        let guards = &self.context.environment.registry.guards;
        guards.apply_to(&scope.level.qualified_name(outline.name), &mut meta);
        ResourceSpec {
            properties,
            depends_on,
            meta: if meta == *plain_meta {
                plain_meta
            } else {
                Arc::new(meta)
            },
            update_policy,
            uses,
        }
    }

    /// Validates `properties` against `schema`. The properties are evaluated values without source
    /// positions, so all problems are reported at the resource entry `at`.
    pub(crate) fn read_values(
        &mut self,
        properties: Entries,
        schema: &TypeSchema,
        at: Entry<'_>,
        scope: Scope<'_>,
    ) -> Entries {
        let mut folder = self.folder(scope, FieldPath::at(&["resources", at.name()]));
        let mut reader = PropertyReader {
            schema,
            is_external: false,
            folder: &mut folder,
        };
        let properties = reader.read_values(properties, at);
        if body::resource_depth(&properties) > body::MAX_DEPTH {
            folder.error(at.key, body::too_deep_message());
        }
        properties
    }
}

/// Reads the properties of an `OS::Heat::None` resource. Heat never evaluates these properties, so
/// a property whose value cannot be computed is omitted with a warning instead of causing an error.
fn read_unused<'t>(
    section: Option<Entry<'t>>,
    resource: Entry<'t>,
    schema: &TypeSchema,
    folder: &mut Folder<'_, 't, '_>,
) -> Entries {
    let (properties, errors) = folder.catch_lazy(|folder| {
        let mut reader = PropertyReader {
            schema,
            is_external: false,
            folder,
        };
        reader.read(section, resource)
    });
    let collector = &mut *folder.reporter.collector;
    for error in &errors {
        if folder.uses.has_broken_reference && error.problem.code != ProblemCode::UnknownParameter {
            collector.restore(error);
        } else {
            collector.downgrade(error, &format!("{PLACEHOLDER} ignores the property"));
        }
    }
    properties
}

/// Reports an `external_id` on a nested template or group, which has no object of its own.
fn reject_external_id(resource: Entry<'_>, meta: &Meta, folder: &mut Folder<'_, '_, '_>) {
    if let (Some(_), Some(node)) = (&meta.external_id, resource.value.get("external_id")) {
        folder.place.enter(Step::Key("external_id"));
        folder.error(
            node,
            "a nested template or group cannot reference an existing stack; to use the outputs of \
             another stack, use the type OS::Heat::Stack",
        );
        folder.place.leave();
    }
}

/// Reports the paths in `ignore_changes` that do not start with a property of the type.
fn check_ignored_properties(
    resource: Entry<'_>,
    meta: &Meta,
    schema: &TypeSchema,
    folder: &mut Folder<'_, '_, '_>,
) {
    if meta.ignore_changes.is_empty() || schema.any_property {
        return;
    }
    let node = resource.value.get("ignore_changes").unwrap_or(resource.key);
    for name in ignore_changes::property_names(&meta.ignore_changes) {
        if schema.properties.contains_key(&name) {
            continue;
        }
        let path = folder.place.text_with("ignore_changes");
        let reporter = &mut folder.reporter;
        if name == ignore_changes::ALL {
            let message = "to ignore all properties, write `ignore_changes: all` without a list";
            reporter
                .collector
                .error(reporter.source, node.position(), path, message);
        } else {
            let known = schema.properties.keys().map(String::as_str);
            reporter.unknown(node, path, "property", &name, known);
        }
    }
}

/// Warns about the paths in `ignore_changes` that seem to misspell a key within a property.
fn warn_about_ignored_keys(
    resource: Entry<'_>,
    meta: &Meta,
    properties: &Entries,
    folder: &mut Folder<'_, '_, '_>,
) {
    for pointer in &meta.ignore_changes {
        if let Some(message) = ignore_changes::typo_warning(pointer, properties) {
            let node = resource.value.get("ignore_changes").unwrap_or(resource.key);
            let path = folder.place.text_with("ignore_changes");
            folder.reporter.warning(node, path, message);
        }
    }
}

/// A resource's properties after constant folding, plus its dependencies and settings.
pub(crate) struct ResourceSpec {
    pub(crate) properties: Entries,
    pub(crate) depends_on: BTreeSet<String>,
    pub(crate) meta: Arc<Meta>,
    /// The update policy of a nested template or group, or null.
    pub(crate) update_policy: Json,
    pub(crate) uses: Uses,
}

impl ResourceSpec {
    /// Builds the definition of a resource with this spec, type and provider.
    pub(crate) fn definition(
        &self,
        type_name: Arc<str>,
        provider: Option<&ConfiguredProvider>,
    ) -> Definition {
        let extras = BodyExtras {
            external_id: self.meta.external_id.as_deref(),
            provider: provider.map(|provider| provider.body.as_str()),
        };
        let mut references: Vec<_> = self.uses.references.iter().cloned().collect();
        let mut depends_on: Vec<_> = self.depends_on.iter().cloned().collect();
        if let Some(expressions) = provider.map(|provider| &provider.expressions) {
            references.extend(expressions.references.iter().cloned());
            references.sort();
            references.dedup();
            depends_on.extend(expressions.secret_sources().cloned());
            depends_on.sort();
            depends_on.dedup();
        }
        Definition {
            body: body::encode_resource(&type_name, &self.properties, extras),
            type_name,
            references,
            depends_on,
            meta: self.meta.clone(),
        }
    }
}
