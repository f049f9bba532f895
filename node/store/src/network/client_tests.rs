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
use anneal_statemachine::level::{NEWEST, OLDEST_LIVE};

/// A peer that accepts append streams, but never answers a request. It rejects every checkpoint,
/// and grants every vote.
struct FakePeer {
    newest_level: u32,
}

type RpcResult<T> = Result<Response<T>, Status>;

fn unimplemented_rpc<T>() -> RpcResult<T> {
    Err(Status::unimplemented("not used by this test"))
}

#[tonic::async_trait]
impl Peer for FakePeer {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

    async fn append(&self, _: Request<Streaming<AppendRequest>>) -> RpcResult<Self::AppendStream> {
        let replies: Self::AppendStream = Box::pin(stream::pending());
        let mut response = Response::new(replies);
        crate::network::address::advertise_level(response.metadata_mut());
        Ok(response)
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> RpcResult<proto::VoteResponse> {
        Ok(Response::new(proto::VoteResponse {
            vote: request.into_inner().vote,
            granted: true,
            last: None,
        }))
    }

    async fn pre_vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> RpcResult<proto::VoteResponse> {
        self.vote(request).await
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
        Ok(Response::new(proto::ProgressResponse {
            newest_level: self.newest_level,
            ..Default::default()
        }))
    }
}

/// Starts the fake peer, which stops with the test's runtime.
async fn connect(purpose: Purpose, newest_level: u32) -> PeerConnection {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder()
        .add_service(PeerServer::new(FakePeer { newest_level }))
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
    let mut connection = connect(Purpose::Heartbeat, NEWEST).await;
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
async fn only_a_release_that_supports_the_oldest_live_level_can_elect_a_leader() {
    let request = || VoteRequest::new(Vote::new(1, 1), None);
    let option = || RPCOption::new(Duration::from_secs(60));

    let mut supported = connect(Purpose::Log, OLDEST_LIVE).await;
    assert!(
        supported
            .pre_vote(request(), option())
            .await
            .unwrap()
            .vote_granted
    );
    assert!(
        supported
            .vote(request(), option())
            .await
            .unwrap()
            .vote_granted
    );

    let mut refused = connect(Purpose::Log, OLDEST_LIVE - 1).await;
    for result in [
        refused.pre_vote(request(), option()).await,
        refused.vote(request(), option()).await,
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains("only supports level 4"), "{error}");
    }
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
    let mut connection = connect(Purpose::Checkpoint, NEWEST).await;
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
