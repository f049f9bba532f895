//! Keeps users' requests away from a member that is below the oldest live feature level.
//!
//! The services assume that level. Below it, the port serves only other members, which must be able
//! to elect the leader that raises the level, monitoring, and the calls that repair a cluster.

use std::time::Duration;

use anneal_api::access::calls::{RequiredAccess, required_access};
use anneal_statemachine::level::OLDEST_LIVE;
use anneal_store::network::ClusterLevel;
use tonic::Status;

use super::{unavailable::unavailable, web};

/// How long a request waits for the level. Covers an election, and the time that a new member needs
/// to apply the start of the log.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The calls with which an operator finds missing members, chooses the survivor of a lost quorum, or
/// asks a leader of the previous release to raise the level. None of them touches a stack.
const REPAIR_PATHS: [&str; 3] = [
    "/anneal.v1.Cluster/Members",
    "/anneal.v1.Cluster/Status",
    "/anneal.v1.Cluster/Upgrade",
];

/// Returns why the member serves no requests, and what to do, or `None` if the member is live.
pub(super) fn problem(level: &ClusterLevel) -> Option<String> {
    if level.is_live() {
        return None;
    }
    Some(format!(
        "this member serves requests and runs its engine from feature level {OLDEST_LIVE}, and has \
         reached level {}. If the cluster has a leader, run `anneal cluster upgrade`. Otherwise, \
         start a majority of the members with this release",
        level.get()
    ))
}

/// Returns whether a request for `path` must [`wait`]. The port does not ask about the requests of
/// Raft, leases and health checks.
pub(super) fn holds(level: &ClusterLevel, path: &str) -> bool {
    !level.is_live()
        && path != web::METRICS_PATH
        && !REPAIR_PATHS.contains(&path)
        && required_access(path) != Some(RequiredAccess::Member)
}

/// Waits until the member is live.
///
/// # Errors
///
/// After [`MAX_WAIT`], returns the status that makes a client try another member.
pub(super) async fn wait(level: &ClusterLevel) -> Result<(), Status> {
    let _ = tokio::time::timeout(MAX_WAIT, level.until_live()).await;
    match problem(level) {
        Some(problem) => Err(unavailable(&problem)),
        None => Ok(()),
    }
}
