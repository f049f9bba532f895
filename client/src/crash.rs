//! Prevents resending a submission that may have crashed a member.
//!
//! A member that crashes while compiling a submission cannot report the cause. The submission is
//! therefore resent only if one of the following holds:
//!
//! * the member had not received the whole submission, or was only forwarding it;
//! * the member reported the failure itself, for example when it lost its leadership or shut down;
//! * the member stopped responding without closing the connection, as after a power failure or in a
//!   network partition (this allows only one resend, because running out of memory looks the same);
//! * the submission is a Terraform configuration, and the cluster has other voters. A leader waits
//!   for the plans of many jobs at once, all of which would otherwise fail with it. This too allows
//!   only one resend, as when a member to which the leader has delegated a plan dies;
//! * the client itself was suspended, for example by Ctrl-Z, so that the member gave up on it;
//! * the next leader has parts of the change in its log, so compilation had finished.

use std::pin::pin;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};
use std::time::{Duration, SystemTime};

use anneal_proto::v1::{self, submit_chunk::Chunk, text_part::Kind};
use futures_util::{Stream, StreamExt as _};
use prost::Message as _;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::{
    error::{Attempt, AttemptError, Error, classify_status},
    submission::{Text, chunks},
};

/// gRPC metadata key that signals a possible crash of the leader. A member sets the key if it
/// forwarded a complete request to the leader and then lost the connection.
const LEADER_LOST: &str = "anneal-leader-lost";
/// A `base_revision` that no stack ever reaches. An [`inquiry`] uses this value so that the request
/// cannot change the stack, and only reveals whether an earlier request with the same id was
/// committed.
const INQUIRY_BASE: u64 = u64::MAX;
/// Number of members that may be lost during a submission before the client stops resending it.
const MAX_LOSSES: u32 = 2;
/// How often a waiting client checks that it is running.
const WAKE_INTERVAL: Duration = Duration::from_secs(1);
/// A member closes the connection of a client that has not answered a ping for this long.
const MEMBER_PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Specifies which member compiles a submitted template. If compilation causes a crash, this is the
/// member that crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompiledBy {
    /// The Raft leader compiles the submission. Any other member forwards the submission to the
    /// leader.
    Leader,
    /// The member that receives the submission compiles it, even if that member is not the leader.
    Receiver,
}

/// Prevents a submission from crashing one member after another. The client normally retries on the
/// next member. If the submission itself may have caused a crash, this guard "trips" and stops the
/// retries.
#[derive(Debug)]
pub(crate) struct CrashGuard {
    compiled_by: CompiledBy,
    is_configuration: bool,
    /// Whether the current attempt has finished uploading the submission. Compilation starts after
    /// the upload, so a failure before then is not blamed on the template.
    uploaded: Arc<AtomicBool>,
    losses: AtomicU32,
    tripped: AtomicBool,
}

impl CrashGuard {
    pub(crate) fn new(compiled_by: CompiledBy) -> Self {
        Self {
            compiled_by,
            is_configuration: false,
            uploaded: Arc::default(),
            losses: 0.into(),
            tripped: false.into(),
        }
    }

    /// Creates the guard of a submission that the leader compiles or plans.
    pub(crate) fn for_leader(header: &v1::SubmitHeader) -> Self {
        Self {
            is_configuration: header.configuration.is_some(),
            ..Self::new(CompiledBy::Leader)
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

    /// Awaits the `response` to one attempt, and [observes](Self::observe) its failure.
    pub(crate) async fn attempt<T>(
        &self,
        response: impl Future<Output = Result<T, Status>>,
        member: &v1::ClusterStatus,
    ) -> Result<T, Status> {
        let mut response = pin!(response);
        let mut was_suspended = false;
        let result = loop {
            // Unlike the monotonic clock, the wall clock also runs while the machine sleeps.
            let before = SystemTime::now();
            let result = timeout(WAKE_INTERVAL, &mut response).await;
            was_suspended |= before.elapsed().is_ok_and(|it| it >= MEMBER_PING_TIMEOUT);
            if let Ok(result) = result {
                break result;
            }
        };
        match &result {
            Err(_) if was_suspended => self.uploaded.store(false, Ordering::Relaxed),
            Err(status) => self.observe(status, member),
            Ok(_) => {}
        }
        result
    }

    /// Stops further retries if the gRPC error `status` suggests that the submission crashed a
    /// member.
    ///
    /// `member` is the cluster status that the endpoint reported before the attempt. That report
    /// shows whether the endpoint was the leader or only forwarded the request.
    fn observe(&self, status: &Status, member: &v1::ClusterStatus) {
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
            // An empty reason means that the error came from the gRPC transport, not from a member.
            // The code `Unavailable` indicates a keep-alive timeout, so the member may still be
            // alive. Any other code indicates a closed connection, which counts as a crash.
            "" => status.code() != Code::Unavailable,
            "leader_unreachable" => status.metadata().contains_key(LEADER_LOST),
            _ => return,
        };
        let tolerates_crash = self.is_configuration && member.voters > 1;
        let losses = self.losses.fetch_add(1, Ordering::Relaxed) + 1;
        let trips = (has_crashed && !tolerates_crash) || losses >= MAX_LOSSES;
        self.tripped.store(trips, Ordering::Relaxed);
    }

    /// Returns `true` if the submission may have crashed a member and must not be retried.
    pub(crate) fn has_tripped(&self) -> bool {
        self.tripped.load(Ordering::Relaxed)
    }
}

/// Builds the last entry of the client's list of failed attempts. The entry explains that the
/// submission may have crashed a member, and was therefore not retried.
pub(crate) fn last_attempt(endpoint: &str, reason: &str) -> Attempt {
    Attempt {
        endpoint: endpoint.to_owned(),
        why: format!(
            "a member stopped responding while compiling this submission ({reason}). The \
            submission may have crashed the member, and was not sent to another member. Check \
            the failed member's log before you submit again"
        ),
    }
}

/// Builds a request that asks whether an earlier submission was committed, without sending the
/// template again.
///
/// The request is an empty submission with the request id from `header`. If that id was committed,
/// the member replies with the original response. Otherwise, the member rejects the request.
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

/// Returns whether a leader that died during a submission had already compiled the template. If so,
/// compilation did not cause the crash.
///
/// `rejection` is the response to an `inquiry` about that submission. The reason `stage_incomplete`
/// means that the leader had begun writing the compiled change to the Raft log.
pub(crate) fn had_compiled(rejection: &Error) -> bool {
    let refusal = rejection.refusal();
    refusal.is_some_and(|refusal| refusal.reason == "stage_incomplete")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many leaders of a cluster with `voters` may crash before the guard trips.
    fn tolerated_crashes(configuration: Option<v1::Configuration>, voters: u32) -> usize {
        let guard = CrashGuard::for_leader(&v1::SubmitHeader {
            configuration,
            ..Default::default()
        });
        let leader = v1::ClusterStatus {
            voters,
            ..Default::default()
        };
        let survives = |_: &u32| {
            guard.uploaded.store(true, Ordering::Relaxed);
            guard.observe(&Status::unknown("transport error"), &leader);
            !guard.has_tripped()
        };
        (0..5).take_while(survives).count()
    }

    #[test]
    fn only_a_configuration_is_resent_after_a_crash_and_only_once() {
        let configuration = || Some(v1::Configuration::default());
        assert_eq!(tolerated_crashes(configuration(), 3), 1);
        assert_eq!(tolerated_crashes(configuration(), 1), 0);
        assert_eq!(tolerated_crashes(None, 3), 0);
    }
}
