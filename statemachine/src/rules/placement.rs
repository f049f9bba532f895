//! Placement constraints: the host, labels and resource types that an engine needs in order to run
//! an action. The dispatcher chooses among eligible engines based on load.

use crate::id::{EngineRef, InstanceId, ResourceId, Text};
use crate::outcome::{AssignRejection, WaitReason};
use crate::row::{HOME_PLACEMENT, LeaseState};
use crate::state::{Engine, State};

/// Returns the host on which the resource must be created or updated, or `None` if any host will
/// do. If its dependencies are bound to different hosts, returns two of those hosts as the error.
pub(crate) fn required_host(state: &State, id: ResourceId) -> Result<Option<Text>, (Text, Text)> {
    let resource = state.resource(id);
    if resource.desired().is_none() {
        return Ok(None);
    }
    if !resource.traits().host_bound {
        return Ok(placement_host(state, id).cloned());
    }
    if let Some(current) = resource.current {
        let row = &state.instance(current).row;
        if !row.is_absent() {
            return Ok(row.host.clone());
        }
    }
    let mut hosts = resource
        .row
        .requires
        .iter()
        .filter_map(|required| state.resource(*required).current)
        .filter_map(|instance| state.instance(instance).row.host.as_ref());
    let Some(first) = hosts.next() else {
        return Ok(placement_host(state, id).cloned());
    };
    match hosts.find(|host| *host != first) {
        Some(other) => Err((first.clone(), other.clone())),
        None => Ok(Some(first.clone())),
    }
}

/// Returns the host on which an instance must be probed or deleted, or `None` if any host will do.
pub(crate) fn instance_host(state: &State, id: InstanceId) -> Option<Text> {
    let row = &state.instance(id).row;
    if let Some(host) = row.pinned_host() {
        return Some(host.clone());
    }
    if row.traits.host_bound {
        row.host.clone()
    } else {
        placement_host(state, row.resource).cloned()
    }
}

/// Returns the host that the resource's policy names, or the stack's home if the policy says so.
pub(crate) fn placement_host(state: &State, id: ResourceId) -> Option<&Text> {
    let resource = state.resource(id);
    let host = resource.policy()?.placement.host.as_ref()?;
    let home = state.stack(resource.row.stack).row.home.as_ref();
    let home = home.filter(|_| &**host == HOME_PLACEMENT);
    Some(home.map_or(host, |home| &home.host))
}

/// Returns the engine if this incarnation is live and accepts new work.
pub(crate) fn live_engine(state: &State, engine: EngineRef) -> Result<&Engine, AssignRejection> {
    let found = state
        .engines
        .get(&engine.member)
        .filter(|found| found.is(engine));
    let found = found.ok_or(AssignRejection::EngineNotLive)?;
    match found.row.lease {
        LeaseState::Live if state.cluster.forgetting.contains(&found.row.host) => {
            let host = found.row.host.clone();
            Err(AssignRejection::Blocked(WaitReason::HostGone(host)))
        }
        LeaseState::Live => Ok(found),
        LeaseState::Draining => Err(AssignRejection::EngineDraining),
        LeaseState::Expired => Err(AssignRejection::EngineNotLive),
    }
}

/// Checks that the engine supports the type and satisfies the resource's host and label
/// constraints.
pub(crate) fn check_placement(
    state: &State,
    engine: &Engine,
    type_name: &Text,
    host: Option<&Text>,
    resource: ResourceId,
    bound: bool,
) -> Result<(), AssignRejection> {
    if !engine.offers(state.offer_for(state.resource(resource).row.stack, type_name)) {
        return Err(AssignRejection::TypeNotOffered(type_name.clone()));
    }
    if let Some(host) = host
        && engine.row.host != *host
    {
        return Err(AssignRejection::WrongHost(host.clone()));
    }
    if bound {
        // Placement labels serve only to choose a host. This instance already has a host, so the
        // engine's labels need not match.
        return Ok(());
    }
    let Some(policy) = state.resource(resource).policy() else {
        return Ok(());
    };
    match policy
        .placement
        .labels
        .iter()
        .find(|label| !engine.row.labels.contains(label))
    {
        Some((name, _)) => Err(AssignRejection::LabelMissing(name.clone())),
        None => Ok(()),
    }
}
