//! How a read begins: with everything that was decided before it, or with what this member has. In bounded time, with
//! what is known if it can't.

use std::time::Duration;

use anneal_planner::submit::Unavailable;
use anneal_store::replica::{LeadershipView, ReadError, Replica};
use tokio::time::timeout;
use tonic::Status;

use crate::status::{is_stack_changed, unavailable, unreadable};

/// A member that can't be sure of its state within this says so. Below the time after which clients go elsewhere.
const SURE_WITHIN: Duration = Duration::from_millis(1500);
/// Asking around who is there, for the message, takes no longer.
const ASKED_WITHIN: Duration = Duration::from_millis(400);
/// Of a read whose stack keeps changing under it.
const ATTEMPTS: u32 = 5;

/// Makes sure that this member has everything that was decided before the call, unless told that it does not matter.
///
/// # Errors
/// Unavailable, with what is known.
pub(crate) async fn begin(replica: &Replica, local: bool) -> Result<(), Status> {
    if local {
        return Ok(());
    }
    match timeout(SURE_WITHIN, replica.linearize()).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error @ ReadError::NotLeader(_))) if !leaderless(replica) => Err(unreadable(error)),
        Ok(Err(error)) => Err(outage(replica, &error.to_string()).await),
        Err(_) => {
            let (last, applied) = replica.progress();
            let why = format!(
                "this member could not make sure of its state in {} ms (its log ends at {last}, it has applied {applied})",
                SURE_WITHIN.as_millis()
            );
            Err(outage(replica, &why).await)
        }
    }
}

/// The answer of a read that takes several steps. It begins again if its stack is changed or deleted between them: not every
/// client would ask again, and Heat's take any error for the end of what they wait for.
pub(super) async fn again_if_changed<T, Read: Future<Output = Result<T, Status>>>(
    read: impl Fn() -> Read,
) -> Result<T, Status> {
    for _ in 1..ATTEMPTS {
        match read().await {
            Err(status) if is_stack_changed(&status) => {}
            answer => return answer,
        }
    }
    read().await
}

fn leaderless(replica: &Replica) -> bool {
    matches!(&*replica.leadership().borrow(), LeadershipView::None)
}

/// Unavailable, with who can be reached from here.
pub(crate) async fn outage(replica: &Replica, why: &str) -> Status {
    let reason = match leaderless(replica) {
        true => "no_leader",
        false => "no_quorum",
    };
    let (leader, leader_address) = match &*replica.leadership().borrow() {
        LeadershipView::Follower(hint) => (hint.member_id, hint.address.clone()),
        _ => Default::default(),
    };
    let around = match timeout(ASKED_WITHIN, replica.members()).await {
        Err(_) => "other members do not answer".to_owned(),
        Ok(members) => {
            let names = |reachable: bool| {
                let found: Vec<String> = members
                    .iter()
                    .filter(|member| member.reachable == reachable)
                    .map(|member| format!("{} at {}", member.id, member.address))
                    .collect();
                match found.is_empty() {
                    true => "none".to_owned(),
                    false => found.join(", "),
                }
            };
            format!(
                "members that answer: {}; that do not: {}",
                names(true),
                names(false)
            )
        }
    };
    unavailable(Unavailable {
        reason,
        message: format!("{why}; {around}"),
        leader,
        leader_address,
        outcome_unknown: false,
    })
}
