//! Prevents resending a submission that may have crashed a member.
//!
//! A member that crashes while compiling a submission cannot report the cause. The submission is
//! resent only if it cannot have caused the failure:
//!
//! * the member had not received the whole submission, or was only forwarding it;
//! * the member reported the failure itself, for example when it lost its leadership or shut down;
//! * the member stopped responding without closing the connection, as after a power failure or in a
//!   network partition (once only, because a member that runs out of memory may stall, too);
//! * the next leader has parts of the change in its log, so compilation had finished.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};

use anneal_proto::v1::{self, submit_chunk::Chunk, text_part::Kind};
use futures_util::{Stream, StreamExt as _};
use prost::Message as _;
use tonic::{Code, Status};

use crate::{
    error::{Attempt, AttemptError, Error, classify_status},
    submission::{Text, chunks},
};

/// gRPC metadata key that a forwarding member sets if it lost its connection to the leader after
/// the leader had received the whole request.
const LEADER_LOST: &str = "anneal-leader-lost";
/// Sentinel value of `base_revision` that marks a submission as an [`inquiry`]. An inquiry changes
/// nothing, and only checks whether an earlier request with the same id was committed.
const INQUIRY_BASE: u64 = u64::MAX;
/// The client stops resending a submission after this many attempts in which the member stopped
/// responding without closing the connection.
const MAX_SILENT_LOSSES: u32 = 2;

/// Identifies which member compiles a submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompiledBy {
    /// The leader; other members forward the submission.
    Leader,
    /// The member that receives the submission compiles it, even if that member is not the leader.
    Receiver,
}

/// Watches the attempts to send a submission. If an attempt may have crashed a member, the guard
/// trips, which stops further retries.
#[derive(Debug)]
pub(crate) struct CrashGuard {
    compiled_by: CompiledBy,
    /// Whether the current attempt has sent its last chunk.
    uploaded: Arc<AtomicBool>,
    silent_losses: AtomicU32,
    tripped: AtomicBool,
}

impl CrashGuard {
    pub(crate) fn new(compiled_by: CompiledBy) -> Self {
        Self {
            compiled_by,
            uploaded: Arc::default(),
            silent_losses: 0.into(),
            tripped: false.into(),
        }
    }

    /// Passes the chunks of an upload through unchanged, and sets `uploaded` when the final chunk
    /// is sent.
    pub(crate) fn watch<S>(&self, chunks: S) -> impl Stream<Item = v1::SubmitChunk> + use<S>
    where
        S: Stream<Item = v1::SubmitChunk>,
    {
        let uploaded = Arc::clone(&self.uploaded);
        chunks.inspect(move |chunk| {
            if let Some(Chunk::End(_)) = chunk.chunk {
                uploaded.store(true, Ordering::Relaxed);
            }
        })
    }

    /// Inspects a failed attempt, and trips the guard to stop further retries if the submission may
    /// have crashed a member. `member` is the cluster status that the endpoint reported before the
    /// attempt.
    pub(crate) fn observe(&self, status: &Status, member: &v1::ClusterStatus) {
        let uploaded = self.uploaded.swap(false, Ordering::Relaxed);
        let is_lost = matches!(
            classify_status(status),
            AttemptError::Retryable {
                maybe_applied: true,
                ..
            }
        );
        if !uploaded || !is_lost {
            return;
        }
        let reason = v1::ErrorDetail::decode(status.details())
            .unwrap_or_default()
            .reason;
        let has_leader_elsewhere = member.leader != 0 && member.leader != member.answered_by;
        let has_crashed = match reason.as_str() {
            "" if has_leader_elsewhere && self.compiled_by == CompiledBy::Leader => false,
            // Members always send a reason code, so this error comes from the transport.
            // `Unavailable` means a keep-alive timeout, which does not prove a crash. Any other
            // code means that the connection was closed, which counts as a crash.
            "" => status.code() != Code::Unavailable,
            "leader_unreachable" => status.metadata().contains_key(LEADER_LOST),
            _ => return,
        };
        let trips = has_crashed
            || self.silent_losses.fetch_add(1, Ordering::Relaxed) + 1 >= MAX_SILENT_LOSSES;
        self.tripped.store(trips, Ordering::Relaxed);
    }

    /// Whether the last call ended because the submission may have crashed a member.
    pub(crate) fn has_tripped(&self) -> bool {
        self.tripped.load(Ordering::Relaxed)
    }
}

/// Builds the failure record that tells the user why the submission was not resent.
pub(crate) fn last_attempt(endpoint: &str, reason: &str) -> Attempt {
    Attempt {
        endpoint: endpoint.to_owned(),
        why: format!(
            "a member was lost while it compiled this submission ({reason}). The submission may have \
             crashed the member, so it was not sent to another one. Check that member's log, and \
             submit again if the failure had another cause"
        ),
    }
}

/// Builds an inquiry: an empty submission that checks whether the request in `header` was
/// committed. The inquiry reuses the request id, so the member returns the stored response of a
/// committed request. Otherwise the member rejects the inquiry.
pub(crate) fn inquiry(
    header: &v1::SubmitHeader,
) -> impl Stream<Item = v1::SubmitChunk> + Send + 'static {
    let header = v1::SubmitHeader {
        request_id: header.request_id.clone(),
        namespace: header.namespace.clone(),
        name: header.name.clone(),
        verb: header.verb,
        by: header.by.clone(),
        base_revision: Some(INQUIRY_BASE),
        ..Default::default()
    };
    chunks(header, vec![(Kind::Template, Text::new("inquiry", ""))])
}

/// Returns whether the previous leader had finished compiling the submission before that leader
/// failed.
///
/// `rejection` is the cluster's response to an `inquiry` about the submission. The reason
/// `stage_incomplete` means that parts of the compiled change are already in the Raft log.
pub(crate) fn had_compiled(rejection: &Error) -> bool {
    let refusal = rejection.refusal();
    refusal.is_some_and(|refusal| refusal.reason == "stage_incomplete")
}
