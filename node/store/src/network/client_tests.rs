//! What is not sent to a member whose release can't read it.

use std::pin::Pin;

use anneal_proto::peer::v1::{
    self as proto,
    peer_server::{Peer, PeerServer},
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Response;

use super::*;

/// A member of the first release, which says no level.
struct FirstRelease;

type Nothing<T> = Result<Response<T>, Status>;

fn nothing<T>() -> Nothing<T> {
    Err(Status::unimplemented("nobody asks"))
}

#[tonic::async_trait]
impl Peer for FirstRelease {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

    async fn append(&self, _: Request<Streaming<AppendRequest>>) -> Nothing<Self::AppendStream> {
        nothing()
    }

    async fn vote(&self, _: Request<proto::VoteRequest>) -> Nothing<proto::VoteResponse> {
        nothing()
    }

    async fn pre_vote(&self, _: Request<proto::VoteRequest>) -> Nothing<proto::VoteResponse> {
        nothing()
    }

    async fn transfer_leader(
        &self,
        _: Request<proto::TransferLeaderRequest>,
    ) -> Nothing<proto::TransferLeaderResponse> {
        nothing()
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<proto::SnapshotPart>>,
    ) -> Nothing<proto::SnapshotResponse> {
        nothing()
    }

    async fn read_index(
        &self,
        _: Request<proto::ReadIndexRequest>,
    ) -> Nothing<proto::ReadIndexResponse> {
        nothing()
    }

    async fn clear_alarm(
        &self,
        _: Request<proto::ClearAlarmRequest>,
    ) -> Nothing<proto::ClearAlarmResponse> {
        nothing()
    }

    async fn progress(&self, _: Request<ProgressRequest>) -> Nothing<proto::ProgressResponse> {
        Ok(Response::new(proto::ProgressResponse::default()))
    }
}

#[tokio::test]
async fn an_encrypted_checkpoint_is_not_sent_to_a_release_that_cannot_read_it() {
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
    connection.ask_level(false, &option).await.unwrap();
    let why = connection.ask_level(true, &option).await.unwrap_err();
    let told = "member 2 runs a release that can't read encrypted checkpoints";
    assert!(why.to_string().contains(told), "{why}");
    server.abort();
}
