//! Retains the index of each stack's last compilation, so that the next compilation can leave out
//! unchanged resources.

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use anneal_definition::{CompileIndex, MapCatalog};
use anneal_proto::v1;
use anneal_provider_core::Registry;
use anneal_statemachine::command::{Difference, StackOptions};

use super::Compiler;
use crate::submission::{
    difference::{self, StackDeclaration, is_unchanged},
    reader::{CurrentStack, StackReader},
};

/// A cached index for incremental compilation, with the settings and providers that were in effect
/// when the index was built.
pub(crate) struct CachedIndex {
    index: Arc<dyn CompileIndex>,
    settings: Settings,
    registry: Arc<Registry>,
    catalog: Arc<MapCatalog>,
}

/// Settings that affect how compiled resources become definitions. Incremental compilation is valid
/// only if these settings are unchanged. The template compiler does not see them, so they are
/// compared separately.
#[derive(PartialEq)]
pub(super) struct Settings {
    is_suspended: bool,
    is_delegated: bool,
    policy_version: Option<u64>,
}

impl Settings {
    pub(super) fn new(
        compiler: &Compiler,
        header: &v1::SubmitHeader,
        options: &StackOptions,
    ) -> Self {
        Self {
            is_suspended: options.suspended,
            is_delegated: !header.delegated.is_empty(),
            policy_version: compiler.admission.as_ref().map(|it| it.policy_version),
        }
    }
}

impl Compiler {
    /// Returns the cached compilation index of the revision `base`, provided that the index was
    /// built with the same `settings` and providers.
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

    /// Caches `index` so that the stack's next compilation can be incremental. The cache entry
    /// becomes valid only once `difference` is applied to `base`.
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

/// Returns a key for the hashes in a new index.
pub(super) fn random_seed() -> u64 {
    RandomState::new().hash_one(0_u8)
}

/// Builds the difference after an incremental compilation, in which `declared` omits resources that
/// are known to be unchanged. Only the listed resources are compared with the stored stack.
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
#[cfg(test)]
mod top_level;
