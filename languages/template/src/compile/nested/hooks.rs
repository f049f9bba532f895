//! Applies the hooks of a nested template or group.
//!
//! A composite has no action of its own, so its hooks are attached to two placeholders. All
//! contents depend on the *gate*, which is therefore created first and deleted last. The
//! composite's own definition (see `join.rs`) depends on all contents.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::order::dependency_names;
use anneal_definition::value::Entries;
use anneal_definition::{CompiledResource, Fragment, Meta, Reference};

use super::expand::Composite;
use super::join::helper_definition;

/// Suffix of a gate's name. The state machine recognizes gates by the same suffix.
const GATE_SUFFIX: &str = "//hooks";
/// The hooks that are attached to the gate. The composite's own definition has the others.
const GATE_HOOKS: [&str; 3] = ["pre-create", "pre-update", "post-delete"];

impl Composite<'_> {
    /// Returns the gate, if a hook needs one, and makes `contents` depend on the gate. `given`
    /// holds the references in the composite's properties.
    pub(super) fn gate(
        &self,
        contents: &mut [CompiledResource],
        given: &BTreeSet<Reference>,
    ) -> Option<CompiledResource> {
        let meta = self.hooks_where(|hook| GATE_HOOKS.contains(&hook))?;
        let name = format!("{}{GATE_SUFFIX}", self.name);
        let own = format!("{}/", self.name);
        for definition in contents.iter_mut().filter_map(|it| it.definition.as_mut()) {
            if !dependency_names(definition).any(|name| name.starts_with(&own)) {
                definition.depends_on.push(name.clone());
                definition.depends_on.sort();
            }
        }
        let mut after = self.depends_on.clone();
        after.extend(given.iter().map(|reference| reference.resource.clone()));
        let after = after.into_iter().collect();
        let mut definition = helper_definition(Entries::new(), Entries::new(), after);
        definition.meta = meta;
        Some(CompiledResource {
            name,
            fragment: Fragment {
                text: "{}".to_owned(),
                ..Fragment::default()
            },
            definition: Some(definition),
        })
    }

    /// Returns the settings of the composite's own definition, if a hook needs that definition.
    pub(super) fn own_hooks(&self) -> Option<Arc<Meta>> {
        self.hooks_where(|hook| !GATE_HOOKS.contains(&hook))
    }

    fn hooks_where(&self, select: impl Fn(&str) -> bool) -> Option<Arc<Meta>> {
        let hooks = self.meta.hooks.iter().filter(|hook| select(hook));
        let hooks: BTreeSet<String> = hooks.cloned().collect();
        (!hooks.is_empty()).then(|| {
            Arc::new(Meta {
                hooks,
                ..Meta::default()
            })
        })
    }
}
