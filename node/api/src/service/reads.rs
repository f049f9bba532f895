//! Read consistency for the client API.
//!
//! Reads are linearizable by default, but a client can ask to read this member's local state
//! instead. If a linearizable read times out, the error describes the state of the cluster.

use std::time::Duration;

use anneal_changes::submission::Unavailable;
use anneal_store::replica::{LeadershipView, ReadError, Replica};
use tokio::time::timeout;
use tonic::Status;

use crate::status::{is_stack_changed, read_error_status, unavailable};

/// Timeout for confirming a linearizable read. Shorter than the time after which clients try
/// another member.
const LINEARIZE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout for checking which members are reachable when building an error message.
const REACHABILITY_TIMEOUT: Duration = Duration::from_millis(400);
/// Maximum number of attempts for a read whose stack changes concurrently.
const MAX_READ_ATTEMPTS: u32 = 5;

/// Waits until this member has applied all entries committed before the call. Returns immediately
/// if `local` is set.
///
/// # Errors
///
/// Returns `Unavailable` with diagnostic details if the read cannot be confirmed.
pub(crate) async fn begin_read(replica: &Replica, local: bool) -> Result<(), Status> {
    if local {
        return Ok(());
    }
    match timeout(LINEARIZE_TIMEOUT, replica.linearize()).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error @ ReadError::NotLeader(_))) if !leaderless(replica) => {
            Err(read_error_status(error))
        }
        Ok(Err(error)) => Err(outage_status(replica, &error.to_string()).await),
        Err(_) => {
            let (last, applied) = replica.progress();
            let cause = format!(
                "this member could not confirm within {} ms that its state is current (last \
                 log index {last}, applied index {applied})",
                LINEARIZE_TIMEOUT.as_millis()
            );
            Err(outage_status(replica, &cause).await)
        }
    }
}

/// Runs a multi-step read, and retries if the stack is changed or deleted between the steps.
///
/// The retry happens on the server because not all clients retry. Heat clients stop polling at the
/// first error.
pub(super) async fn retry_if_stack_changed<T, Read: Future<Output = Result<T, Status>>>(
    read: impl Fn() -> Read,
) -> Result<T, Status> {
    for _ in 1..MAX_READ_ATTEMPTS {
        match read().await {
            Err(status) if is_stack_changed(&status) => {}
            result => return result,
        }
    }
    read().await
}

fn leaderless(replica: &Replica) -> bool {
    matches!(&*replica.leadership().borrow(), LeadershipView::None)
}

/// Builds an `Unavailable` status that lists the reachable and unreachable members.
pub(crate) async fn outage_status(replica: &Replica, cause: &str) -> Status {
    let reason = if leaderless(replica) {
        "no_leader"
    } else {
        "no_quorum"
    };
    let (leader, leader_address) = match &*replica.leadership().borrow() {
        LeadershipView::Follower(hint) => (hint.member_id, hint.address.clone()),
        _ => Default::default(),
    };
    let reachability = match timeout(REACHABILITY_TIMEOUT, replica.members()).await {
        Err(_) => "other members are not responding".to_owned(),
        Ok(members) => {
            let names = |reachable: bool| {
                let found: Vec<String> = members
                    .iter()
                    .filter(|member| member.reachable == reachable)
                    .map(|member| format!("{} at {}", member.id, member.address))
                    .collect();
                if found.is_empty() {
                    "none".to_owned()
                } else {
                    found.join(", ")
                }
            };
            format!(
                "reachable members: {}; unreachable members: {}",
                names(true),
                names(false)
            )
        }
    };
    unavailable(Unavailable {
        reason,
        message: format!("{cause}; {reachability}"),
        leader,
        leader_address,
        outcome_unknown: false,
    })
}
