//! Keeps a group's old members running until its rolling update has finished.
//!
//! A group that must keep its capacity declares an internal *marker* resource named
//! `GROUP//rollout`. The marker depends on the members, and each rolling update changes its
//! definition. The marker is therefore updated last, and members that were removed from the group
//! are deleted only after that. This module only reads the state.

use crate::id::ResourceId;
use crate::level::Feature;
use crate::state::State;

/// Appended to a group's name to name the internal resource that tracks the group's rolling update.
const MARKER_SUFFIX: &str = "//rollout";

/// Returns whether the resource is inside a group, at any depth, whose rolling update has not
/// finished.
pub(crate) fn awaits_enclosing_rollout(state: &State, id: ResourceId) -> bool {
    let row = &state.resource(id).row;
    if !state.has(Feature::RolloutsDelayDeletion) || row.name.contains("//") {
        return false;
    }
    let names = &state.stack(row.stack).names;
    let groups = row.name.match_indices('/').map(|(end, _)| &row.name[..end]);
    groups
        .filter_map(|group| names.get(format!("{group}{MARKER_SUFFIX}").as_str()))
        .any(|marker| is_unfinished(state, *marker))
}

/// Returns whether a group's rolling update is still in progress. `marker` is an internal resource
/// that is updated after all members, so the rolling update ends with the update of `marker`.
///
/// Compares fingerprints instead of checking `settled`. That flag is also cleared if a member fails
/// later, and such a failure must not block the deletion of removed members.
fn is_unfinished(state: &State, marker: ResourceId) -> bool {
    let desired = state.desired_fingerprint(marker);
    let current = state.resource(marker).current;
    desired.is_some() && current.is_none_or(|it| state.instance(it).row.fingerprint != desired)
}

/// Returns the removed members whose deletion waits for the rolling update that `marker` ends. The
/// result is empty if `marker` is any other resource.
pub(crate) fn retired_members(state: &State, marker: ResourceId) -> Vec<ResourceId> {
    let row = &state.resource(marker).row;
    let group = row.name.strip_suffix(MARKER_SUFFIX);
    let Some(group) = group.filter(|_| state.has(Feature::RolloutsDelayDeletion)) else {
        return Vec::new();
    };
    state
        .resources_inside(row.stack, group)
        .filter(|(name, id)| !name.contains("//") && state.resource(*id).definition().is_none())
        .map(|(_, id)| id)
        .collect()
}
