//! Server side of the Raft network: receives RPCs from other members and passes them to Raft.
//!
//! A request is rejected before its body is processed if it is addressed to another member, or if
//! the sender's release is too old for the cluster.

use std::{future::ready, pin::Pin};

use anneal_proto::peer::v1::{
    self as proto,
    peer_server::{Peer, PeerServer},
};
use futures_util::{Stream, StreamExt};
use openraft::{alias::SnapshotOf, raft::VoteRequest};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    codec::{self, DecodeError},
    network::{
        Addressee, MAX_MESSAGE_BYTES, address::advertise_level, advertised_level,
        receive_checkpoint,
    },
    replica::{
        Replica,
        backlog::{MAX_BACKLOG_BYTES, wait_for_room},
    },
    storage::checkpoint::CheckpointData,
    types::{CheckpointMeta, TypeConfig},
};

/// Log target of this module, which operators use in `ANNEAL_LOG` filters.
const LOG_TARGET: &str = "anneal_node::network::server";

/// gRPC service that handles peer RPCs for one member.
pub struct PeerService {
    addressee: Addressee,
    replica: Replica,
}

impl PeerService {
    /// Creates the gRPC server to register with the member's listener.
    pub fn server(addressee: Addressee, replica: Replica) -> PeerServer<Self> {
        PeerServer::new(Self { addressee, replica })
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn validate<T>(&self, request: Request<T>) -> Result<T, Status> {
        self.addressee.check(request.metadata())?;
        self.replica
            .level()
            .admit(advertised_level(request.metadata()))?;
        Ok(request.into_inner())
    }

    fn read_vote_request(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        codec::peer::read_vote_request(self.validate(request)?).map_err(malformed)
    }
}

fn malformed(error: DecodeError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = ResponseStream<proto::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        // End the stream at the first invalid append request. The leader then opens a new stream.
        let replica = self.replica.clone();
        let requests = self
            .validate(request)?
            .map(move |request| {
                replica.record_leader_contact();
                let request = codec::peer::read_append_request(request?).map_err(|error| {
                    anneal_telemetry::warn!(target: LOG_TARGET, %error, "failed to decode an append request");
                    malformed(error)
                })?;
                let entries = request.entries.iter().map(|entry| entry.log_id);
                let ids = request.prev_log_id.into_iter().chain(entries);
                replica.log().check_leader_entries(&request.vote, ids).map_err(|error| {
                    replica.fail(&error);
                    stopped(error)
                })?;
                replica.prepare_for_levels(&request.entries).map_err(|error| {
                    anneal_telemetry::warn!(target: LOG_TARGET, %error,
                        "failed to record a new feature level; rejecting the leader's log entries");
                    stopped(error)
                })?;
                Ok(request)
            })
            .take_while(|request: &Result<_, Status>| ready(request.is_ok()))
            .filter_map(|request| ready(request.ok()));
        let replica = self.replica.clone();
        let requests = requests.then(move |request| {
            let replica = replica.clone();
            async move {
                if !request.entries.is_empty() {
                    wait_for_room(replica.log(), replica.applied(), MAX_BACKLOG_BYTES).await;
                }
                request
            }
        });
        let results = self.replica.raft().stream_append(requests);
        let responses = results.map(|result| match result {
            Ok(result) => Ok(codec::peer::append_response(&result)),
            Err(fatal) => Err(stopped(fatal)),
        });
        // End the stream explicitly when the replica stops. An idle stream would otherwise stay
        // open.
        let replica = self.replica.clone();
        let end = async move { replica.stopped().await };
        let responses: Self::AppendStream = Box::pin(responses.take_until(Box::pin(end)));
        let mut response = Response::new(responses);
        advertise_level(response.metadata_mut());
        Ok(response)
    }

    async fn vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteResponse>, Status> {
        let request = self.read_vote_request(request)?;
        let response = self.replica.raft().vote(request).await.map_err(stopped)?;
        Ok(Response::new(codec::peer::vote_response(&response)))
    }

    async fn pre_vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteResponse>, Status> {
        let request = self.read_vote_request(request)?;
        let response = self
            .replica
            .raft()
            .pre_vote(request)
            .await
            .map_err(stopped)?;
        Ok(Response::new(codec::peer::vote_response(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderResponse>, Status> {
        let request =
            codec::peer::read_transfer_request(self.validate(request)?).map_err(malformed)?;
        let raft = self.replica.raft();
        let response = raft
            .handle_transfer_leader(request)
            .await
            .map_err(stopped)?;
        Ok(Response::new(codec::peer::transfer_response(&response)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotPart>>,
    ) -> Result<Response<proto::SnapshotResponse>, Status> {
        let parts = self.validate(request)?;
        let checkpoints = self.replica.checkpoints().clone();
        let received = receive_checkpoint::receive(checkpoints, parts).await?;
        let vote = codec::required(
            received.head.vote,
            "the `vote` field of a checkpoint header is missing",
        );
        let vote = codec::raft::read_vote(vote.map_err(malformed)?);
        let snapshot: SnapshotOf<TypeConfig, CheckpointData> = SnapshotOf::<TypeConfig, _> {
            meta: CheckpointMeta {
                last_log_id: received.position.last,
                last_membership: received.position.membership,
            },
            snapshot: CheckpointData::Received(received.staging),
        };
        let raft = self.replica.raft();
        let response = raft
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(stopped)?;
        let vote = Some(codec::raft::vote(&response.vote));
        Ok(Response::new(proto::SnapshotResponse { vote }))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> Result<Response<proto::ReadIndexResponse>, Status> {
        let proto::ReadIndexRequest {} = self.validate(request)?;
        let index = self
            .replica
            .read_index()
            .await
            .map_err(|error| error.status())?;
        Ok(Response::new(proto::ReadIndexResponse { index }))
    }

    async fn progress(
        &self,
        request: Request<proto::ProgressRequest>,
    ) -> Result<Response<proto::ProgressResponse>, Status> {
        // Skip the feature level check: this RPC is read-only, so any release may call it.
        self.addressee.check(request.metadata())?;
        Ok(Response::new(self.replica.own_progress()))
    }

    async fn clear_alarm(
        &self,
        request: Request<proto::ClearAlarmRequest>,
    ) -> Result<Response<proto::ClearAlarmResponse>, Status> {
        self.addressee.check(request.metadata())?;
        let changed = self.replica.alarms().clear(&request.into_inner().name);
        Ok(Response::new(proto::ClearAlarmResponse { changed }))
    }
}
