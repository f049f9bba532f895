//! Retains the index of each stack's last compilation, so that the next compilation can leave out
//! unchanged group members and nested templates.

use std::sync::Arc;

use anneal_definition::{CompileIndex, MapCatalog};
use anneal_proto::v1;
use anneal_provider::Registry;
use anneal_statemachine::command::{Difference, StackOptions};

use super::Compiler;
use crate::submit::{
    difference::{self, StackDeclaration, is_unchanged},
    reader::{CurrentStack, StackReader},
};

/// An index, and the settings under which its resources were defined and validated.
pub(crate) struct CachedIndex {
    index: Arc<dyn CompileIndex>,
    settings: Settings,
    registry: Arc<Registry>,
    catalog: Arc<MapCatalog>,
}

/// The inputs of a definition that the front end does not see.
#[derive(PartialEq)]
pub(super) struct Settings {
    feature_level: u32,
    is_suspended: bool,
    is_delegated: bool,
}

impl Settings {
    pub(super) fn new(
        feature_level: u32,
        header: &v1::SubmitHeader,
        options: &StackOptions,
    ) -> Self {
        Self {
            feature_level,
            is_suspended: options.suspended,
            is_delegated: !header.delegated.is_empty(),
        }
    }
}

impl Compiler {
    /// Returns the index that describes `base`, if a compilation with `settings` may use that index.
    pub(super) fn cached_index(
        &self,
        stored: &dyn StackReader,
        header: &v1::SubmitHeader,
        base: Option<&CurrentStack>,
        settings: &Settings,
    ) -> Option<Arc<dyn CompileIndex>> {
        let cached = self.indexes.get(header, stored, base?)?;
        let is_usable = cached.settings == *settings
            && Arc::ptr_eq(&cached.registry, &self.registry)
            && Arc::ptr_eq(&cached.catalog, &self.catalog);
        is_usable.then(|| Arc::clone(&cached.index))
    }

    /// Retains `index` in case `difference` is applied to `base`.
    pub(super) fn offer_index(
        &self,
        header: &v1::SubmitHeader,
        base: Option<&CurrentStack>,
        difference: &Difference,
        index: Arc<dyn CompileIndex>,
        settings: Settings,
    ) {
        let bytes = index.bytes();
        let cached = Arc::new(CachedIndex {
            index,
            settings,
            registry: Arc::clone(&self.registry),
            catalog: Arc::clone(&self.catalog),
        });
        self.indexes.offer(header, base, difference, cached, bytes);
    }
}

/// Returns the difference for a declaration that leaves out unchanged resources. Reads only the
/// resources that `declared` lists.
pub(super) fn partial_difference(
    stored: &dyn StackReader,
    current: &CurrentStack,
    mut declared: StackDeclaration,
    removed: Vec<String>,
) -> Difference {
    declared.resources.retain(|set| {
        let desired = stored.desired(current.id, &set.name);
        !desired.is_some_and(|desired| is_unchanged(&desired, set))
    });
    let removed = removed.into_iter().map(Into::into).collect();
    difference::of_changes(current, declared, removed)
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
