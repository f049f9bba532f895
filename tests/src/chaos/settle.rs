//! Determines the final outcome of requests that got no definite response. This is called
//! *settling* a request.
//!
//! A plain retry is not enough, because some rejections are not stored under the request id:
//! `base_moved`, and any rejection that the leader returns without appending to the log. After such
//! a rejection, a delayed copy of the original request could still be applied.
//!
//! Instead, the client reuses the request id to send a *fence*, which is a request to pause a
//! nonexistent stack. The state machine stores one response per id. If the original request was
//! applied, the fence receives its response. Otherwise the fence's rejection is stored, which
//! prevents the original from ever being applied.

use std::collections::VecDeque;

use anneal_client::{Client, Error, RequestId, StackName};
use tokio::time::{sleep, timeout};

use super::{
    history::Outcome,
    load::ok,
    pacer::Quota,
    run::{HANG_GUARD, POLL_INTERVAL},
};

/// Maximum number of requests with an unknown outcome per client, including the request in flight.
/// If the cluster is destroyed, these outcomes stay unknown forever. The limit is small because the
/// linearizability search is exponential in the number of unknown outcomes.
pub(super) const MAX_UNSETTLED: usize = 2;

/// The rejection reason recorded for a request that was not applied and can no longer be applied.
pub(super) const NEVER_APPLIED: &str = "never_applied";

/// Name of a stack that never exists. `settle` sends a pause request for this stack to learn
/// another request's outcome (see the module docs).
const FENCE_STACK: &str = "fence";

/// Returns the final outcome of `request`.
///
/// # Errors
///
/// Returns an error if the cluster gives no final response within [`HANG_GUARD`].
pub(super) async fn settle(client: &Client, request: &RequestId) -> Result<Outcome, String> {
    let stack = StackName::new(FENCE_STACK);
    let mut last_error = "no response".to_owned();
    let fence = async {
        loop {
            match client.pause(request, &stack).await {
                Ok(reply) => return ok(reply),
                Err(error) if is_stored_rejection(&error) => {
                    return Outcome::Refused(NEVER_APPLIED.to_owned());
                }
                Err(error) => last_error = error.to_string(),
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let settled = timeout(HANG_GUARD, fence).await;
    settled
        .map_err(|_| format!("request {request} is unsettled after {HANG_GUARD:?}: {last_error}"))
}

/// Returns whether `error` is a rejection that the state machine has stored under the request id,
/// so that the original request can never be applied. The rejection may be for the original request
/// or for the pause request that `settle` sends.
fn is_stored_rejection(error: &Error) -> bool {
    error.refusal().is_some_and(|refusal| {
        matches!(
            refusal.reason.as_str(),
            "stack_not_found"
                | "stack_exists"
                | "revision_not_found"
                | "dangling_reference"
                | "rejected"
        )
    })
}

/// A client's requests with an unknown outcome, oldest first.
#[derive(Debug)]
pub(super) struct Unsettled {
    /// The client used to determine the final outcomes (see the module docs). This client has a
    /// long timeout, even if the original requests were sent with a short timeout.
    client: Client,
    /// Each request's index in the operation history, and its request id.
    requests: VecDeque<(usize, RequestId)>,
}

impl Unsettled {
    pub(super) fn new(client: Client) -> Self {
        let requests = VecDeque::new();
        Self { client, requests }
    }

    pub(super) fn push(&mut self, position: usize, request: RequestId) {
        self.requests.push_back((position, request));
    }

    /// Determines the final outcome of the oldest request whose outcome is unknown. Returns the
    /// request's index in the history, and the outcome. Returns `None` if at most `keep` outcomes
    /// are unknown, or if the cluster has been destroyed.
    pub(super) async fn settle_oldest(
        &mut self,
        keep: usize,
        quota: &Quota,
    ) -> Option<(usize, Result<Outcome, String>)> {
        if self.requests.len() <= keep {
            return None;
        }
        let (position, request) = self.requests.pop_front()?;
        let settled = quota.unless_aborted(settle(&self.client, &request)).await?;
        Some((position, settled))
    }
}
