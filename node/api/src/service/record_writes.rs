//! Writes namespace records whose expected versions may be out of date.

use anneal_changes::submission::SubmitError;
use anneal_statemachine::{
    command::CommandKind,
    id::RequestId,
    outcome::Rejection,
    record::{RecordAudit, RecordWrite},
};
use tonic::Status;

use super::Api;
use crate::status::to_status;

impl Api {
    /// Commits all `writes`, and returns the log index. Returns `None`, and writes nothing, if a
    /// record does not have the expected version.
    pub(super) async fn try_write_records(
        &self,
        writes: Vec<RecordWrite>,
        audit: Option<RecordAudit>,
    ) -> Result<Option<u64>, Status> {
        // Only log entries with a request id are audited. The callers detect a client's retry
        // through the content of their records.
        let request = Some(RequestId(*uuid::Uuid::now_v7().as_bytes()));
        let command = CommandKind::WriteRecords {
            request,
            writes,
            audit,
        };
        match self.submitter.commit_accepted(command).await {
            Ok(committed) => Ok(Some(committed.index)),
            Err(SubmitError::Rejected(Rejection::RecordChanged)) => Ok(None),
            Err(error) => Err(to_status(error)),
        }
    }
}

/// How often a request repeats a write that has lost against concurrent ones.
pub(super) const MAX_WRITE_ATTEMPTS: u32 = 5;

/// Returns the error for a write that has lost against a concurrent one.
pub(super) fn conflict() -> Status {
    to_status(Rejection::RecordChanged.into())
}
