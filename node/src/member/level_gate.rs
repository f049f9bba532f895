//! Keeps users' requests away from a member that is below the oldest live feature level.
//!
//! The services assume that level. Below it, the port serves only other members, which must be able
//! to elect the leader that raises the level, and monitoring.

use std::time::Duration;

use anneal_api::access::calls::{RequiredAccess, required_access};
use anneal_statemachine::level::OLDEST_LIVE;
use anneal_store::network::ClusterLevel;
use tonic::Status;

use super::{waiting, web};

/// How long a request waits for the level. Covers an election, and the time that a new member needs
/// to apply the start of the log.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Returns whether a request for `path` must [`wait`]. The port does not ask about the requests of
/// Raft, leases and health checks.
pub(super) fn holds(level: &ClusterLevel, path: &str) -> bool {
    !level.is_live()
        && path != web::METRICS_PATH
        && required_access(path) != Some(RequiredAccess::Member)
}

/// Waits until the member is live.
///
/// # Errors
///
/// After [`MAX_WAIT`], returns the status that makes a client try another member.
pub(super) async fn wait(level: &ClusterLevel) -> Result<(), Status> {
    let live = tokio::time::timeout(MAX_WAIT, level.until_live()).await;
    live.map_err(|_| {
        waiting::unavailable(&format!(
            "this member serves requests from feature level {OLDEST_LIVE}, and has reached level {}. \
             Start a majority of the members with this release, so that they raise the level",
            level.get()
        ))
    })
}
