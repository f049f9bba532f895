//! Gives a repeated request the response that its first execution received.

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{RequestId, StackId},
    outcome::Outcome,
    row::RequestRow,
};
use anneal_store::replica::Committed;
use bytes::Bytes;
use prost::Message as _;

use super::{ChangeContext, SubmitOutcome, Submitter, to_submit_outcome};
use crate::submission::SubmitError;

/// Maximum size of the warnings that are stored for a request, in bytes. Every member keeps them in
/// memory until the request expires. About fifty warnings fit.
const MAX_WARNINGS_BYTES: usize = 16 << 10;

impl Submitter {
    /// Runs `handler` unless the request was already committed, in which case the stored response is
    /// returned.
    ///
    /// A retry can be rejected because the stack already contains its change, such as a patch that
    /// removes a resource. The original may be committed at any moment while `handler` runs, so the
    /// stored response is checked again after a failure.
    pub(super) async fn deduplicated(
        &self,
        context: &ChangeContext,
        handler: impl Future<Output = Result<SubmitOutcome, SubmitError>>,
    ) -> Result<SubmitOutcome, SubmitError> {
        if let Some(response) = self.replayed_result(context) {
            return response;
        }
        let result = handler.await;
        result.or_else(|error| self.replayed_result(context).unwrap_or(Err(error)))
    }

    /// Returns the stored response if the request was already committed.
    pub(super) fn replayed_result(
        &self,
        context: &ChangeContext,
    ) -> Option<Result<SubmitOutcome, SubmitError>> {
        // Not `Replica::applied`: that index can lag, so a read at it could miss the change.
        self.replica.read_at(|state, applied| {
            let row = state.request(context.request)?;
            let committed = Committed {
                index: if row.index > 0 { row.index } else { applied },
                outcome: row.outcome.clone(),
            };
            Some(to_submit_outcome(committed).map(|mut outcome| {
                // Warnings quote the template, and the caller is authorized only for the namespace
                // that the request names.
                if namespace_of(state, outcome.stack) == Some(&*context.namespace) {
                    outcome.warnings = decode_warnings(row.details.warnings.clone());
                }
                outcome
            }))
        })
    }

    /// Returns the stored response to an accepted command on a resource or an inbox. Returns `None`
    /// if the request is new or was rejected, or if an earlier release stored no such response.
    pub fn stack_command_result(&self, request: RequestId) -> Option<SubmitOutcome> {
        let row = self.accepted_request(request)?;
        let (stack, revision) = row.details.stack?;
        Some(SubmitOutcome {
            stack,
            revision,
            changed: !row.details.is_unchanged,
            index: row.index,
            warnings: Vec::new(),
        })
    }

    /// Returns the row of an accepted request, if that row has the details of the response.
    pub fn accepted_request(&self, request: RequestId) -> Option<RequestRow> {
        let row = self.replica.read(|state| state.request(request).cloned());
        row.filter(|row| row.index > 0 && !matches!(row.outcome, Outcome::Rejected(_)))
    }
}

fn namespace_of(state: &StateMachine, stack: StackId) -> Option<&str> {
    match state.stack(stack) {
        Some(view) => Some(&view.row.namespace),
        None => Some(&state.deleted_stack(stack)?.namespace),
    }
}

/// Encodes as many of the first `warnings` as fit into [`MAX_WARNINGS_BYTES`].
pub(super) fn encode_warnings(warnings: &[v1::Problem]) -> Bytes {
    let mut bytes = 0;
    let fits = |warning: &&v1::Problem| {
        bytes += warning.encoded_len();
        bytes <= MAX_WARNINGS_BYTES
    };
    let reply = v1::SubmitReply {
        warnings: warnings.iter().take_while(fits).cloned().collect(),
        ..Default::default()
    };
    reply.encode_to_vec().into()
}

fn decode_warnings(stored: Bytes) -> Vec<v1::Problem> {
    v1::SubmitReply::decode(stored).map_or_else(|_| Vec::new(), |reply| reply.warnings)
}
