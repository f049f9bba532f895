//! Keeps a group's old members running until its rolling update has finished.
//!
//! A group that must keep its capacity declares an internal *marker* resource named
//! `GROUP//rollout`. The marker depends on the members, and each rolling update changes its
//! definition. The marker is therefore updated last, and members that were removed from the group
//! are deleted only after that.

use crate::context::ApplyContext;
use crate::id::{ResourceId, Text};
use crate::level::Feature;
use crate::rules::settle::desired_fingerprint;
use crate::state::State;
use std::ops::Bound::Included;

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
    let desired = desired_fingerprint(state, marker);
    let current = state.resource(marker).current;
    desired.is_some() && current.is_none_or(|it| state.instance(it).row.fingerprint != desired)
}

impl ApplyContext<'_> {
    /// Checks again whether a group's removed members can be deleted. Those deletions are blocked
    /// until the group's rolling update ends.
    ///
    /// Does nothing unless `id` is the internal `//rollout` resource, whose update marks the end of
    /// the rolling update.
    pub(crate) fn wake_retired_members(&mut self, id: ResourceId) {
        let state = &*self.state;
        let row = &state.resource(id).row;
        let group = row.name.strip_suffix(MARKER_SUFFIX);
        let Some(group) = group.filter(|_| state.has(Feature::RolloutsDelayDeletion)) else {
            return;
        };
        let prefix = Text::from(format!("{group}/"));
        let inside = state.stack(row.stack).names.iter_from(Included(&prefix));
        let removed: Vec<ResourceId> = inside
            .take_while(|(name, _)| name.starts_with(&*prefix))
            .filter(|(name, id)| {
                !name.contains("//") && state.resource(**id).definition().is_none()
            })
            .map(|(_, id)| *id)
            .collect();
        removed.into_iter().for_each(|id| self.enqueue(id));
    }
}
