//! Submissions: taken in here or passed on to the leader as they come.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anneal_planner::{
    submit::{Received, Receiver, Refused, Unavailable},
    submitter::Answer,
};
use anneal_proto::v1::{self, stacks_client::StacksClient, submit_chunk::Chunk};
use anneal_statemachine::{StateMachine, id::Revision, level::Feature};
use tokio::{task::spawn_blocking, time::timeout};
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use super::{
    Api,
    forward::{LEADER_LOST, Place, There, place},
};
use crate::{
    access::{
        caller::{Caller, KnownBy},
        permit::{Permit, refused as not_allowed},
    },
    status::refused,
};

/// An upload that sends nothing for this long is dropped, which frees its memory.
const CHUNK_PATIENCE: Duration = Duration::from_secs(30);

impl Api {
    /// Takes a submission in, or passes it on.
    pub(crate) async fn take_submission(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        if let Place::There(leader) = place(&self.replica, request.metadata()).await? {
            return self.forward_submission(leader, request).await;
        }
        let received = self.receive(request).await?;
        // Without this response, the client could not tell a shutdown from a crash.
        let answer = tokio::select! {
            biased;
            answer = self.submitter.submit(received) => answer,
            () = self.stop.cancelled() => Err(stopping()),
        };
        Ok(Response::new(submitted(answer.map_err(refused)?)))
    }

    /// Streams a submission to the leader. Dropping the future resets that stream, which cancels
    /// the compilation there.
    async fn forward_submission(
        &self,
        leader: There,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        let permit = Permit::of(&request)?;
        let mut chunks = Chunks::of(request);
        // The first chunk must be an authorized header; a second header is rejected.
        let first = self.next(&permit, &mut chunks).await?;
        // An interrupted upload reaches the leader without its end marker, and is rejected.
        let rest = chunks.unpacked.into_iter().map(Ok);
        let rest = tokio_stream::iter(rest).chain(chunks.arriving);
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
        let answer = leader.ask_patiently(chunks, |channel, chunks| async move {
            StacksClient::new(channel).submit(chunks).await
        });
        answer.await.map_err(|mut status| {
            if !uploaded.load(Ordering::Relaxed) {
                // The leader had not begun to compile, so this submission did not crash it.
                status.metadata_mut().remove(LEADER_LOST);
            }
            status
        })
    }

    /// The whole submission, with the memory that it may use.
    pub(crate) async fn receive(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Received, Status> {
        let permit = Permit::of(&request)?;
        let mut chunks = Chunks::of(request);
        let limits = self.submitter.limits();
        let mut receiver = Receiver::new(limits, self.submitter.memory.claim());
        while let Some(chunk) = self.next(&permit, &mut chunks).await? {
            receiver.take(chunk).map_err(refused)?;
            receiver.make_room().await.map_err(refused)?;
        }
        put_together(receiver).await.map_err(refused)
    }

    /// The next chunk. What it asks for may be asked for.
    async fn next(
        &self,
        permit: &Permit,
        chunks: &mut Chunks,
    ) -> Result<Option<v1::SubmitChunk>, Status> {
        let chunk = timeout(CHUNK_PATIENCE, chunks.next()).await;
        let mut chunk = chunk.map_err(|_| refused(stalled()))??;
        if let Some(Chunk::Header(header)) = chunk.as_mut().and_then(|chunk| chunk.chunk.as_mut()) {
            permit.check(header)?;
            self.take_rights(&permit.caller, header).await?;
        }
        Ok(chunk)
    }

    /// Notes what whoever asks hands on. Only members may say it of others.
    async fn take_rights(
        &self,
        caller: &Caller,
        header: &mut v1::SubmitHeader,
    ) -> Result<(), Status> {
        if caller.is_member {
            return Ok(());
        }
        header.delegated.clear();
        let KnownBy::Visitor(visitor) = &caller.by else {
            return Ok(());
        };
        let level = self.replica.read(StateMachine::feature_level);
        if level < Feature::AccessIsKept.since() {
            // A leader of that release would make the stack with the rights of the cluster itself.
            return Err(refused(Refused::Argument(
                "some members are of an earlier release, which knows no rights but the cluster's own: first raise the cluster's \
                 feature level, `anneal cluster upgrade`"
                    .to_owned(),
            )));
        }
        let rights = visitor.hand_on().await;
        let rights =
            rights.map_err(|why| not_allowed(&format!("your rights can't be handed on: {why}")))?;
        header.delegated =
            serde_json::to_string(&rights).map_err(|error| Status::internal(error.to_string()))?;
        Ok(())
    }
}

/// A submission as it comes, in pieces or in one.
struct Chunks {
    arriving: Streaming<v1::SubmitChunk>,
    unpacked: VecDeque<v1::SubmitChunk>,
}

impl Chunks {
    fn of(request: Request<Streaming<v1::SubmitChunk>>) -> Self {
        Self {
            arriving: request.into_inner(),
            unpacked: VecDeque::new(),
        }
    }

    async fn next(&mut self) -> Result<Option<v1::SubmitChunk>, Status> {
        if let Some(next) = self.unpacked.pop_front() {
            return Ok(Some(next));
        }
        match self.arriving.message().await? {
            Some(v1::SubmitChunk {
                chunk: Some(Chunk::Whole(whole)),
            }) => {
                self.unpacked = in_pieces(whole).collect();
                Ok(self.unpacked.pop_front())
            }
            other => Ok(other),
        }
    }
}

/// The same, as members of all releases know it.
fn in_pieces(whole: v1::SubmitWhole) -> impl Iterator<Item = v1::SubmitChunk> {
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

async fn put_together(receiver: Receiver) -> Result<Received, Refused> {
    if !receiver.is_large() {
        return receiver.end();
    }
    let received = spawn_blocking(move || receiver.end()).await;
    received.map_err(|error| Refused::Internal(error.to_string()))?
}

fn stopping() -> Refused {
    Refused::Unavailable(Unavailable {
        reason: "stopped",
        message: "this member is shutting down".to_owned(),
        outcome_unknown: true,
        ..Unavailable::default()
    })
}

fn stalled() -> Refused {
    let seconds = CHUNK_PATIENCE.as_secs();
    Refused::Argument(format!(
        "a submission of which nothing came for {seconds} s"
    ))
}

fn submitted(answer: Answer) -> v1::SubmitReply {
    v1::SubmitReply {
        stack_id: answer.stack.0,
        revision: answer.revision.0,
        changed: answer.changed,
        created: answer.changed && answer.revision == Revision(1),
        index: answer.index,
        warnings: answer.warnings,
    }
}

/// The answer to a change that is no submission.
pub(crate) fn changed(answer: Answer) -> Response<v1::ChangeReply> {
    Response::new(v1::ChangeReply {
        stack_id: answer.stack.0,
        revision: answer.revision.0,
        changed: answer.changed,
        index: answer.index,
    })
}
