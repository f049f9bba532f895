//! A fake member: a real gRPC server on a local port, with responses scripted by the test.

use std::time::Duration;
use std::{
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex},
};

use anneal_proto::v1::{self, cluster_server, events_server, stacks_server, submit_chunk::Chunk};
use futures_util::Stream;
use prost::Message as _;
use tokio::{
    net::{TcpListener, TcpSocket},
    task::JoinHandle,
};
use tokio_stream::{StreamExt as _, wrappers::TcpListenerStream};
use tonic::{Code, Request, Response, Status, Streaming};

type RpcResult<T> = Result<Response<T>, Status>;
type ReplyStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// An instruction in a test's script that tells the fake member what to do next on a watch stream.
#[derive(Debug, Clone)]
pub(crate) enum WatchStep {
    Reply(Box<v1::WatchReply>),
    Fail(Status),
    /// Keep the stream open without sending further messages.
    Hang,
}

/// The scripted responses of a fake member, and the requests that it has received.
#[derive(Debug, Default)]
pub(crate) struct Script {
    /// The error that the fake member returns to the client's health check. `None` means healthy.
    pub(crate) status: Option<Status>,
    /// The error that the fake member returns for `show` requests. With `None`, the requests
    /// succeed.
    pub(crate) show: Option<Status>,
    /// Errors for the next `pause` calls, in order. Later calls succeed.
    pub(crate) pause: Vec<Status>,
    /// Errors for the next submissions, in order. Later submissions succeed.
    pub(crate) submit: std::collections::VecDeque<Status>,
    /// A script for each watch stream that the client opens: the first list drives the first
    /// stream, and so on.
    pub(crate) watches: Vec<Vec<WatchStep>>,
    /// Whether the fake member claims to store every file. Otherwise, it lacks the method.
    pub(crate) stores_files: bool,
    pub(crate) seen_pauses: Vec<v1::StackVerbRequest>,
    pub(crate) seen_watches: Vec<v1::WatchRequest>,
    pub(crate) seen_texts: Vec<(String, usize)>,
    /// If set, the next submission fails with `leadership_lost` after this delay.
    pub(crate) fail_submission_after: Option<Duration>,
    /// How long the member works before it returns an error of `submit`.
    pub(crate) submit_refusal_delay: Duration,
    /// Whether a submission revokes the caller's token. Health checks then fail on the submission's
    /// connection as if it were closed, and are refused on any other connection.
    pub(crate) revokes_token: bool,
    /// The client's address on the connection of the last submission.
    pub(crate) submitter: Option<SocketAddr>,
}

/// A running fake member, which stops when dropped.
pub(crate) struct FakeMember {
    pub(crate) address: String,
    pub(crate) script: Arc<Mutex<Script>>,
    serving: JoinHandle<()>,
}

impl FakeMember {
    pub(crate) async fn start(script: Script) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: SocketAddr = listener.local_addr().unwrap();
        let script = Arc::new(Mutex::new(script));
        let fake = FakeService(Arc::clone(&script));
        let router = tonic::transport::Server::builder()
            .add_service(cluster_server::ClusterServer::new(fake.clone()))
            .add_service(events_server::EventsServer::new(fake.clone()))
            .add_service(stacks_server::StacksServer::new(fake));
        let serving = tokio::spawn(async move {
            let incoming = TcpListenerStream::new(listener);
            router.serve_with_incoming(incoming).await.unwrap();
        });
        Self {
            address: address.to_string(),
            script,
            serving,
        }
    }
}

impl Drop for FakeMember {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Returns an address that refuses connections. The port stays bound until the process exits, so no
/// other test can listen on it.
pub(crate) fn dead_address() -> String {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    std::mem::forget(socket);
    address
}

/// An endpoint that accepts connections but never responds.
pub(crate) struct FrozenEndpoint {
    pub(crate) address: String,
    _listener: TcpListener,
}

impl FrozenEndpoint {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self {
            address: listener.local_addr().unwrap().to_string(),
            _listener: listener,
        }
    }
}

/// Builds the `UNAVAILABLE` status that a member returns, including its error detail.
pub(crate) fn unavailable(reason: &str, leader: &str, outcome_unknown: bool) -> Status {
    let detail = v1::ErrorDetail {
        reason: reason.to_owned(),
        leader_address: leader.to_owned(),
        outcome_unknown,
        ..Default::default()
    };
    Status::with_details(Code::Unavailable, reason, detail.encode_to_vec().into())
}

#[derive(Clone)]
struct FakeService(Arc<Mutex<Script>>);

fn not_implemented<T>() -> RpcResult<T> {
    Err(Status::unimplemented("not implemented by the fake member"))
}

#[tonic::async_trait]
impl cluster_server::Cluster for FakeService {
    type BackupStream = ReplyStream<v1::BackupChunk>;

    async fn status(&self, request: Request<v1::MembersRequest>) -> RpcResult<v1::ClusterStatus> {
        let script = self.0.lock().unwrap();
        if script.revokes_token && script.submitter.is_some() {
            return Err(if request.remote_addr() == script.submitter {
                Status::unknown("transport error")
            } else {
                Status::unauthenticated("the token was revoked")
            });
        }
        match script.status.clone() {
            Some(status) => Err(status),
            None => Ok(Response::new(v1::ClusterStatus::default())),
        }
    }

    async fn members(&self, _: Request<v1::MembersRequest>) -> RpcResult<v1::MembersReply> {
        not_implemented()
    }
    async fn promote(&self, _: Request<v1::MemberVerbRequest>) -> RpcResult<v1::MemberVerbReply> {
        not_implemented()
    }
    async fn demote(&self, _: Request<v1::MemberVerbRequest>) -> RpcResult<v1::MemberVerbReply> {
        not_implemented()
    }
    async fn remove(&self, _: Request<v1::MemberVerbRequest>) -> RpcResult<v1::MemberVerbReply> {
        not_implemented()
    }
    async fn transfer_leader(
        &self,
        _: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        not_implemented()
    }
    async fn upgrade(&self, _: Request<v1::UpgradeRequest>) -> RpcResult<v1::UpgradeReply> {
        not_implemented()
    }
    async fn backup(&self, _: Request<v1::MembersRequest>) -> RpcResult<Self::BackupStream> {
        not_implemented()
    }
    async fn clear_alarm(&self, _: Request<v1::ClearAlarmRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn audit(&self, _: Request<v1::AuditRequest>) -> RpcResult<v1::AuditReply> {
        not_implemented()
    }
    async fn drain(&self, _: Request<v1::MemberVerbRequest>) -> RpcResult<v1::MemberVerbReply> {
        not_implemented()
    }
    async fn undrain(&self, _: Request<v1::MemberVerbRequest>) -> RpcResult<v1::MemberVerbReply> {
        not_implemented()
    }
    async fn pause(&self, _: Request<v1::ClusterVerbRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn resume(&self, _: Request<v1::ClusterVerbRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn activity(&self, _: Request<v1::MembersRequest>) -> RpcResult<v1::ActivityReply> {
        not_implemented()
    }
    async fn engines(&self, _: Request<v1::MembersRequest>) -> RpcResult<v1::EnginesReply> {
        not_implemented()
    }
    async fn forget_host(&self, _: Request<v1::ForgetHostRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn configure(
        &self,
        _: Request<v1::ClusterConfiguration>,
    ) -> RpcResult<v1::ClusterConfiguration> {
        not_implemented()
    }
    async fn preview_forget_host(
        &self,
        _: Request<v1::ForgetHostRequest>,
    ) -> RpcResult<v1::ForgetHostPreview> {
        not_implemented()
    }
    async fn plans(&self, _: Request<v1::PlansRequest>) -> RpcResult<v1::PlansReply> {
        not_implemented()
    }
    async fn cancel_plan(&self, _: Request<v1::CancelPlanRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn providers(&self, _: Request<v1::ProvidersRequest>) -> RpcResult<v1::ProvidersReply> {
        not_implemented()
    }
}

#[tonic::async_trait]
impl events_server::Events for FakeService {
    type WatchStream = ReplyStream<v1::WatchReply>;

    async fn list(&self, _: Request<v1::ListEventsRequest>) -> RpcResult<v1::ListEventsReply> {
        not_implemented()
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let mut script = self.0.lock().unwrap();
        script.seen_watches.push(request.into_inner());
        if script.watches.is_empty() {
            return Err(unavailable("no_leader", "", false));
        }
        let steps = script.watches.remove(0);
        let (sender, receiver) = tokio::sync::mpsc::channel(steps.len().max(1));
        tokio::spawn(async move {
            for step in steps {
                let reply = match step {
                    WatchStep::Reply(reply) => Ok(*reply),
                    WatchStep::Fail(status) => Err(status),
                    WatchStep::Hang => return sender.closed().await,
                };
                let _ = sender.send(reply).await;
            }
        });
        let replies = tokio_stream::wrappers::ReceiverStream::new(receiver);
        Ok(Response::new(Box::pin(replies)))
    }
}

#[tonic::async_trait]
impl stacks_server::Stacks for FakeService {
    type PreviewStream = ReplyStream<v1::PreviewItem>;
    type TemplateStream = ReplyStream<v1::TextChunk>;
    type GraphStream = ReplyStream<v1::GraphChunk>;
    type OverviewStream = ReplyStream<v1::Overview>;
    type ExportStream = ReplyStream<v1::TextChunk>;

    async fn show(&self, request: Request<v1::StackRef>) -> RpcResult<v1::Stack> {
        match self.0.lock().unwrap().show.clone() {
            Some(status) => Err(status),
            None => Ok(Response::new(v1::Stack {
                name: request.into_inner().name,
                ..Default::default()
            })),
        }
    }

    async fn pause(&self, request: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        let mut script = self.0.lock().unwrap();
        script.seen_pauses.push(request.into_inner());
        if script.pause.is_empty() {
            return Ok(Response::new(v1::ChangeReply::default()));
        }
        Err(script.pause.remove(0))
    }

    async fn submit(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> RpcResult<v1::SubmitReply> {
        self.0.lock().unwrap().submitter = request.remote_addr();
        let mut chunks = request.into_inner();
        while let Some(chunk) = chunks.next().await {
            if let Some(Chunk::Text(part)) = chunk?.chunk {
                let mut script = self.0.lock().unwrap();
                script.seen_texts.push((part.name, part.data.len()));
            }
        }
        let refusal = self.0.lock().unwrap().submit.pop_front();
        if let Some(status) = refusal {
            let delay = self.0.lock().unwrap().submit_refusal_delay;
            tokio::time::sleep(delay).await;
            return Err(status);
        }
        let delay = self.0.lock().unwrap().fail_submission_after.take();
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
            return Err(unavailable("leadership_lost", "", true));
        }
        Ok(Response::new(v1::SubmitReply {
            revision: 1,
            ..Default::default()
        }))
    }

    async fn find_stored_files(
        &self,
        request: Request<v1::FindStoredFilesRequest>,
    ) -> RpcResult<v1::FindStoredFilesReply> {
        if !self.0.lock().unwrap().stores_files {
            return not_implemented();
        }
        let digests = request.into_inner().digests;
        Ok(Response::new(v1::FindStoredFilesReply { digests }))
    }

    async fn preview(
        &self,
        _: Request<Streaming<v1::SubmitChunk>>,
    ) -> RpcResult<Self::PreviewStream> {
        not_implemented()
    }
    async fn validate(
        &self,
        _: Request<Streaming<v1::SubmitChunk>>,
    ) -> RpcResult<v1::ValidateReply> {
        not_implemented()
    }
    async fn delete(&self, _: Request<v1::DeleteRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn resume(&self, _: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn cancel(&self, _: Request<v1::CancelRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn rollback(&self, _: Request<v1::RollbackRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn check(&self, _: Request<v1::StackVerbRequest>) -> RpcResult<v1::CheckReply> {
        not_implemented()
    }
    async fn list(&self, _: Request<v1::ListStacksRequest>) -> RpcResult<v1::ListStacksReply> {
        not_implemented()
    }
    async fn template(&self, _: Request<v1::StackRef>) -> RpcResult<Self::TemplateStream> {
        not_implemented()
    }
    async fn outputs(&self, _: Request<v1::OutputsRequest>) -> RpcResult<v1::OutputsReply> {
        not_implemented()
    }
    async fn graph(&self, _: Request<v1::StackRef>) -> RpcResult<Self::GraphStream> {
        not_implemented()
    }
    async fn overview(&self, _: Request<v1::StackRef>) -> RpcResult<Self::OverviewStream> {
        not_implemented()
    }
    async fn explain(&self, _: Request<v1::ExplainRequest>) -> RpcResult<v1::ExplainReply> {
        not_implemented()
    }
    async fn history(&self, _: Request<v1::HistoryRequest>) -> RpcResult<v1::HistoryReply> {
        not_implemented()
    }
    async fn suspend(&self, _: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn begin_check(&self, _: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn abandon(&self, _: Request<v1::DeleteRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn export(&self, _: Request<v1::StackRef>) -> RpcResult<Self::ExportStream> {
        not_implemented()
    }
    async fn take_snapshot(&self, _: Request<v1::SnapshotRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn snapshots(&self, _: Request<v1::StackRef>) -> RpcResult<v1::SnapshotsReply> {
        not_implemented()
    }
    async fn restore_snapshot(
        &self,
        _: Request<v1::SnapshotRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn list_held(&self, _: Request<v1::ListHeldRequest>) -> RpcResult<v1::ListHeldReply> {
        not_implemented()
    }
    async fn approve(&self, _: Request<v1::ApproveRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
    async fn detect_drift(&self, _: Request<v1::StackVerbRequest>) -> RpcResult<v1::CheckReply> {
        not_implemented()
    }
    async fn generated_files(
        &self,
        _: Request<v1::GeneratedFilesRequest>,
    ) -> RpcResult<v1::GeneratedFilesReply> {
        not_implemented()
    }
    async fn provider_logs(
        &self,
        _: Request<v1::ProviderLogsRequest>,
    ) -> RpcResult<v1::ProviderLogsReply> {
        not_implemented()
    }
    async fn compare_inputs(
        &self,
        _: Request<v1::CompareInputsRequest>,
    ) -> RpcResult<v1::CompareInputsReply> {
        not_implemented()
    }
    async fn delete_snapshot(&self, _: Request<v1::SnapshotRequest>) -> RpcResult<v1::ChangeReply> {
        not_implemented()
    }
}
