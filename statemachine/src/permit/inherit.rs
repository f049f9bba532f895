//! Extends a change to the dependents whose inputs it changes.
//!
//! An instance records what kind of change last altered its attribute values. A dependent derives
//! its own grant from that record once its dependencies have settled. A submission thus needs no
//! row for each dependent, and no graph traversal.

use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::permit::{is_failed_create, is_unproven_leftover, legacy, live_grant};
use crate::row::{ActionSet, Grant, GrantSource, Origin};
use crate::state::State;
use std::cell::LazyCell;

/// Every permit to replace an object.
pub(crate) const REPLACEMENTS: ActionSet = ActionSet::REPLACE
    .union(ActionSet::REPLACE_IF_EDITED)
    .union(ActionSet::DESPITE_DRIFT);

/// Returns the dependencies of resource `id` whose attributes were last changed by `origin`, after
/// log index `since`. Omits dependencies whose values the resource does not use.
pub(super) fn changed_inputs(
    state: &State,
    id: ResourceId,
    origin: Origin,
    since: u64,
) -> impl Iterator<Item = ResourceId> {
    let resource = state.resource(id);
    // An input is a resource whose values the old or the new definition uses, which excludes plain
    // `depends_on` entries. During a replacement, the old definition may be on a deposed instance.
    let definitions = LazyCell::new(move || {
        let replaced = resource.deposed().filter(|_| resource.current.is_none());
        let instances = resource.current.into_iter().chain(replaced);
        let applied = instances.map(|id| state.instance(id).row.definition);
        let digests = applied.chain(resource.definition());
        let entries = digests.map(|digest| state.catalogue.definition(digest));
        Vec::from_iter(entries.filter(|entry| !entry.references.is_empty()))
    });
    let requires = &resource.row.requires;
    let has_no_inputs = requires.len() > state.max_inline_edges() && definitions.is_empty();
    let candidates = if has_no_inputs { &[][..] } else { requires };
    candidates.iter().filter_map(move |required| {
        let dependency = state.resource(*required);
        let instance = state.instance(dependency.current?);
        let cause = instance.row.consent.outputs_changed?;
        (cause.origin() == origin
            && cause.index() > since
            && (definitions.iter()).any(|entry| entry.refers_to(&dependency.row.name)))
        .then_some(*required)
    })
}

/// Returns the log index up to which changes permit nothing, because the stack has converged or
/// applied a plan since.
fn inherits_after(state: &State, id: ResourceId) -> u64 {
    let stack = &state.stack(state.resource(id).row.stack).row;
    stack.permits.expired_at.max(stack.consent.planned_at)
}

/// Returns the resource's grant, extended by the changes to its inputs. `index` is the current log
/// index.
pub(crate) fn effective_grant(state: &State, id: ResourceId, index: u64) -> Option<Grant> {
    let own = live_grant(state, id);
    if state.resource(id).row.requires.is_empty() {
        return own;
    }
    let current = state.resource(id).current.map(|id| &state.instance(id).row);
    // A create that is batched behind its dependencies sees their values change after its
    // assignment. That change must not permit a second create.
    if current.is_some_and(|row| row.may_exist() && !row.seen_present && !row.tainted) {
        return own;
    }
    let since = inherits_after(state, id).max(own.map_or(0, Grant::index));
    let has_changed = |origin| changed_inputs(state, id, origin, since).next().is_some();
    let mut grant = own;
    if has_changed(Origin::Automatic) {
        if let Some(planned) = own
            && planned.source() == GrantSource::Plan
            && is_changed_only_by_repair(state, id)
        {
            let rest = ActionSet::DELETE.when(planned.allows(ActionSet::DELETE));
            grant = Some(planned.with_actions(rest));
        }
        grant = Some(after_automatic_change(state, id, grant, index));
    }
    if has_changed(Origin::Submission) {
        let extended = after_submitted_dependency(state, id, grant, index);
        let unused = grant.map_or(ActionSet::NONE, Grant::actions) | ActionSet::UPDATE;
        let has_failed = current.is_some_and(is_failed_create);
        grant = Some(if has_failed {
            extended.with_actions(unused)
        } else {
            extended
        });
    }
    grant
}

/// Returns whether the plan turned out to have no work for the resource, so that only a drift repair
/// that began after the plan can have changed the resource's inputs.
fn is_changed_only_by_repair(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let stack = &state.stack(resource.row.stack).row;
    let is_untouched = |current: InstanceId| {
        let row = &state.instance(current).row;
        resource.definition() == Some(row.definition)
            && row.fingerprint.is_some()
            && row.drift.is_none()
            && state.wanted(current)
    };
    let has_planned_input = || {
        changed_inputs(state, id, Origin::Plan, stack.permits.expired_at)
            .next()
            .is_some()
    };
    state.has(Feature::RepairsDropUnusedPermits)
        && stack.consent.drifted_at > stack.consent.planned_at
        && resource.unsettled == 0
        && resource.current.is_some_and(is_untouched)
        && !has_planned_input()
}

/// Extends `before` for a change to the resource's inputs that no user requested.
pub(crate) fn after_automatic_change(
    state: &State,
    id: ResourceId,
    before: Option<Grant>,
    index: u64,
) -> Grant {
    let stack = state.resource(id).row.stack;
    if !state.stack(stack).row.permits.is_undoing {
        return after_drift(before, index);
    }
    // The failed change's permit to replace does not cover a replacement that the rollback causes.
    let is_undone =
        |grant: Grant| matches!(grant.source(), GrantSource::Submission | GrantSource::Plan);
    let revoked = REPLACEMENTS.when(before.is_some_and(is_undone));
    let actions = before.map_or(ActionSet::NONE, Grant::actions) - revoked;
    let actions = actions | ActionSet::UPDATE | undoable(state, id);
    Grant::new(GrantSource::Rollback, actions, index)
}

/// Extends `before` by an in-place repair. A pending submission no longer covers a replacement that
/// the drift may have caused.
pub(crate) fn after_drift(before: Option<Grant>, index: u64) -> Grant {
    let actions = before.map_or(ActionSet::NONE, Grant::actions) | ActionSet::UPDATE;
    match before.filter(|grant| grant.is_pending()).map(Grant::source) {
        Some(GrantSource::Submission) => {
            let actions = (actions - REPLACEMENTS) | ActionSet::REPLACE_IF_EDITED;
            Grant::new(GrantSource::Repair, actions, index)
        }
        source => Grant::new(source.unwrap_or(GrantSource::Repair), actions, index),
    }
}

/// Extends `before` for a user's change to one of the resource's dependencies.
///
/// That change may be older than a rollback, and finish after it. A replacement could then be the
/// work of the rollback, so a resource that the rollback affects inherits no permit to replace.
pub(crate) fn after_submitted_dependency(
    state: &State,
    id: ResourceId,
    before: Option<Grant>,
    index: u64,
) -> Grant {
    match before.filter(|grant| grant.source() == GrantSource::Rollback && grant.is_pending()) {
        Some(rollback) => {
            let actions = rollback.actions() | ActionSet::CREATE | ActionSet::UPDATE;
            let grant = Grant::new(GrantSource::Rollback, actions, index);
            after_automatic_change(state, id, Some(grant), index)
        }
        None => after_submission(state, id, before, index),
    }
}

/// Extends `before` for a user's change to the resource or its inputs.
pub(crate) fn after_submission(
    state: &State,
    id: ResourceId,
    before: Option<Grant>,
    index: u64,
) -> Grant {
    let actions = ActionSet::CREATE | ActionSet::UPDATE;
    // Every submission reads a read-only resource again. If the user also changed that resource,
    // the new result is the user's change.
    let is_read_only = (state.resource(id).policy()).is_some_and(|policy| policy.read_only);
    match before.filter(|grant| is_pending_repair(*grant) && !is_read_only) {
        Some(repair) => {
            let actions = repair.actions() | actions | ActionSet::REPLACE_IF_EDITED;
            Grant::new(GrantSource::Repair, actions, index)
        }
        None => {
            let despite_drift = before.is_some_and(|grant| grant.allows(ActionSet::DESPITE_DRIFT));
            let replace = ActionSet::REPLACE | ActionSet::DESPITE_DRIFT.when(despite_drift);
            Grant::new(GrantSource::Submission, actions | replace, index)
        }
    }
}

pub(crate) fn is_pending_repair(grant: Grant) -> bool {
    grant.source() == GrantSource::Repair && grant.is_pending()
}

/// Returns how a rollback may destroy the resource's object: only if the failed change created it.
pub(crate) fn undoable(state: &State, id: ResourceId) -> ActionSet {
    let resource = state.resource(id);
    let permits = &state.stack(resource.row.stack).row.permits;
    let is_new = resource.current.is_some_and(|current| {
        current > permits.last_earlier_instance
            && !state.instance(current).row.consent.is_imported
            && !is_unproven_leftover(state, current)
            && !may_hold_only_copy(state, current)
    });
    (ActionSet::REPLACE | ActionSet::DELETE).when(is_new)
}

/// Returns whether the instance is the direct successor of a stateful object that the unfinished
/// change has deleted or retained.
fn may_hold_only_copy(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    let permits = &state.stack(resource.row.stack).row.permits;
    // The provider may have refused the deletion.
    let is_intact = |old: InstanceId| {
        old <= permits.last_earlier_instance && state.instance(old).row.is_restorable()
    };
    resource.row.replaced_in == permits.undo_to.next()
        && row.seen_present
        && !is_failed_create(row)
        && !resource.deposed().any(is_intact)
}

/// Returns the resource whose drift or automatic change is the reason for the pending change of
/// `id`: a dependency whose values changed or, failing that, `id` itself.
pub(crate) fn repair_trigger(state: &State, id: ResourceId) -> Option<ResourceId> {
    let grant = effective_grant(state, id, 1)?;
    let mut inputs = changed_inputs(state, id, Origin::Automatic, inherits_after(state, id));
    let expired_at = state
        .stack(state.resource(id).row.stack)
        .row
        .permits
        .expired_at;
    // A grant that the upgrade created stands for changes that the earlier rules recorded.
    let converted =
        || legacy::automatic_trigger(state, id).filter(|_| grant.index() == expired_at + 1);
    is_pending_repair(grant).then(|| inputs.next().or_else(converted).unwrap_or(id))
}

/// Returns the effective grant of a resource that has an unfinished change. A settled resource
/// keeps only the unused permits of a plan, whose change may arrive with a later expansion.
pub(crate) fn pending_grant(state: &State, id: ResourceId, index: u64) -> Option<Grant> {
    if !state.resource(id).settled {
        return effective_grant(state, id, index);
    }
    live_grant(state, id).filter(|grant| grant.source() == GrantSource::Plan)
}
