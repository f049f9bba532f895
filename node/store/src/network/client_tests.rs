//! Tests that data is not sent to a member whose release cannot read it.

use std::pin::Pin;

use anneal_proto::peer::v1::{
    self as proto,
    peer_server::{Peer, PeerServer},
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Response;

use super::*;

/// Fake peer that behaves like the first release, which reports no feature level.
struct FirstRelease;

type RpcResult<T> = Result<Response<T>, Status>;

fn unimplemented_rpc<T>() -> RpcResult<T> {
    Err(Status::unimplemented("not used by this test"))
}

#[tonic::async_trait]
impl Peer for FirstRelease {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

    async fn append(&self, _: Request<Streaming<AppendRequest>>) -> RpcResult<Self::AppendStream> {
        unimplemented_rpc()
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
        unimplemented_rpc()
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

#[tokio::test]
async fn encrypted_checkpoint_is_not_sent_to_old_release() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder()
        .add_service(PeerServer::new(FirstRelease))
        .serve_with_incoming(TcpListenerStream::new(listener));
    let server = tokio::spawn(server);

    let network = PeerNetwork::new("c".into(), ClusterLevel::default(), Channels::new(None));
    let node = MemberNode {
        address,
        ..MemberNode::default()
    };
    let mut connection = network.connection(2, &node, Purpose::Checkpoint);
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
    server.abort();
}
