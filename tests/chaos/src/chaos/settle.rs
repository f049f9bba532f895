//! Determines the final outcome of a request that got no definite response. This is called
//! *settling* the request.
//!
//! The state machine stores one response per request id. To settle a request, the client reuses its
//! id for a harmless *fence* request, which pauses a nonexistent stack. If the original was
//! applied, the fence receives the original's response. Otherwise the fence's rejection is stored
//! under the id, so the original can never be applied.
//!
//! Retrying the original would not be enough, because some rejections are not stored: `base_moved`,
//! and any rejection that the leader returns without appending to the log. After such a rejection,
//! a delayed copy of the original could still be applied.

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
///
/// The linearizability search takes exponential time in the number of unknown outcomes. Looking
/// them up at the end of the run would be too late, because a fault may destroy the cluster at any
/// time.
pub(super) const MAX_UNSETTLED: usize = 2;

/// The rejection reason recorded for a request that was not applied and can no longer be applied.
pub(super) const NEVER_APPLIED: &str = "never_applied";

/// Name of a stack that never exists, used as the target of a harmless dummy request.
///
/// `settle` sends the dummy request with the id of an unanswered request. If the original was
/// applied, the cluster returns the stored outcome. Otherwise, the cluster stores a rejection under
/// that id, so the original can never be applied later.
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

/// Returns whether `error` proves that the original request can never be applied.
///
/// The rejections listed below are final: the state machine stores them by request id, and returns
/// them for any later request with the same id. This holds whether the original request or the
/// dummy request (see `FENCE_STACK`) was rejected.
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
    /// The client used to look up the outcomes of `requests` (see the module docs). Always has a
    /// long timeout, even if the original requests used a short timeout.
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

    /// If more than `keep` requests are unanswered, looks up the outcome of the oldest. Returns
    /// that request's index in the history, and the outcome.
    ///
    /// Returns `None` if no lookup is needed, or if the cluster has been destroyed.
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
