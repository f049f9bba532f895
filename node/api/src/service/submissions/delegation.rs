//! Plans a Terraform configuration on another host than the leader's.
//!
//! The leader sends the submission to a member on that host, as a `Preview` call with the header
//! [`STEP`]. That member only plans. For an apply, the leader commits the resulting change.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anneal_changes::submission::{ReceivedSubmission, StackReader as _};
use anneal_changes::{
    configuration::{
        PlanningHost, Tie,
        publication::{PublicationRecord, ReplicaPublication},
    },
    queue::{self, Purpose},
    submitter::{SubmitOutcome, Submitter, preview},
};
use anneal_proto::{
    progress::first_result,
    v1::{self, stacks_client::StacksClient, submit_chunk::Chunk, text_part::Kind},
};
use anneal_provider_core::activity;
use anneal_runtime::observe::observed_ms;
use anneal_store::replica::Replica;
use bytes::Bytes;
use prost::Message as _;
use tokio::time::sleep;
use tonic::{Code, Request, Status, metadata::MetadataValue, transport::Channel};

use super::{ForwardedChunks, progress};
use crate::{
    access::{
        identity::Identity,
        permit::{Permit, permission_denied},
    },
    service::{
        Api,
        forward::{call_member_without_timeout, is_forwarded},
    },
    status::{status, to_status},
};

/// Header that the leader sets when it asks another member to compute a plan. The value is
/// `preview` or `apply`.
const STEP: &str = "anneal-plan-step";
/// Header with the time of the stack's last complete drift check, which only the leader knows.
const OBSERVED_MS: &str = "anneal-observed-ms";
/// Maximum size of the data in one chunk, in bytes.
const CHUNK_BYTES: usize = 1 << 20;

/// Interval at which a plan checks whether its stack's home is back or has moved.
const HOME_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a plan is repeated after its member has died, which the plan itself may have caused.
const MAX_INTERRUPTIONS: usize = 1;

/// The result of asking a host for a plan.
enum Answer {
    Plan(Vec<v1::PreviewItem>),
    /// The connection broke during the plan.
    Interrupted,
    None,
}

/// The leader's request to plan a configuration on another member.
#[derive(Clone, Copy)]
pub(super) struct Delegation {
    is_apply: bool,
    pub(super) observed_ms: Option<u64>,
}

impl Delegation {
    /// Parses the headers with which the leader delegates a plan to this member. Returns `None` for
    /// an ordinary preview, which lacks these headers.
    pub(super) fn from_request<T>(
        replica: &Replica,
        request: &Request<T>,
    ) -> Result<Option<Self>, Status> {
        let metadata = request.metadata();
        let Some(step) = metadata.get(STEP) else {
            return Ok(None);
        };
        if !Permit::from_request(request)?.caller.is_member || !is_forwarded(replica, metadata)? {
            return Err(permission_denied(
                "only a cluster member can ask another member to compute \
                a plan",
            ));
        }
        let observed_ms = metadata.get(OBSERVED_MS);
        Ok(Some(Self {
            is_apply: step.as_bytes() == b"apply",
            observed_ms: observed_ms.and_then(|it| it.to_str().ok()?.parse().ok()),
        }))
    }

    fn attach<T>(self, request: &mut Request<T>) {
        let step = if self.is_apply { "apply" } else { "preview" };
        let metadata = request.metadata_mut();
        metadata.insert(STEP, MetadataValue::from_static(step));
        if let Some(observed_ms) = self.observed_ms {
            metadata.insert(OBSERVED_MS, MetadataValue::from(observed_ms));
        }
    }
}

impl Api {
    /// Plans a configuration that the leader has delegated to this member.
    pub(super) async fn plan_for_leader(
        &self,
        delegation: Delegation,
        received: ReceivedSubmission,
    ) -> Result<Vec<v1::PreviewItem>, Status> {
        let submitter = self.submitter_with_observation(Some(delegation));
        let submitter = submitter.await?;
        let received = Arc::new(received);
        let plans = &submitter.plans;
        let header = &received.header;
        let items = if delegation.is_apply {
            let plan = Box::pin(submitter.verify_delegated(Arc::clone(&received)));
            plans.track(header, Purpose::Apply, true, plan).await
        } else {
            let plan = Box::pin(preview(&submitter, Arc::clone(&received)));
            plans.track(header, Purpose::Preview, true, plan).await
        };
        items.map_err(to_status)
    }

    /// Commits a submission. If another host plans it, that host checks its plan against the
    /// reviewed one, and returns the change.
    pub(super) async fn submit_anywhere(
        &self,
        submitter: &Submitter,
        received: ReceivedSubmission,
    ) -> Result<SubmitOutcome, Status> {
        let delegated = queue::unless_cancelled(self.delegate_plan(submitter, &received, true));
        match delegated.await.map_err(to_status).flatten() {
            Ok(None) => submitter.submit(received).await.map_err(to_status),
            Ok(Some(items)) => {
                let outcome = submitter.commit_delegated(&received, items).await;
                outcome.map_err(to_status)
            }
            // An earlier attempt of this request may have been committed, which would make the plan
            // look stale now. If so, return that attempt's outcome instead of the error.
            Err(error) => {
                let outcome = submitter.committed_outcome(&received).await;
                outcome.map_err(to_status)?.ok_or(error)
            }
        }
    }

    /// Plans on the stack's host, or on its successor if that host is lost. Returns `None` if this
    /// member must plan.
    pub(super) async fn delegate_plan(
        &self,
        submitter: &Submitter,
        received: &ReceivedSubmission,
        is_apply: bool,
    ) -> Result<Option<Vec<v1::PreviewItem>>, Status> {
        let (header, mut unreachable) = (&received.header, Vec::new());
        let (mut first_failure, mut interruptions) = (None, 0);
        loop {
            let host = submitter.planning_host(header, &unreachable);
            let Some(host) = host.map_err(to_status)? else {
                return Ok(None);
            };
            let _waiting = activity::begin(format!("waiting for host {}", host.id));
            match self.plan_on_host(&host, received, is_apply).await? {
                Answer::Plan(items) => return Ok(Some(items)),
                Answer::Interrupted => interruptions += 1,
                Answer::None => {}
            }
            let waited = first_failure.get_or_insert_with(Instant::now).elapsed();
            match host.tie {
                _ if interruptions > MAX_INTERRUPTIONS => return Err(interrupted(&header.name)),
                Tie::None => unreachable.push(host.id),
                Tie::Home(limit) if waited < limit => sleep(HOME_POLL_INTERVAL).await,
                _ => return Err(host_unreachable(&header.name, &host)),
            }
        }
    }

    /// Sends a submission to the first member on `host` that responds.
    async fn plan_on_host(
        &self,
        host: &PlanningHost,
        received: &ReceivedSubmission,
        is_apply: bool,
    ) -> Result<Answer, Status> {
        let header = &received.header;
        let stack = self.replica.stack(&header.namespace, &header.name);
        let record = (stack.as_ref()).map(|stack| ReplicaPublication::new(&self.replica, stack.id));
        let observer = self.observer.borrow().clone();
        let delegation = Delegation {
            is_apply,
            observed_ms: stack
                .and_then(|stack| observed_ms(&self.replica, observer.as_ref(), stack.id)),
        };
        let mut answer = Answer::None;
        for (member, address) in &host.members {
            let send = move |channel, mut request: Request<ForwardedChunks>| {
                Identity::forward_name(&received.requested_by, &mut request);
                request_plan(channel, request, delegation)
            };
            let member = (*member, address.as_str());
            match call_member_without_timeout(&self.replica, member, chunks(received), send).await {
                Ok(items) => {
                    // The plan may have found a conflict resolved, which only the leader can record.
                    (record.iter()).for_each(|record| record.request_retry(is_apply));
                    return Ok(Answer::Plan(items.into_inner()));
                }
                Err(error) if is_from_member(&error) => {
                    // The plan may have found a conflict, which only the leader can record.
                    record.iter().for_each(PublicationRecord::request_attempt);
                    return Err(error);
                }
                Err(error) => {
                    anneal_telemetry::debug!(%address, %error, "the planning member is unreachable");
                    // The transport reports failed connects and keep-alive timeouts as `Unavailable`.
                    if error.code() != Code::Unavailable {
                        answer = Answer::Interrupted;
                    }
                }
            }
        }
        Ok(answer)
    }
}

async fn request_plan(
    channel: Channel,
    mut request: Request<ForwardedChunks>,
    delegation: Delegation,
) -> Result<tonic::Response<Vec<v1::PreviewItem>>, Status> {
    delegation.attach(&mut request);
    let mut client = StacksClient::new(channel).max_decoding_message_size(usize::MAX);
    let mut stream = client.preview(request).await?.into_inner();
    let planning = activity::begin("planning on another host");
    let relay = |report| planning.relay(progress::from_proto(report));
    let mut items = vec![first_result(&mut stream, relay).await?];
    while let Some(item) = stream.message().await? {
        items.push(item);
    }
    Ok(tonic::Response::new(items))
}

/// Returns whether `error` came from a running member rather than from the transport. Only a
/// member's errors have a `reason` in their details.
fn is_from_member(error: &Status) -> bool {
    let detail = v1::ErrorDetail::decode(error.details());
    detail.is_ok_and(|detail| !["", "stopped", "wrong_member"].contains(&&*detail.reason))
}

fn interrupted(stack: &str) -> Status {
    let message = format!(
        "the members that planned stack {stack} stopped during the plan. Check their logs and their \
         memory, then try again"
    );
    status(Code::FailedPrecondition, "host_unreachable", &message)
}

fn host_unreachable(stack: &str, host: &PlanningHost) -> Status {
    let members: Vec<_> = host.members.iter().map(|it| it.0.to_string()).collect();
    let (id, members) = (&host.id, members.join(", "));
    let advice = match host.tie {
        Tie::Host => format!(
            "If the host is lost, run `anneal cluster remove MEMBER` and `anneal engine forget {id}`; \
             the next apply then starts with an empty directory on another host"
        ),
        _ => "If the host is lost, run `anneal cluster remove MEMBER`, and the stack moves"
            .to_owned(),
    };
    let message = format!(
        "the working directory of stack {stack} is on host {id}, but that host's cluster member \
         ({members}) does not respond. Start the member and try again. {advice}"
    );
    status(Code::FailedPrecondition, "host_unreachable", &message)
}

/// Splits a received Terraform submission into upload chunks again, for sending to another member.
fn chunks(received: &ReceivedSubmission) -> ForwardedChunks {
    let mut documents: Vec<(Kind, &str, Bytes)> = Vec::new();
    if let Some(credentials) = &received.credentials {
        let data = credentials.encode_to_vec().into();
        documents.push((Kind::Environment, anneal_proto::passed::DOCUMENT, data));
    }
    for (name, data) in &received.files {
        documents.push((Kind::File, name, Bytes::from_owner(Arc::clone(data))));
    }
    if !received.document.data.is_empty() {
        documents.push((Kind::PlanRecord, "plan", received.document.data.clone()));
    }
    if let Some(state) = &received.exported.terraform_state {
        documents.push((Kind::TerraformState, "state", state.clone()));
    }
    let mut chunks = vec![Chunk::Header(v1::SubmitHeader {
        reports_progress: true,
        ..received.header.clone()
    })];
    let mut bytes = 0;
    for (kind, name, data) in documents {
        bytes += data.len() as u64;
        let digest = (received.stored_digests.get(name)).filter(|_| kind == Kind::File);
        let sent = digest.map_or(data.len(), |_| 0);
        // An empty file needs a chunk too.
        for offset in (0..sent.max(1)).step_by(CHUNK_BYTES) {
            chunks.push(Chunk::Text(v1::TextPart {
                kind: kind.into(),
                name: name.to_owned(),
                data: data.slice(offset..sent.min(offset + CHUNK_BYTES)),
                offset: offset as u64,
                size: data.len() as u64,
                stored_digest: digest.cloned().unwrap_or_default(),
            }));
        }
    }
    chunks.push(Chunk::End(v1::SubmitEnd { bytes }));
    let wrap = |chunk| v1::SubmitChunk { chunk: Some(chunk) };
    let chunks: Vec<_> = chunks.into_iter().map(wrap).collect();
    ForwardedChunks(Box::pin(tokio_stream::iter(chunks)))
}
