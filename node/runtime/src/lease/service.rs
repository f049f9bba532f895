//! The gRPC service that engines call on the leader.
//!
//! The service checks that each request is addressed to this member, and passes the request to the
//! `EngineHub`. A new hub is created each time that the member becomes the leader.

use anneal_proto::engine::v1::{
    FromEngine, FromLeader, RegisterReply, RegisterRequest,
    engines_server::{Engines, EnginesServer},
};
use anneal_store::{
    network::{MAX_MESSAGE_BYTES, advertised_level},
    replica::Replica,
};
use futures_util::stream::BoxStream;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::connector::{CurrentHub, not_leader_error, register};

/// Bit position of the worker number in an engine id. The lower bits hold the member id, so worker
/// engine ids never collide with member ids.
pub(crate) const WORKER_ID_SHIFT: u32 = 40;

/// Returns the id of the member that runs a worker's engine.
pub(crate) fn hosting_member(engine: u64) -> u64 {
    engine & ((1 << WORKER_ID_SHIFT) - 1)
}

/// The `Engines` gRPC service. Rejects all calls unless this member is the leader.
pub struct EngineService {
    replica: Replica,
    hub: CurrentHub,
}

impl EngineService {
    /// Creates the gRPC server for this service.
    pub fn server(replica: Replica, hub: CurrentHub) -> EnginesServer<Self> {
        EnginesServer::new(Self { replica, hub })
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Engines for EngineService {
    async fn register(
        &self,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterReply>, Status> {
        self.replica.addressee().check(request.metadata())?;
        // Reject an engine whose release does not support the cluster's feature level. Its member
        // receives no log entries, so the engine would never see its assignments.
        self.replica
            .level()
            .admit(advertised_level(request.metadata()))?;
        let request = request.into_inner();
        // Reject the engine of a removed member. Its host would otherwise count as live, so `anneal
        // engine forget` could never remove the host.
        let membership = self.replica.membership();
        let ids = [request.member_id, hosting_member(request.member_id)];
        if request.member_id != 0 && ids.iter().all(|id| membership.get_node(id).is_none()) {
            let message = format!(
                "engine {} does not belong to a cluster member",
                request.member_id
            );
            return Err(Status::failed_precondition(message));
        }
        let engine = register(&self.replica, request).await?;
        Ok(Response::new(RegisterReply {
            incarnation: engine.incarnation,
        }))
    }

    type AttachStream = BoxStream<'static, Result<FromLeader, Status>>;

    async fn attach(
        &self,
        request: Request<Streaming<FromEngine>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        self.replica.addressee().check(request.metadata())?;
        let hub = self.hub.borrow().clone().ok_or_else(not_leader_error)?;
        let outbound = hub.attach(request.into_inner()).await?;
        let outbound = ReceiverStream::new(outbound).map(Ok);
        Ok(Response::new(Box::pin(outbound)))
    }
}
