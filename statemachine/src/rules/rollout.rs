//! Keeps the removed members of a group in service during a rolling update.
//!
//! A group that must keep its capacity declares a *marker* named `GROUP//rollout`, which depends on
//! the members and has a new definition for each rolling update. Resources that are removed from
//! the group are not deleted until the marker has been updated to that definition.

use crate::context::ApplyContext;
use crate::id::{ResourceId, Text};
use crate::level::Feature;
use crate::rules::settle::desired_fingerprint;
use crate::state::State;
use std::ops::Bound::Included;

/// Suffix of a marker's name.
const MARKER_SUFFIX: &str = "//rollout";

/// Returns whether a group around the resource is in an unfinished rolling update.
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

/// Returns whether the marker has yet to reach its definition. Whether the marker is settled does
/// not matter, or a member that fails later would keep the group from shrinking.
fn is_unfinished(state: &State, marker: ResourceId) -> bool {
    let desired = desired_fingerprint(state, marker);
    let current = state.resource(marker).current;
    desired.is_some() && current.is_none_or(|it| state.instance(it).row.fingerprint != desired)
}

impl ApplyContext<'_> {
    /// Re-evaluates the removed resources whose deletion `id` can delay, if `id` is a marker.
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
