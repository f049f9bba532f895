//! Settles requests whose outcome is unknown, by their request ids.
//!
//! Retrying is not enough. Two kinds of rejection are not stored under the request id: `base_moved`,
//! and those that the leader returns without appending to the log. After either, a delayed copy of
//! the request could still be applied.
//!
//! Instead the client sends a *fence* under the same id: a pause of a stack that never exists. The
//! state machine stores one response per id. If the request was applied, the fence returns its
//! response. Otherwise the fence's rejection is stored, and no copy of the request can be applied.

use std::collections::VecDeque;

use anneal_client::{Client, Error, RequestId, StackName};
use tokio::time::{sleep, timeout};

use super::{
    history::Outcome,
    load::ok,
    pacer::Quota,
    run::{HANG_GUARD, POLL_INTERVAL},
};

/// Unknown outcomes that one client may have at a time, including its request in flight. The
/// linearizability search is exponential in their number, and a disaster leaves them unsettled.
pub(super) const MAX_UNSETTLED: usize = 2;

/// The rejection reason recorded for a request that was never applied and no longer can be.
pub(super) const NEVER_APPLIED: &str = "never_applied";

/// No client creates a stack with this name.
const FENCE_STACK: &str = "fence";

/// Returns the final outcome of `request`.
///
/// # Errors
/// If the cluster gives no final response within [`HANG_GUARD`].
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

/// Returns whether `error` is the rejection of the fence, or a rejection of the original request
/// that the state machine stored.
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
    /// Sends the fences. Its deadline is long, even if the original requests had a short one.
    client: Client,
    /// Pairs of an index into the operation history and a request id.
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

    /// Settles the oldest request if more than `keep` are unsettled, and returns the position of its
    /// record with the result. Returns `None` if at most `keep` remain or the cluster is gone.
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
