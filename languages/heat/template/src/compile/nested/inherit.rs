//! Passes the dependencies and policies of a nested template or group on to its resources.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::nested::RESOLVER_SUFFIX;
use anneal_definition::order::dependency_names;
use anneal_definition::{
    CompiledResource, Definition, DeletionPolicy, Meta, Placement, Reference, TypeSchema, budget,
};

use super::cost::names_bytes;
use super::expand::Composite;
use crate::compile::ignore_changes;
use crate::compile::resource::ResourceCompiler;
use crate::literal::Reporter;

impl Composite<'_> {
    /// Makes `resources` inherit the dependencies and policies of this nested template or group.
    /// Returns the dependencies that apply to all of them.
    ///
    /// `given` holds the references passed in as properties, such as `{get_resource: net}`. If some
    /// nested resources use that value, only they depend on `net`. If none does, they all depend on
    /// `net`, as in Heat.
    ///
    /// `resources` lacks any resources that incremental compilation skipped. `skipped` lists the
    /// names that those resources reference.
    pub(super) fn bind<'s>(
        &self,
        resources: &mut [CompiledResource],
        given: &BTreeSet<Reference>,
        skipped: impl Iterator<Item = &'s String>,
    ) -> BTreeSet<String> {
        let definitions = resources.iter().filter_map(|it| it.definition.as_ref());
        let given: BTreeSet<&String> = given.iter().map(|given| &given.resource).collect();
        let mut used: BTreeSet<&String> = definitions
            .flat_map(|definition| definition.references.iter())
            .map(|reference| &reference.resource)
            .filter(|name| given.contains(name))
            .collect();
        used.extend(skipped.filter_map(|name| given.get(name).copied()));
        let unused = given.difference(&used).copied();
        let before: BTreeSet<String> = unused.chain(&self.depends_on).cloned().collect();
        let is_plain = *self.meta == Meta::default();
        if before.is_empty() && is_plain {
            return before;
        }
        let own = format!("{}/", self.name);
        let bytes = names_bytes(&before);
        for resource in resources {
            let Some(definition) = &mut resource.definition else {
                continue;
            };
            // Add the inherited dependencies, unless the resource depends on a sibling and so
            // already inherits them transitively.
            if !dependency_names(definition).any(|name| name.starts_with(&own)) {
                if budget::retain(bytes).is_err() {
                    break;
                }
                let names = definition
                    .depends_on
                    .drain(..)
                    .chain(before.iter().cloned());
                definition.depends_on = names.collect::<BTreeSet<_>>().into_iter().collect();
            }
            if !is_plain {
                inherit(definition, &self.meta, is_helper(&resource.name));
            }
        }
        before
    }
}

impl ResourceCompiler<'_, '_> {
    /// Checks the `ignore_changes` of a nested template or group, and reports each path that
    /// matches no property of the nested `resources`.
    ///
    /// Reports nothing if some resources are disabled or not expanded yet, because the path could
    /// be meant for them.
    pub(super) fn check_inherited_paths(
        &mut self,
        composite: &Composite<'_>,
        resources: &[CompiledResource],
    ) {
        let names = ignore_changes::property_names(&composite.meta.ignore_changes);
        if names.is_empty() {
            return;
        }
        let is_incomplete = |it: &CompiledResource| {
            it.name.ends_with(RESOLVER_SUFFIX) || (it.definition.is_none() && !it.fragment.nests)
        };
        let contents = resources.iter().filter(|it| !is_helper(&it.name));
        let definitions = contents.filter_map(|it| it.definition.as_ref());
        let types: BTreeSet<&str> = definitions.map(|it| &*it.type_name).collect();
        let catalog = self.context.catalog;
        let schemas = types.iter().filter_map(|name| catalog.resource_type(name));
        let schemas: Vec<&TypeSchema> = schemas.collect();
        let own = format!("{}{RESOLVER_SUFFIX}", composite.name);
        let mut others = resources.iter().filter(|it| it.name != own);
        if schemas.is_empty()
            || schemas.iter().any(|it| it.any_property)
            || others.any(is_incomplete)
        {
            return;
        }
        let known = schemas.iter().flat_map(|it| it.properties.keys());
        let known: BTreeSet<&str> = known.map(String::as_str).collect();
        let entry = composite.entry;
        let node = entry.value.get("ignore_changes").unwrap_or(entry.key);
        let mut reporter = Reporter {
            collector: self.collector,
            source: self.source,
        };
        for name in names.iter().filter(|name| !known.contains(name.as_str())) {
            let path = format!("resources.{}.ignore_changes", entry.name());
            let category = "nested resource property";
            reporter.unknown(node, path, category, name, known.iter().copied());
        }
    }
}

/// Returns whether the compiler added the resource, for example as a pause between batches.
fn is_helper(name: &str) -> bool {
    name.contains("//")
}

/// Applies the enclosing resource's policies. `protect`, `retain` and `ignore_changes` always
/// apply; the other policies apply only if the definition does not set its own.
fn inherit(definition: &mut Definition, outer: &Meta, is_helper: bool) {
    let mut meta = Meta::clone(&definition.meta);
    if outer.deletion_policy == DeletionPolicy::Retain {
        meta.deletion_policy = DeletionPolicy::Retain;
    }
    if meta.placement == Placement::default() {
        meta.placement = outer.placement.clone();
    }
    meta.protect |= outer.protect;
    meta.drift = meta.drift.or(outer.drift);
    meta.timeout_ms = meta.timeout_ms.or(outer.timeout_ms);
    meta.allow_destructive_repair = meta
        .allow_destructive_repair
        .or(outer.allow_destructive_repair);
    // Generated resources, such as the pauses between batches, do not inherit `stateful`,
    // `ignore_changes` or `restricted_actions`. They hold no data, and must be free to change
    // whenever their template or group changes.
    if !is_helper {
        meta.stateful = meta.stateful.or(outer.stateful);
        meta.ignore_changes
            .extend(outer.ignore_changes.iter().cloned());
        // Replacing a nested resource counts as updating the enclosing template or group. If
        // `update` is restricted there, restrict both `update` and `replace` here.
        if outer.restricted_actions.contains("update") {
            let both = ["update", "replace"].map(str::to_owned);
            meta.restricted_actions.extend(both);
        }
    }
    if meta != *definition.meta {
        definition.meta = Arc::new(meta);
    }
}
