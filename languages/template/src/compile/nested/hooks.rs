//! Applies the hooks of a nested template or group.
//!
//! A hook pauses an action, but a nested template or group has no action of its own. Its hooks are
//! therefore attached to two placeholder resources. All nested resources depend on the first, the
//! *gate*, which is thus created first and deleted last. The second represents the template or
//! group itself (see `join.rs`), and depends on all nested resources.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::order::dependency_names;
use anneal_definition::value::Entries;
use anneal_definition::{CompiledResource, Fragment, Meta, Reference};

use super::expand::Composite;
use super::join::helper_definition;

/// Name suffix of a gate: the placeholder resource that holds back a nested template or group until
/// its hooks are cleared. The state machine recognizes gates by the same suffix.
const GATE_SUFFIX: &str = "//hooks";
/// The hooks that pause the gate resource, on which all nested resources depend. All other hooks
/// pause the resource that represents the template or group as a whole.
const GATE_HOOKS: [&str; 3] = ["pre-create", "pre-update", "post-delete"];

impl Composite<'_> {
    /// Builds the gate: a placeholder resource that carries the composite's `GATE_HOOKS`. Makes
    /// `contents` depend on the gate. Returns `None` if the composite has no such hook. `given`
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

    /// Returns settings with the composite's hooks other than `GATE_HOOKS`, or `None` if it has no
    /// such hooks. These hooks are attached to the resource that represents the composite itself.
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
