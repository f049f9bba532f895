//! Opens the dispatcher's `StackGate` for the requests that start or resume a stack's work.
//!
//! The gate opens only after a request has been committed. A rejected request must not resume the
//! work of an earlier change.

use anneal_planner::submitter::SubmitOutcome;
use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use anneal_submission::SubmitError;
use tonic::{Response, Status};

use super::{Api, submissions::change_reply};
use crate::status::to_status;

impl Api {
    /// Lets the actions of `stack` start. Has no effect on a member without a gate.
    pub(super) fn open_gate(&self, stack: StackId) {
        if let Some(gate) = &self.stack_gate {
            gate.open(stack);
        }
    }

    /// Builds the response to a request that changes a stack. If the request was accepted, also
    /// lets the stack's actions start.
    pub(super) fn start_work(
        &self,
        outcome: Result<SubmitOutcome, SubmitError>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let outcome = outcome.map_err(to_status)?;
        self.open_gate(outcome.stack);
        Ok(change_reply(outcome))
    }
}
