//! Reports the outcome of a submission whose leader died before responding.
//!
//! The submission may have crashed that leader, so the client must not send it again unless it is
//! known to compile. The client sends an inquiry instead: a submission with the same request id, an
//! empty template and a base revision that no stack has. Every release replays the stored response
//! if the request was committed, and rejects the inquiry otherwise. If parts of the change are in
//! the log, the old leader had finished compiling, and the rejection is `stage_incomplete`.

use anneal_statemachine::{
    id::{RequestId, Revision},
    outcome::Rejection,
};

use super::{SubmitOutcome, Submitter};
use crate::submit::error::SubmitError;

/// The base revision that marks a submission as an inquiry.
pub(super) const INQUIRY_BASE: Revision = Revision(u64::MAX);
/// Length of the tag at the end of a stage id, in bytes. That part of a UUIDv7 is purely random.
const TAG_BYTES: usize = 4;

/// Returns a new id for the staged parts of a change, tagged with the request that it belongs to.
pub(super) fn stage_id(request: RequestId) -> RequestId {
    let mut id = *uuid::Uuid::now_v7().as_bytes();
    let start = id.len() - TAG_BYTES;
    id[start..].copy_from_slice(&tag(request));
    RequestId(id)
}

fn tag(request: RequestId) -> [u8; TAG_BYTES] {
    let digest = blake3::hash(&request.0);
    std::array::from_fn(|index| digest.as_bytes()[index])
}

impl Submitter {
    /// Responds to an inquiry. Returns `None` if the log has no trace of the request.
    pub(super) fn inquire(&self, request: RequestId) -> Option<Result<SubmitOutcome, SubmitError>> {
        let tag = tag(request);
        let staged = self.replica.read(|state| {
            let stage = state.stage_ids().find(|stage| stage.0.ends_with(&tag))?;
            Some((stage, state.staged_parts(stage)?))
        });
        self.replayed_result(request).or_else(|| {
            let (stage, present) = staged?;
            let incomplete = Rejection::StageIncomplete {
                stage,
                present,
                expected: present + 1,
            };
            Some(Err(incomplete.into()))
        })
    }
}
