//! Passes the dependencies and policies of a nested template or group on to its resources.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::order::dependency_names;
use anneal_definition::{
    CompiledResource, Definition, DeletionPolicy, Meta, Placement, Reference, budget,
};

use super::cost::names_bytes;
use super::expand::Composite;

impl Composite<'_> {
    /// Applies the dependencies and policies of this template or group to its `resources`, and
    /// returns the dependencies that all of them share.
    ///
    /// `given` holds the references in the composite's own properties. If a nested resource uses
    /// such a reference, it already depends on the target. If none does, all nested resources are
    /// made to depend on the target, as in Heat.
    pub(super) fn bind(
        &self,
        resources: &mut [CompiledResource],
        given: &BTreeSet<Reference>,
    ) -> BTreeSet<String> {
        let definitions = resources.iter().filter_map(|it| it.definition.as_ref());
        let given: BTreeSet<&String> = given.iter().map(|given| &given.resource).collect();
        let used: BTreeSet<&String> = definitions
            .flat_map(|definition| definition.references.iter())
            .map(|reference| &reference.resource)
            .filter(|name| given.contains(name))
            .collect();
        let unused = given.difference(&used).copied();
        let before: BTreeSet<String> = unused.chain(&self.depends_on).cloned().collect();
        let is_plain = *self.meta == Meta::default();
        if before.is_empty() && is_plain {
            return before;
        }
        let own = format!("{}/", self.name);
        let bytes = names_bytes(&before);
        for definition in resources.iter_mut().filter_map(|it| it.definition.as_mut()) {
            // A resource that depends on a sibling gets these dependencies transitively.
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
                inherit(definition, &self.meta);
            }
        }
        before
    }
}

/// Applies the enclosing resource's policies. `protect` and `retain` always apply; the other
/// policies apply only if the definition does not set its own.
fn inherit(definition: &mut Definition, outer: &Meta) {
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
    if meta != *definition.meta {
        definition.meta = Arc::new(meta);
    }
}
