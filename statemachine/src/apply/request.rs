//! Request deduplication. Within the request window, a repeated request id returns the original
//! outcome. Retryable rejections are not stored.

use crate::command::{Approval, Change, CommandKind};
use crate::context::ApplyContext;
use crate::id::RequestId;
use crate::level::Feature;
use crate::outcome::{Outcome, Rejection};
use crate::row::{RequestRow, ResponseDetails};
use crate::state::State;

/// Decides whether a rejected request may be executed again under the same id.
type IsRetryable = fn(&Rejection) -> bool;

impl ApplyContext<'_> {
    /// Executes a request, unless it already has a stored outcome or is older than the
    /// deduplication window.
    pub(crate) fn execute_once(
        &mut self,
        request: RequestId,
        execute: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        self.execute_once_with(request, is_conflict, execute)
    }

    /// Returns the test for the rejections after which `change` may be proposed again.
    ///
    /// The proposer of an `up` chooses between a create and an update, and the stack can appear or
    /// disappear before that choice is committed. The rejection of any other change is final: a
    /// late copy of a deletion must not delete a newer stack of the same name.
    pub(crate) fn retryable_rejections(&self, change: &Change) -> IsRetryable {
        let is_declaration = matches!(change, Change::Create { .. } | Change::Update { .. });
        if is_declaration && self.state.has(Feature::CreateOrUpdate) {
            is_declaration_conflict
        } else {
            is_conflict
        }
    }

    /// Like [`Self::execute_once`], with a test for the rejections that must not be stored.
    pub(crate) fn execute_once_with(
        &mut self,
        request: RequestId,
        is_retryable: IsRetryable,
        execute: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        if let Some(stored) = self.state.requests.get(&request) {
            return stored.outcome.clone();
        }
        let window_ms = self.state.cluster.settings.request_window_ms;
        if request.wall_ms() < self.stamp.wall_ms.saturating_sub(window_ms) {
            return Outcome::Rejected(Rejection::RequestTooOld { window_ms });
        }
        let details = std::mem::take(&mut self.response_details);
        let outcome = execute(self);
        if !matches!(&outcome, Outcome::Rejected(rejection) if is_retryable(rejection)) {
            let mut row = RequestRow::from(outcome.clone());
            if self.state.has(Feature::OriginalResponses) {
                row.index = self.index;
                row.details = details;
            }
            self.state.requests.insert(request, row);
            self.touch_request(request);
        }
        outcome
    }
}

fn is_conflict(rejection: &Rejection) -> bool {
    matches!(
        rejection,
        Rejection::BaseMoved { .. } | Rejection::StageIncomplete { .. } | Rejection::RecordChanged
    )
}

fn is_declaration_conflict(rejection: &Rejection) -> bool {
    is_conflict(rejection)
        || matches!(
            rejection,
            Rejection::AlreadyExists { .. } | Rejection::StackNotFound { .. }
        )
}

/// Returns the details of the response to a command that is about to be applied, and removes them
/// from the command.
pub(super) fn take_response_details(state: &State, kind: &mut CommandKind) -> ResponseDetails {
    let stack = match &*kind {
        CommandKind::Retry { stack, .. }
        | CommandKind::Resolve { stack, .. }
        | CommandKind::Import { stack, .. }
        | CommandKind::MarkHealth { stack, .. }
        | CommandKind::ClearHook { stack, .. }
        | CommandKind::Approve { stack, .. } => Some(*stack),
        CommandKind::Signal { instance, .. } => instance.inbox_owner().or_else(|| {
            let exists = state.instances.contains_key(instance);
            exists.then(|| state.stack_of(*instance))
        }),
        _ => None,
    };
    let is_unchanged = match &*kind {
        CommandKind::Approve { approval, .. } => *approval == Approval::default(),
        CommandKind::PauseCluster { paused, .. } => *paused == state.cluster.paused,
        _ => false,
    };
    ResponseDetails {
        stack: stack.and_then(|id| Some((id, state.stacks.get(&id)?.row.revision))),
        is_unchanged,
        warnings: kind.take_warnings(),
    }
}
