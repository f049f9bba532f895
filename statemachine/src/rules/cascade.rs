//! Cascading deletes: deleting dependents when an object is deleted before its replacement is
//! created.
//!
//! A dependent that cannot be updated in place must be replaced too. Such dependents are deleted
//! first, transitively, and recreated after the replacement. The order matters because deleting a
//! dependent may require the old object to still exist.

use crate::context::ApplyContext;
use crate::hook;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::level::Feature;
use crate::permit::is_protected;
use crate::row::{Action, InstanceRow};
use crate::rules::delete::{deletes_before_create, is_retained};
use crate::rules::order::is_deleted_first;
use crate::rules::settle::has_desired_fingerprint;
use crate::state::State;
use std::collections::BTreeSet;

/// If this instance must be deleted because one of its dependencies is being replaced, returns that
/// dependency.
pub(crate) fn cascade_source(state: &State, id: InstanceId) -> Option<ResourceId> {
    let row = &state.instance(id).row;
    let owner = state.resource(row.resource);
    let early_deletes = &state.stack(owner.row.stack).early_deletes;
    if early_deletes.is_empty() || !is_idle_or_deleting(row) || !requires_replacement(state, id) {
        return None;
    }
    let is_kept_by_plan = state.is_left_alone(id) && state.wanted_unless_cascaded(id);
    if is_kept_by_plan || state.deferral(id).is_some() {
        return None;
    }
    let cause = cascade_cause(state, id)?;
    let may_delete = is_obsolete(state, id)
        || !(is_exempt_from_cascade(state, row.resource) || is_up_to_date(state, id));
    (may_delete && !is_never_deleted(state, id)).then(|| state.instance(cause).row.resource)
}

/// Returns the first dependency whose early deletion affects the instance.
fn cascade_cause(state: &State, id: InstanceId) -> Option<InstanceId> {
    early_dependencies(state, id).find(|required| is_affected_by(state, id, *required))
}

/// Returns the instance's dependencies that are in its stack's `early_deletes`, in ascending order.
/// Either set can hold the whole stack, so the search skips ahead in both.
fn early_dependencies(state: &State, id: InstanceId) -> impl Iterator<Item = InstanceId> {
    let requires = &state.instance(id).row.requires;
    let early_deletes = &state.stack(state.stack_of(id)).early_deletes;
    let mut from = InstanceId(0);
    std::iter::from_fn(move || {
        loop {
            let required = *requires.range(from..=InstanceId(u64::MAX)).next()?;
            from = *early_deletes.range(required..).next()?;
            if from == required {
                from = InstanceId(required.0 + 1);
                return Some(required);
            }
        }
    })
}

/// Returns whether the instance is deleted anyway, or uses a value of its dependency `required`.
fn is_affected_by(state: &State, id: InstanceId, required: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let name = &state
        .resource(state.instance(required).row.resource)
        .row
        .name;
    let desired = state.resource(row.resource).definition();
    let mut definitions = desired.into_iter().chain([row.definition]);
    is_obsolete(state, id)
        || definitions.any(|digest| state.catalogue.definition(digest).refers_to(name))
}

/// Returns whether the instance's object is deleted whether or not a cascade reaches the instance.
fn is_obsolete(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    // A delete attempt may leave the object unusable. Do not assume so while the first attempt is
    // still assigned, because the engine may not have called the provider yet.
    let is_first = row.in_flight().is_some_and(|flight| flight.first_delete);
    let is_broken = row.tainted || (row.delete_begun && !is_first);
    !row.is_current() || state.resource(row.resource).definition().is_none() || is_broken
}

/// Returns whether the object exists, and no action other than its deletion is running.
fn is_idle_or_deleting(row: &InstanceRow) -> bool {
    let action = row.in_flight().map(|assignment| assignment.action);
    row.is_present() || action == Some(Action::Delete)
}

/// Returns whether the instance's object is retained, externally managed or missing, and therefore
/// never deleted.
pub(crate) fn is_never_deleted(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let is_set_aside = !row.is_current() && row.consent.is_missing;
    is_retained(state, id) || row.traits.is_reference() || is_set_aside
}

/// Returns whether the pending change requires a new object, either because the type cannot be
/// updated in place or because the provider requested a replacement.
fn requires_replacement(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    // Prefer the resource's `replace_only` flag to the instance's older copy. The type may have
    // gained support for in-place updates since the object was created.
    let same_type = |digest: &_| state.type_name(*digest) == state.type_name(row.definition);
    match resource.definition().filter(same_type) {
        _ if row.cascade_replace => true,
        Some(_) if row.is_current() => resource.traits().replace_only,
        _ => row.traits.replace_only,
    }
}

/// Returns whether the resource must not be deleted along with a replaced dependency. This is the
/// case if replacing the resource is forbidden, if it is paused at a hook, or if it has yet to pass
/// its `pre-update` hook.
fn is_exempt_from_cascade(state: &State, id: ResourceId) -> bool {
    is_irreplaceable(state, id) || hook::delays_update(state, id)
}

pub(crate) fn is_irreplaceable(state: &State, id: ResourceId) -> bool {
    let policy = state.resource(id).policy();
    is_protected(state, id) || policy.is_some_and(|policy| policy.restricted.replace)
}

/// Returns the resource name of the first instance in `ids` that must not be replaced.
pub(crate) fn first_irreplaceable<'s>(state: &'s State, ids: &[InstanceId]) -> Option<&'s Text> {
    let instances = ids.iter().filter_map(|id| state.instances.get(id));
    let mut owners = instances.map(|instance| instance.row.resource);
    let first = owners.find(|owner| is_irreplaceable(state, *owner))?;
    Some(&state.resource(first).row.name)
}

/// Returns whether the instance's dependencies are settled and its fingerprint is up to date, so
/// that no replacement is needed.
fn is_up_to_date(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    state.resource(row.resource).unsettled == 0 && has_desired_fingerprint(state, id)
}

/// Returns whether the instance has `cascade_replace` set, or a later log entry will set the flag.
fn is_flagged(state: &State, id: InstanceId) -> bool {
    state.instance(id).row.cascade_replace || state.deferral(id) == Some(true)
}

/// Returns the direct and indirect dependencies of `dependents` that are being replaced. Any of
/// them may be the reason why a dependent has `cascade_replace` set.
///
/// Omits replacements that can no longer be undone.
fn replaced_dependencies(state: &State, dependents: BTreeSet<InstanceId>) -> BTreeSet<InstanceId> {
    let (mut pending, mut seen) = (Vec::from_iter(dependents.iter().copied()), dependents);
    let mut replaced = BTreeSet::new();
    while let Some(id) = pending.pop() {
        let dependency = state.instance(id).row.requires.iter();
        for dependency in dependency.filter(|dependency| seen.insert(**dependency)) {
            let row = &state.instance(*dependency).row;
            if is_flagged(state, *dependency) {
                pending.push(*dependency);
            }
            let owner = state.resource(row.resource);
            let is_absent = |successor| state.instance(successor).row.is_absent();
            let is_replaced = owner.definition().is_some() && owner.current.is_none_or(is_absent);
            let is_newest = owner.deposed().next_back() == Some(*dependency);
            if row.is_delete_first() && row.is_restorable() && is_replaced && is_newest {
                replaced.insert(*dependency);
            }
        }
    }
    replaced
}

/// Returns the direct and indirect dependents of `id`. A dependent that fails `filter` is skipped,
/// and the walk does not continue through it.
fn find_dependents(
    state: &State,
    id: InstanceId,
    filter: impl Fn(&State, InstanceId) -> bool,
) -> BTreeSet<InstanceId> {
    let (mut pending, mut found) = (vec![id], BTreeSet::new());
    while let Some(dependency) = pending.pop() {
        let is_new = |dependent: &InstanceId| filter(state, *dependent) && found.insert(*dependent);
        pending.extend(state.requirers_of(dependency).filter(is_new));
    }
    found
}

impl ApplyContext<'_> {
    /// Flags the dependents in `cascade` with `cascade_replace`, so that they are replaced along
    /// with `id`. Applies only if `id` is deleted before its replacement is created.
    ///
    /// An instance is flagged only if it depends on `id`, either directly or through other
    /// instances in `cascade`.
    pub(crate) fn start_cascade(&mut self, id: InstanceId, cascade: &[InstanceId]) {
        if !cascade.is_empty() && self.state.instance(id).row.may_delete_before_create() {
            let cascade: BTreeSet<&InstanceId> = cascade.iter().collect();
            let found = find_dependents(self.state, id, |state, dependent| {
                cascade.contains(&dependent) && state.instance(dependent).row.is_current()
            });
            for dependent in found {
                if self.admit_examination(dependent) {
                    self.set_cascade_replace(dependent, true);
                } else {
                    self.defer_instance(dependent, true);
                }
            }
        }
    }

    /// Called when the replacement of `id` is cancelled. Clears `cascade_replace` on the instance
    /// and on its direct and indirect dependents.
    ///
    /// Returns the other instances whose replacements may need the same dependents to be deleted.
    /// The caller must cancel those replacements too.
    pub(crate) fn cancel_cascade(&mut self, id: InstanceId) -> BTreeSet<InstanceId> {
        self.set_cascade_replace(id, false);
        let spared = find_dependents(self.state, id, is_flagged);
        for dependent in &spared {
            self.set_cascade_replace(*dependent, false);
        }
        replaced_dependencies(self.state, spared)
    }

    /// Recomputes the instance's role in delete-first replacements.
    ///
    /// Sets `cascade_delete` if the instance must be deleted because a dependency is being
    /// replaced. Adds the instance to `early_deletes` if it is deleted before its own replacement
    /// is created.
    pub(crate) fn update_cascade(&mut self, id: InstanceId) {
        let cascades = cascade_source(self.state, id).is_some()
            || (is_deleted_first(self.state, id)
                && is_idle_or_deleting(&self.state.instance(id).row));
        let instance = self.state.instance_mut(id);
        if instance.cascade_delete != cascades {
            instance.cascade_delete = cascades;
            let owner = instance.row.resource;
            self.enqueue(owner);
            self.wake_early_deletions(id);
        }
        // Listing an instance in `early_deletes` causes dependents to be deleted before it. That is
        // pointless for a retained or externally managed object, which is never deleted.
        let deletes_before_create =
            deletes_before_create(self.state, id) && !is_never_deleted(self.state, id);
        let stack = self.state.stack_of(id);
        let list = &mut self.state.stack_mut(stack).early_deletes;
        let has_changed = if deletes_before_create {
            list.insert(id)
        } else {
            list.remove(&id)
        };
        if has_changed && deletes_before_create {
            self.wake_caused_deletions(id);
        } else if has_changed {
            self.wake_cascade_dependents(id);
        }
    }

    /// Like `wake_cascade_dependents`, but skips a dependent whose cascade has another cause.
    /// Evaluating a dependent takes time in proportion to its dependencies, so it must not be
    /// repeated for each of them.
    pub(crate) fn wake_caused_deletions(&mut self, id: InstanceId) {
        self.wake_replaceable_dependents(id, |state, dependent| {
            !state.has(Feature::DeferredInstances)
                || state.instance(dependent).row.requires.len() == 1
                || (is_affected_by(state, dependent, id)
                    && cascade_cause(state, dependent) == Some(id))
        });
    }

    /// Re-evaluates the dependents that might have to be deleted along with this instance.
    pub(crate) fn wake_cascade_dependents(&mut self, id: InstanceId) {
        self.wake_replaceable_dependents(id, |_, _| true);
    }

    fn wake_replaceable_dependents(
        &mut self,
        id: InstanceId,
        filter: impl Fn(&State, InstanceId) -> bool,
    ) {
        let state = &*self.state;
        let is_affected = |dependent: &InstanceId| {
            requires_replacement(state, *dependent) && filter(state, *dependent)
        };
        let affected: Vec<InstanceId> = state.requirers_of(id).filter(is_affected).collect();
        let stack = self.state.stack(self.state.stack_of(id));
        // Only an early deletion can draw another dependent into a cascade.
        let is_deleted_early = stack.early_deletes.contains(&id);
        for requirer in affected {
            self.examine(requirer, is_deleted_early);
        }
    }

    /// Re-evaluates the stack's cascading deletes after its protection settings or approvals have
    /// changed.
    ///
    /// When an object is deleted ahead of its replacement, some of its dependents must be deleted
    /// too. Protection and approvals decide whether that is allowed, so those dependents are
    /// checked again.
    pub(crate) fn wake_cascades(&mut self, id: StackId) {
        let early_deletes = self.state.stack(id).early_deletes.clone();
        for instance in early_deletes {
            self.wake_cascade_dependents(instance);
        }
    }
}

/// Returns whether the resource has a dependency that is being deleted and then recreated. If
/// so, the resource may have to be deleted too.
pub(crate) fn may_cascade_delete(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let early_deletes = &state.stack(resource.row.stack).early_deletes;
    let current = resource.current.filter(|_| !early_deletes.is_empty());
    current.is_some_and(|current| early_dependencies(state, current).next().is_some())
}
