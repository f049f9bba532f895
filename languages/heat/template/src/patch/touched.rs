//! Finds the resources that a patch affects without mentioning them, and that must therefore be
//! recompiled.
//!
//! A resource is affected in three cases. The resource uses a changed parameter. One of its
//! dependencies changes type or becomes disabled. Or the resource may have an implicit dependency
//! on a removed resource.

use std::collections::BTreeSet;

use anneal_definition::problem::Collector;
use anneal_definition::{Files, ParameterValues};

use super::document::PatchDocument;
use super::{PatchedStack, StoredFragment, read, wrap_in_map};
use crate::compile::resource::ResourceKind;
use crate::parameter::Parameters;

#[derive(Default)]
pub(super) struct AffectedResources {
    pub(super) names: BTreeSet<String>,
    pub(super) fragments: Vec<StoredFragment>,
}

impl AffectedResources {
    pub(super) fn collect(
        stack: &PatchedStack<'_>,
        document: &PatchDocument<'_>,
        parameters: &Parameters,
        old_values: &ParameterValues,
        collector: &mut Collector,
    ) -> Option<Self> {
        let mut touched = Self::default();
        let set: BTreeSet<&str> = document
            .resources
            .iter()
            .map(|entry| entry.name())
            .collect();
        let stays = |name: &String| {
            !set.contains(name.as_str()) && !document.removed.contains_key(name.as_str())
        };
        let mut open: Vec<String> = Vec::new();
        for name in parameters.names() {
            let changed = match (parameters.get(name).flatten(), old_values.get(name)) {
                (Some(new), Some(old)) => new.value != old.value || new.hidden != old.hidden,
                (Some(_), None) => true,
                (None, _) => false,
            };
            if changed {
                open.extend(
                    stack
                        .input
                        .view
                        .users_of_parameter(name)
                        .into_iter()
                        .filter(stays),
                );
            }
        }
        // If an implicit dependency rule targets the type of a removed resource, recompile that
        // resource's dependents. Recompiling drops their implicit dependencies on the resource.
        let is_implicit_target = |name: &&&str| {
            let removed = stack.input.view.type_of(name);
            removed.is_some_and(|type_name| stack.rules.can_be_dependency(&type_name))
        };
        for name in document.removed.keys().filter(is_implicit_target) {
            let dependents = stack.input.view.dependents_of(name);
            open.extend(dependents.into_iter().filter(stays));
        }
        // Discard diagnostics here. This pass only needs each resource's type and whether the
        // resource is enabled; problems are reported later, when the resource is compiled.
        let mut silent = Collector::new(0);
        let source = silent.source("");
        let mut compiler = stack.compiler(&mut silent, source);
        for entry in &document.resources {
            let outline = compiler.outline(*entry, stack.scope);
            if changes_dependents(stack, outline.name, &outline.state) {
                open.extend(
                    stack
                        .input
                        .view
                        .dependents_of(outline.name)
                        .into_iter()
                        .filter(stays),
                );
            }
        }
        while let Some(name) = open.pop() {
            if !touched.names.insert(name.clone()) {
                continue;
            }
            let Some(fragment) = stack.input.view.fragment(&name) else {
                continue;
            };
            let text = wrap_in_map(&name, &fragment.text);
            let tree = read(&text, stack.stored, stack.scope.limits, collector)?;
            let files: Files = fragment
                .files
                .into_iter()
                .map(|file| (file.path, file.content))
                .collect();
            let stored = StoredFragment { tree, files };
            let outline = compiler.outline(stored.entry(), stack.scope);
            if changes_dependents(stack, &name, &outline.state) {
                open.extend(
                    stack
                        .input
                        .view
                        .dependents_of(&name)
                        .into_iter()
                        .filter(stays),
                );
            }
            drop(outline);
            touched.fragments.push(stored);
        }
        touched
            .fragments
            .sort_by(|a, b| a.entry().name().cmp(b.entry().name()));
        Some(touched)
    }
}

/// Returns whether the patch changes the resource `name` in a way that can break references to it.
/// That is the case if the resource changes type, becomes disabled, or becomes a nested template or
/// group.
fn changes_dependents(stack: &PatchedStack<'_>, name: &str, state: &ResourceKind<'_>) -> bool {
    let Some(before) = stack.input.view.type_of(name) else {
        return false;
    };
    match state {
        ResourceKind::Invalid => false,
        ResourceKind::Disabled | ResourceKind::Composite(_) => true,
        ResourceKind::Defined { type_name, .. } => **type_name != *before,
    }
}
