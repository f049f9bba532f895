//! Receives submissions and previews on the leader. Other members forward them to the leader.
//!
//! The leader delegates the plan of a Terraform configuration to the stack's host.

mod delegation;
mod drift_monitor;
mod progress;
mod stored_files;
mod stored_source;

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use anneal_changes::queue::{self, Purpose};
use anneal_changes::submission::{
    ReceivedSubmission, SubmissionReceiver, SubmitError, Unavailable,
};
use anneal_changes::submitter::{SubmitOutcome, preview};
use anneal_proto::{
    progress::first_result,
    v1::{self, stacks_client::StacksClient, submit_chunk::Chunk},
};
use anneal_statemachine::id::Revision;
use tokio::{task::spawn_blocking, time::timeout};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use self::{delegation::Delegation, progress::Reports, stored_files::read_omitted_files};
pub(super) use self::{stored_files::find_stored_files, stored_source::stored_source_operation};
use super::{
    Api,
    access::grant_to_proto,
    forward::{CallRoute, LEADER_LOST, RemoteLeader, route_call},
    lost_creates,
    reads::begin_read,
    stack_gate::Restart,
};
use crate::{
    access::{
        identity::Identity,
        permit::{Permit, permission_denied},
    },
    status::to_status,
};

/// The response stream of a preview.
type PreviewItems = Pin<Box<dyn Stream<Item = Result<v1::PreviewItem, Status>> + Send>>;

/// An upload that sends no data for this long is aborted, which frees its memory.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

impl Api {
    /// Processes a submission locally if this member is the leader, and forwards it otherwise.
    pub(crate) async fn handle_submission(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        self.until_stopped(Box::pin(self.route_submission(request)))
            .await
    }

    /// Responds explicitly on shutdown, so that the caller can tell a shutdown from a crash, and
    /// repeats the request on another member.
    async fn until_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            result = work => result,
            () = self.stop.cancelled() => Err(to_status(stopping())),
        }
    }

    async fn route_submission(
        &self,
        mut request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        let caller = Identity::attach(&self.replica, &mut request)?;
        if let CallRoute::Forward(leader) = route_call(&self.replica, request.metadata()).await? {
            let send =
                |channel, chunks| async move { StacksClient::new(channel).submit(chunks).await };
            return self.forward_submission(leader, request, send).await;
        }
        let mut received = self.receive(request).await?;
        received.requested_by.clone_from(&caller.name);
        let header = &mut received.header;
        if header.verb() == v1::Verb::Delete
            && header.configuration.is_none()
            && received.credentials.is_none()
            && let Some(requester) =
                self.deletion_requester(&header.namespace, &header.name, &caller)?
        {
            header.delegated = requester;
        }
        self.prepare_standing_reads(&received.header).await?;
        let outcome = self.submit_unreviewed(received).await?;
        let credentials = Vec::from_iter(caller.credential.as_deref());
        self.grant_standing_reads(&outcome, &credentials).await?;
        Ok(Response::new(submit_reply(outcome)))
    }

    /// Commits a submission. The caller must already have checked whether the namespace's policy
    /// requires a review.
    ///
    /// If `destruction_refusal` is set, a Terraform change that deletes or stops managing an object
    /// fails with that message.
    pub(super) async fn submit_as_leader(
        &self,
        received: ReceivedSubmission,
        destruction_refusal: Option<String>,
    ) -> Result<SubmitOutcome, Status> {
        let header = &received.header;
        if !header.planned_sources.is_empty() {
            let message = "a plan with `planned_sources` or `sealed_sources` cannot be applied";
            return Err(to_status(SubmitError::Argument(message.to_owned())));
        }
        self.require_lasting_credentials(header)?;
        self.check_deletion_credentials(&received)?;
        // A patch names only what it changes, and so does not confirm an earlier removal.
        if header.verb() == v1::Verb::Patch && header.plan_id.is_none() {
            let request = received.request_id().map_err(to_status)?;
            self.refuse_stopped_deletion(
                request,
                (&header.namespace, &header.name),
                Restart::EndsPause,
            )?;
        }
        // This change may restore an input whose earlier change has made a review stale.
        Box::pin(self.close_stale_reviews_around(&header.namespace, &header.name)).await;
        let mut submitter = if received.is_planned() {
            self.planning_submitter().await?
        } else {
            self.submitter.clone()
        };
        submitter.destruction_refusal = destruction_refusal;
        let header = received.header.clone();
        let submit = Box::pin(self.submit_anywhere(&submitter, received));
        let submit = (submitter.plans).track(&header, Purpose::Apply, false, submit);
        let outcome = self.until_stopped(submit).await;
        outcome.inspect(|outcome| self.open_gate(outcome.stack))
    }

    /// Previews a submission on the leader, or on the host that the leader chooses. That host also
    /// verifies the plan at apply time, because both steps must read the same objects.
    pub(crate) async fn handle_preview(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<PreviewItems>, Status> {
        let api = self.clone();
        let items = progress::respond(|reports| async move {
            let preview = Box::pin(api.route_preview(request, reports));
            api.until_stopped(preview).await
        });
        items.await.map(Response::new)
    }

    async fn route_preview(
        &self,
        mut request: Request<Streaming<v1::SubmitChunk>>,
        reports: Reports,
    ) -> Result<PreviewItems, Status> {
        let caller = Identity::attach(&self.replica, &mut request)?;
        let delegation = Delegation::from_request(&self.replica, &request)?;
        if delegation.is_none()
            && let CallRoute::Forward(leader) =
                route_call(&self.replica, request.metadata()).await?
        {
            let send = |channel, chunks| async move {
                let mut client = StacksClient::new(channel).max_decoding_message_size(usize::MAX);
                let mut items = client.preview(chunks).await?.into_inner();
                // Wait for the plan here, where a lost connection counts as the loss of the leader.
                let first = first_result(&mut items, |it| drop(reports.send_replace(it))).await?;
                Ok(Response::new(tokio_stream::once(Ok(first)).chain(items)))
            };
            let response = self.forward_submission(leader, request, send).await?;
            return Ok(Box::pin(response.into_inner()));
        }
        let mut received = self.receive(request).await?;
        received.requested_by = caller.name;
        begin_read(&self.replica, false).await?;
        let memory = received.memory.clone();
        let reports_progress = std::mem::take(&mut received.header.reports_progress);
        let header = reports_progress.then(|| received.header.clone());
        let plan = Box::pin(async {
            match delegation {
                Some(delegation) => self.plan_for_leader(delegation, received).await,
                None => self.preview_for_caller(received).await,
            }
        });
        let items = match header {
            Some(header) => self.report_progress(&header, &reports, plan).await?,
            None => plan.await?,
        };
        let items = items.into_iter().map(move |item| {
            // Keep the memory reservation until the last item is sent.
            let _ = &memory;
            Ok(item)
        });
        Ok(Box::pin(tokio_stream::iter(items)))
    }

    /// Previews a submission without looking at its readers. Must be called on the leader.
    pub(super) async fn preview_one_stack(
        &self,
        received: ReceivedSubmission,
    ) -> Result<Vec<v1::PreviewItem>, Status> {
        let submitter = self.planning_submitter().await?;
        let received = Arc::new(received);
        let plan = Box::pin(queue::unless_cancelled(async {
            if let Some(stack) = self.unattended_stack(&received.header) {
                let probed = Box::pin(submitter.probe_before_plan(stack));
                probed.await.map_err(to_status)?;
            }
            if let Some(items) = self.delegate_plan(&submitter, &received, false).await? {
                return Ok(items);
            }
            (preview(&submitter, Arc::clone(&received)).await).map_err(to_status)
        }));
        let plan = (submitter.plans).track(&received.header, Purpose::Preview, false, plan);
        plan.await.map_err(to_status)?
    }

    /// Streams a submission to the leader. Dropping the future resets that stream, which cancels
    /// the compilation there.
    async fn forward_submission<T, Answer>(
        &self,
        leader: RemoteLeader,
        request: Request<Streaming<v1::SubmitChunk>>,
        send: impl FnOnce(Channel, Request<ForwardedChunks>) -> Answer,
    ) -> Result<Response<T>, Status>
    where
        Answer: Future<Output = Result<Response<T>, Status>>,
    {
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
        let chunks = ForwardedChunks(Box::pin(tokio_stream::iter(first).chain(rest)));
        let outcome = leader.forward_without_timeout(chunks, send);
        outcome.await.map_err(|mut status| {
            if !uploaded.load(Ordering::Relaxed) {
                // `LEADER_LOST` stops the client from retrying a submission that may have crashed
                // the leader. The leader never received this submission in full and so never
                // compiled it, which makes a retry safe.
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
            push(&mut receiver, chunk).await?;
        }
        self.assemble(receiver).await
    }

    /// Like [`Self::receive`], for a submission whose header is already authorized for the caller
    /// `requested_by`.
    pub(super) async fn receive_whole(
        &self,
        whole: v1::SubmitWhole,
        requested_by: &str,
    ) -> Result<ReceivedSubmission, Status> {
        let limits = self.submitter.limits();
        let mut receiver = SubmissionReceiver::new(limits, self.submitter.memory.claim());
        for chunk in Vec::from_iter(split_into_chunks(whole)) {
            push(&mut receiver, chunk).await?;
        }
        let mut received = self.assemble(receiver).await?;
        requested_by.clone_into(&mut received.requested_by);
        Ok(received)
    }

    async fn assemble(
        &self,
        mut receiver: SubmissionReceiver,
    ) -> Result<ReceivedSubmission, Status> {
        if let Some((header, files)) = receiver.omitted_files() {
            let contents = read_omitted_files(&self.replica, header, files).await?;
            receiver.supply(contents);
        }
        let mut received = assemble(receiver).await.map_err(to_status)?;
        self.open_sealed_sources(&mut received.header)?;
        if received.header.stored_source {
            received = Box::pin(self.expand_stored_source(received)).await?;
        }
        if received.credentials.is_some() {
            self.require_private_network()?;
        }
        Ok(received)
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
            self.authorize_header(permit, header).await?;
        }
        Ok(chunk)
    }

    /// Authorizes a submission, and adds the caller's roles and credentials to its header.
    pub(super) async fn authorize_header(
        &self,
        permit: &Permit,
        header: &mut v1::SubmitHeader,
    ) -> Result<(), Status> {
        permit.check(header)?;
        lost_creates::check_option(header)?;
        // Outputs of the caller's choice would be recorded, and later compared with the real ones.
        if !permit.caller.is_member
            && (header.returns_outputs
                || header.returns_inputs
                || !header.planned_sources.is_empty())
        {
            let message = "only a cluster member may set `returns_inputs`, `returns_outputs` or \
                           `planned_sources`";
            return Err(permission_denied(message));
        }
        if (header.configuration.iter()).any(|settings| settings.passed.is_some()) {
            self.require_private_network()?;
        }
        // Only a member that forwards a submission may supply the roles of another caller.
        if !permit.caller.is_member || header.grants.is_empty() {
            header.grants = permit.caller.grants.iter().map(grant_to_proto).collect();
        }
        if !permit.caller.is_member {
            header.has_limited_author = permit.caller.is_limited();
        }
        self.attach_delegation(&permit.caller, header).await
    }
}

/// The chunks that are streamed to the leader. A named type, because the compiler cannot prove that
/// a future holding the bare trait object is `Send`.
struct ForwardedChunks(Pin<Box<dyn Stream<Item = v1::SubmitChunk> + Send>>);

impl Stream for ForwardedChunks {
    type Item = v1::SubmitChunk;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(context)
    }
}

/// Yields the chunks of a submission. The client may stream the chunks separately, or pack them all
/// into a single gRPC message.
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
    let sizes = whole.texts.iter().map(|text| match *text.stored_digest {
        [] => text.data.len() as u64,
        _ => text.size,
    });
    let bytes = sizes.fold(0, u64::saturating_add);
    let header = Chunk::Header(whole.header.unwrap_or_default());
    let texts = whole.texts.into_iter().map(Chunk::Text);
    let chunks = std::iter::once(header).chain(texts);
    let chunks = chunks.chain([Chunk::End(v1::SubmitEnd { bytes })]);
    chunks.map(|chunk| v1::SubmitChunk { chunk: Some(chunk) })
}

fn is_text_or_end(chunk: &v1::SubmitChunk) -> bool {
    matches!(chunk.chunk, Some(Chunk::Text(_) | Chunk::End(_)))
}

async fn push(receiver: &mut SubmissionReceiver, chunk: v1::SubmitChunk) -> Result<(), Status> {
    receiver.push(chunk).map_err(to_status)?;
    receiver.account_memory().await.map_err(to_status)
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

pub(super) fn submit_reply(outcome: SubmitOutcome) -> v1::SubmitReply {
    v1::SubmitReply {
        stack_id: outcome.stack.0,
        revision: outcome.revision.0,
        changed: outcome.changed,
        created: outcome.changed && outcome.revision == Revision(1),
        index: outcome.index,
        warnings: outcome.warnings,
    }
}
