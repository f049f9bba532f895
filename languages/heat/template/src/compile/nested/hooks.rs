//! Applies hooks, such as `pre-create`, to a nested template or group.
//!
//! A hook pauses an action on a resource, but a template or group has no actions of its own. The
//! hooks are therefore attached to two generated resources.
//!
//! The first, the *gate*, is created before all nested resources and deleted after them. The second
//! represents the template or group itself (see `join.rs`), and depends on all nested resources.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::order::dependency_names;
use anneal_definition::value::Entries;
use anneal_definition::{CompiledResource, Fragment, Meta, Reference};

use super::expand::Composite;
use super::join::helper_definition;

/// Name suffix of a *gate*: a generated resource that blocks the contents of a nested template or
/// group until its hooks are cleared. Must match the suffix by which the state machine recognizes
/// gates.
const GATE_SUFFIX: &str = "//hooks";
/// The hooks that are attached to the gate (see the module documentation). Other hooks are attached
/// to the resource that represents the template or group itself.
const GATE_HOOKS: [&str; 3] = ["pre-create", "pre-update", "post-delete"];

impl Composite<'_> {
    /// Builds the *gate* for this nested template or group: a generated resource that carries the
    /// hooks listed in `GATE_HOOKS`. Makes the nested resources (`contents`) wait for the gate.
    /// Returns `None` if no such hook is set.
    ///
    /// `given` holds the resource references in the properties of the template or group.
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

    /// Returns a `Meta` with the hooks that are not in `GATE_HOOKS`, or `None` if there are none.
    /// These hooks apply to the resource that represents the nested template or group itself.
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
