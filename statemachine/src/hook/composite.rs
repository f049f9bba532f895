//! Hooks on *composites*: nested templates and groups, which contain the resources named
//! `COMPOSITE/...`.
//!
//! A composite's hooks are attached to two placeholder resources. The *gate*, `COMPOSITE//hooks`,
//! runs first, because every contained resource depends on it. The resource `COMPOSITE` runs last,
//! because it depends on every contained resource.
//!
//! A placeholder exists only while a hook needs it. Creating a placeholder therefore does not imply
//! that the composite is new: an update may just have added the hook.

use crate::command::Hook;
use crate::id::{ResourceId, StackId};
use crate::level::Feature;
use crate::state::State;

/// The name suffix of a gate, as in `web//hooks`. A gate is an internal resource on which every
/// resource in a group or nested template depends. Pausing the gate at a hook thus pauses the whole
/// group.
const GATE_SUFFIX: &str = "//hooks";

/// Returns the hook at which the resource or composite `name` is waiting, and the resource that the
/// hook is attached to.
pub(crate) fn waiting_hook(
    state: &State,
    stack: StackId,
    name: &str,
) -> Option<(ResourceId, Hook)> {
    let own = state.stacks.get(&stack)?.names.get(name).copied();
    let mut candidates = own.into_iter().chain(gate_of(state, stack, name));
    candidates.find_map(|id| Some((id, state.resource(id).row.hooks.as_deref()?.waiting_at?)))
}

pub(super) fn is_gate(state: &State, id: ResourceId) -> bool {
    state.has(Feature::CompositeHooks) && state.resource(id).row.name.ends_with(GATE_SUFFIX)
}

/// Returns the internal resource `{name}//hooks`, if any. That resource carries the hooks that
/// pause before the contents of the group or nested template `name` change.
fn gate_of(state: &State, stack: StackId, name: &str) -> Option<ResourceId> {
    let names = &state.stack(stack).names;
    let gate = names.get(format!("{name}{GATE_SUFFIX}").as_str()).copied();
    gate.filter(|id| is_gate(state, *id))
}

/// Returns the resources inside a nested template or group. For example, if `placeholder` is `web`
/// or `web//hooks`, returns the resources named `web/*`.
///
/// Omits internal resources, whose names contain `//`. For an ordinary resource, the result is
/// empty.
pub(super) fn contents(state: &State, placeholder: ResourceId) -> impl Iterator<Item = ResourceId> {
    let row = &state.resource(placeholder).row;
    let composite = row.name.strip_suffix(GATE_SUFFIX).unwrap_or(&row.name);
    let is_enabled = state.has(Feature::CompositeHooks);
    state
        .resources_inside(row.stack, composite)
        .take_while(move |_| is_enabled)
        .filter(|(name, _)| !name.contains("//"))
        .map(|(_, id)| id)
}

/// Returns the removed resources whose deletion waits for the `pre-update` hook of `id`. The result
/// is empty unless `id` is a gate.
pub(super) fn removed_contents(state: &State, id: ResourceId) -> Vec<ResourceId> {
    if !is_gate(state, id) {
        return Vec::new();
    }
    let is_removed = |id: &ResourceId| state.resource(*id).definition().is_none();
    contents(state, id).filter(is_removed).collect()
}

/// Returns whether the resource is inside a nested template or group whose `pre-update` hook has
/// not been cleared.
///
/// Only deletions need this check. Resources that are still in the template already wait for the
/// hook through a dependency on `GROUP//hooks`.
pub(crate) fn awaits_enclosing_update(state: &State, id: ResourceId) -> bool {
    let row = &state.resource(id).row;
    if state.stack(row.stack).hooked.is_empty() {
        return false;
    }
    let composites = row.name.match_indices('/').map(|(end, _)| &row.name[..end]);
    let gates = composites.filter_map(|name| gate_of(state, row.stack, name));
    !row.name.contains("//")
        && gates.map(|gate| state.resource(gate)).any(|gate| {
            let hooks = gate.row.hooks.as_deref();
            gate.definition().is_some()
                && hooks.is_some_and(|hooks| hooks.pending.contains(Hook::PreUpdate))
        })
}
