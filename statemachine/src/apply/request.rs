//! Request deduplication. Within the request window, a repeated request id returns the original
//! outcome. Retryable rejections are not stored.

use crate::context::ApplyContext;
use crate::id::RequestId;
use crate::outcome::{Outcome, Rejection};

impl ApplyContext<'_> {
    /// Executes a request, unless it already has a stored outcome or is older than the
    /// deduplication window.
    pub(crate) fn execute_once(
        &mut self,
        request: RequestId,
        execute: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        if let Some(stored) = self.state.requests.get(&request) {
            return stored.clone();
        }
        let window_ms = self.state.cluster.settings.request_window_ms;
        if request.wall_ms() < self.stamp.wall_ms.saturating_sub(window_ms) {
            return Outcome::Rejected(Rejection::RequestTooOld { window_ms });
        }
        let outcome = execute(self);
        let is_retryable = matches!(
            outcome,
            Outcome::Rejected(
                Rejection::BaseMoved { .. }
                    | Rejection::StageIncomplete { .. }
                    | Rejection::RecordChanged
            )
        );
        if !is_retryable {
            self.state.requests.insert(request, outcome.clone());
            self.touch_request(request);
        }
        outcome
    }
}
