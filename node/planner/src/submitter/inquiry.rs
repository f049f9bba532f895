//! Reports the outcome of a submission whose leader died before responding.
//!
//! The submission may have crashed that leader, so the client must not resend it unless it is known
//! to compile. Instead, the client sends an inquiry: a submission with the same request id, an
//! empty template and an impossible base revision.
//!
//! If the original request was committed, a leader of any release replays the stored response.
//! Otherwise it rejects the inquiry. The rejection is `stage_incomplete` if parts of the change are
//! in the log, which shows that the old leader had finished compiling.

use anneal_statemachine::{
    id::{RequestId, Revision},
    outcome::Rejection,
};

use super::{SubmitOutcome, Submitter};
use crate::submit::error::SubmitError;

/// An impossible base revision. A submission with this base changes nothing, and only inquires
/// about the outcome of an earlier request with the same id.
pub(super) const INQUIRY_BASE: Revision = Revision(u64::MAX);
/// The number of trailing bytes of a staged change's id that are overwritten with a hash of the
/// request id. In a UUIDv7 these bytes are random, so the timestamp is unaffected.
const TAG_BYTES: usize = 4;

/// Returns a new id for a staged change, which is written as several log entries. The id ends with
/// a hash of `request`, so that the staged change can be traced to its request.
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
    /// Reports the outcome of an earlier `request`: its stored response if it was committed, or
    /// `StageIncomplete` if only parts of its change are in the log. Returns `None` if the log has
    /// no trace of the request.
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
