//! Receives template submissions on the leader. Other members stream them on to the leader.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anneal_planner::{
    submit::{ReceivedSubmission, SubmissionReceiver, SubmitError, Unavailable},
    submitter::SubmitOutcome,
};
use anneal_proto::v1::{self, stacks_client::StacksClient, submit_chunk::Chunk};
use anneal_statemachine::{StateMachine, id::Revision, level::Feature};
use tokio::{task::spawn_blocking, time::timeout};
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use super::{
    Api,
    forward::{CallRoute, LEADER_LOST, RemoteLeader, route_call},
};
use crate::{
    access::{
        caller::{AuthMethod, Caller},
        permit::{Permit, permission_denied as not_allowed},
    },
    status::to_status,
};

/// An upload that sends no data for this long is aborted, which frees its memory.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

impl Api {
    /// Processes a submission locally if this member is the leader, and forwards it otherwise.
    pub(crate) async fn handle_submission(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        if let CallRoute::Forward(leader) = route_call(&self.replica, request.metadata()).await? {
            return self.forward_submission(leader, request).await;
        }
        let received = self.receive(request).await?;
        // Respond explicitly on shutdown, so that the client can tell a shutdown from a crash.
        let outcome = tokio::select! {
            biased;
            outcome = self.submitter.submit(received) => outcome,
            () = self.stop.cancelled() => Err(stopping()),
        };
        Ok(Response::new(submit_reply(outcome.map_err(to_status)?)))
    }

    /// Streams a submission to the leader. Dropping the future resets that stream, which cancels
    /// the compilation there.
    async fn forward_submission(
        &self,
        leader: RemoteLeader,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        let permit = Permit::from_request(&request)?;
        let mut chunks = SubmissionStream::of(request);
        // The first chunk must be an authorized header; a second header is rejected.
        let first = self.next_chunk(&permit, &mut chunks).await?;
        // If the upload is interrupted, the leader receives no end marker and rejects the
        // submission.
        let rest = chunks.unpacked.into_iter().map(Ok);
        let rest = tokio_stream::iter(rest).chain(chunks.incoming);
        let rest = rest.map_while(Result::ok);
        let uploaded = Arc::new(AtomicBool::new(false));
        let rest = rest.take_while(is_text_or_end).map({
            let uploaded = Arc::clone(&uploaded);
            move |chunk| {
                uploaded.fetch_or(
                    matches!(chunk.chunk, Some(Chunk::End(_))),
                    Ordering::Relaxed,
                );
                chunk
            }
        });
        let chunks = tokio_stream::iter(first).chain(rest);
        let outcome = leader.forward_without_timeout(chunks, |channel, chunks| async move {
            StacksClient::new(channel).submit(chunks).await
        });
        outcome.await.map_err(|mut status| {
            if !uploaded.load(Ordering::Relaxed) {
                // The leader had not begun to compile, so this submission did not crash it.
                status.metadata_mut().remove(LEADER_LOST);
            }
            status
        })
    }

    /// Receives a complete submission and reserves memory for it.
    pub(crate) async fn receive(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<ReceivedSubmission, Status> {
        let permit = Permit::from_request(&request)?;
        let mut chunks = SubmissionStream::of(request);
        let limits = self.submitter.limits();
        let mut receiver = SubmissionReceiver::new(limits, self.submitter.memory.claim());
        while let Some(chunk) = self.next_chunk(&permit, &mut chunks).await? {
            receiver.push(chunk).map_err(to_status)?;
            receiver.account_memory().await.map_err(to_status)?;
        }
        assemble(receiver).await.map_err(to_status)
    }

    /// Receives the next chunk. A header chunk is authorized before it is returned.
    async fn next_chunk(
        &self,
        permit: &Permit,
        chunks: &mut SubmissionStream,
    ) -> Result<Option<v1::SubmitChunk>, Status> {
        let chunk = timeout(CHUNK_TIMEOUT, chunks.next()).await;
        let mut chunk = chunk.map_err(|_| to_status(stalled()))??;
        if let Some(Chunk::Header(header)) = chunk.as_mut().and_then(|chunk| chunk.chunk.as_mut()) {
            permit.check(header)?;
            self.attach_delegation(&permit.caller, header).await?;
        }
        Ok(chunk)
    }

    /// Stores an external user's delegated credentials in the header. Only members may supply this
    /// field themselves, so the field is cleared for other callers.
    async fn attach_delegation(
        &self,
        caller: &Caller,
        header: &mut v1::SubmitHeader,
    ) -> Result<(), Status> {
        if caller.is_member {
            return Ok(());
        }
        header.delegated.clear();
        let AuthMethod::ExternalUser(external_user) = &caller.auth_method else {
            return Ok(());
        };
        let level = self.replica.read(StateMachine::feature_level);
        if level < Feature::AccessControl.since() {
            // A leader on an older release would create the stack with the cluster's own
            // credentials.
            return Err(to_status(SubmitError::Argument(
                "the cluster's feature level does not support delegated credentials: upgrade \
                 all members, then run `anneal cluster upgrade`"
                    .to_owned(),
            )));
        }
        let delegation = external_user.delegate().await;
        let delegation = delegation.map_err(|reason| {
            not_allowed(&format!(
                "failed to delegate your credentials to the cluster: {reason}"
            ))
        })?;
        header.delegated = serde_json::to_string(&delegation)
            .map_err(|error| Status::internal(error.to_string()))?;
        Ok(())
    }
}

/// The chunks of a submission, which the client may send individually or as a single message.
struct SubmissionStream {
    incoming: Streaming<v1::SubmitChunk>,
    unpacked: VecDeque<v1::SubmitChunk>,
}

impl SubmissionStream {
    fn of(request: Request<Streaming<v1::SubmitChunk>>) -> Self {
        Self {
            incoming: request.into_inner(),
            unpacked: VecDeque::new(),
        }
    }

    async fn next(&mut self) -> Result<Option<v1::SubmitChunk>, Status> {
        if let Some(next) = self.unpacked.pop_front() {
            return Ok(Some(next));
        }
        match self.incoming.message().await? {
            Some(v1::SubmitChunk {
                chunk: Some(Chunk::Whole(whole)),
            }) => {
                self.unpacked = split_into_chunks(whole).collect();
                Ok(self.unpacked.pop_front())
            }
            other => Ok(other),
        }
    }
}

/// Splits a single-message submission into the chunks that members of all releases understand.
fn split_into_chunks(whole: v1::SubmitWhole) -> impl Iterator<Item = v1::SubmitChunk> {
    let bytes = whole.texts.iter().map(|text| text.data.len() as u64).sum();
    let header = Chunk::Header(whole.header.unwrap_or_default());
    let texts = whole.texts.into_iter().map(Chunk::Text);
    let chunks = std::iter::once(header).chain(texts);
    let chunks = chunks.chain([Chunk::End(v1::SubmitEnd { bytes })]);
    chunks.map(|chunk| v1::SubmitChunk { chunk: Some(chunk) })
}

fn is_text_or_end(chunk: &v1::SubmitChunk) -> bool {
    matches!(chunk.chunk, Some(Chunk::Text(_) | Chunk::End(_)))
}

async fn assemble(receiver: SubmissionReceiver) -> Result<ReceivedSubmission, SubmitError> {
    if !receiver.is_large() {
        return receiver.finish();
    }
    let received = spawn_blocking(move || receiver.finish()).await;
    received.map_err(|error| SubmitError::Internal(error.to_string()))?
}

fn stopping() -> SubmitError {
    SubmitError::Unavailable(Unavailable {
        reason: "stopped",
        message: "this member is shutting down".to_owned(),
        outcome_unknown: true,
        ..Unavailable::default()
    })
}

fn stalled() -> SubmitError {
    let seconds = CHUNK_TIMEOUT.as_secs();
    SubmitError::Argument(format!(
        "the submission timed out: no data was received for {seconds} s"
    ))
}

fn submit_reply(outcome: SubmitOutcome) -> v1::SubmitReply {
    v1::SubmitReply {
        stack_id: outcome.stack.0,
        revision: outcome.revision.0,
        changed: outcome.changed,
        created: outcome.changed && outcome.revision == Revision(1),
        index: outcome.index,
        warnings: outcome.warnings,
    }
}

/// Builds the response to a stack change that does not upload a template.
pub(crate) fn change_reply(outcome: SubmitOutcome) -> Response<v1::ChangeReply> {
    Response::new(v1::ChangeReply {
        stack_id: outcome.stack.0,
        revision: outcome.revision.0,
        changed: outcome.changed,
        index: outcome.index,
    })
}
