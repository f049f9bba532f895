//! Tests of connections to a member that is too old or does not answer.

use std::pin::Pin;

use anneal_proto::peer::v1::{
    self as proto,
    peer_server::{Peer, PeerServer},
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Response;

use super::*;
use crate::storage::{checkpoint::Checkpoints, state::StateStore};

/// Fake peer that behaves like the first release, which reports no feature level. It accepts append
/// streams, but never answers a request. It rejects every checkpoint.
struct FirstRelease;

type RpcResult<T> = Result<Response<T>, Status>;

fn unimplemented_rpc<T>() -> RpcResult<T> {
    Err(Status::unimplemented("not used by this test"))
}

#[tonic::async_trait]
impl Peer for FirstRelease {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

    async fn append(&self, _: Request<Streaming<AppendRequest>>) -> RpcResult<Self::AppendStream> {
        Ok(Response::new(Box::pin(stream::pending())))
    }

    async fn vote(&self, _: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        unimplemented_rpc()
    }

    async fn pre_vote(&self, _: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        unimplemented_rpc()
    }

    async fn transfer_leader(
        &self,
        _: Request<proto::TransferLeaderRequest>,
    ) -> RpcResult<proto::TransferLeaderResponse> {
        unimplemented_rpc()
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<proto::SnapshotPart>>,
    ) -> RpcResult<proto::SnapshotResponse> {
        Err(Status::invalid_argument("the checkpoint is not usable"))
    }

    async fn read_index(
        &self,
        _: Request<proto::ReadIndexRequest>,
    ) -> RpcResult<proto::ReadIndexResponse> {
        unimplemented_rpc()
    }

    async fn clear_alarm(
        &self,
        _: Request<proto::ClearAlarmRequest>,
    ) -> RpcResult<proto::ClearAlarmResponse> {
        unimplemented_rpc()
    }

    async fn progress(&self, _: Request<ProgressRequest>) -> RpcResult<proto::ProgressResponse> {
        Ok(Response::new(proto::ProgressResponse::default()))
    }
}

/// Starts the fake peer, which stops with the test's runtime.
async fn connect(purpose: Purpose) -> PeerConnection {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder()
        .add_service(PeerServer::new(FirstRelease))
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(server);

    let network = PeerNetwork::new("c".into(), ClusterLevel::default(), Channels::new(None));
    let node = MemberNode {
        address,
        ..MemberNode::default()
    };
    network.connection(2, &node, purpose)
}

#[tokio::test]
async fn unanswered_heartbeat_ends_so_that_raft_can_send_another() {
    let mut connection = connect(Purpose::Heartbeat).await;
    let heartbeat = AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let option = RPCOption::new(Duration::from_millis(300));
    let replies = connection.stream_append(stream::iter([heartbeat]), option);
    let mut replies = replies.await.unwrap();
    let reply = tokio::time::timeout(Duration::from_secs(60), replies.next()).await;
    assert!(matches!(reply, Ok(None)));
}

#[tokio::test]
async fn encrypted_checkpoint_is_not_sent_to_old_release() {
    let mut connection = connect(Purpose::Checkpoint).await;
    let option = RPCOption::new(Duration::from_secs(60));
    connection
        .check_checkpoint_support(false, &option)
        .await
        .unwrap();
    let error = connection
        .check_checkpoint_support(true, &option)
        .await
        .unwrap_err();
    let expected = "member 2 runs a release that cannot read encrypted checkpoints";
    assert!(error.to_string().contains(expected), "{error}");
}

#[tokio::test]
async fn rejected_checkpoint_raises_an_alarm_until_raft_gives_up() {
    let root = tempfile::tempdir().unwrap();
    let state = StateStore::open(&root.path().join("state"), &["rows"]).unwrap();
    let checkpoints = Checkpoints::open(&root.path().join("checkpoints")).unwrap();
    let snapshot = openraft::Snapshot {
        meta: Default::default(),
        snapshot: CheckpointData::Local(checkpoints.create(&state).unwrap()),
    };
    let mut connection = connect(Purpose::Checkpoint).await;
    let alarms = connection.alarms.clone();
    let watched = alarms.clone();
    let cancel = async move {
        while watched.all().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        ReplicationClosed::new("test")
    };
    let option = RPCOption::new(Duration::from_secs(60));
    let sent = connection.full_snapshot(Vote::new(1, 1), snapshot, cancel, option);
    assert!(matches!(sent.await, Err(StreamingError::Closed(_))));
    assert!(alarms.all()[0].text.starts_with("member 2 cannot catch up"));
    drop(connection);
    assert_eq!(alarms.all(), []);
}
