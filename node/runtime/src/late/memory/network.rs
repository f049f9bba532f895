//! Carries the requests of the shared memory between members.

use std::sync::Arc;

use anneal_proto::peer::v1::{
    MemoryAcceptRequest, MemoryHolder, MemoryProbeRequest, MemoryPromiseRequest, MemoryResponse,
    shared_memory_client::SharedMemoryClient,
    shared_memory_server::{SharedMemory, SharedMemoryServer},
};
use anneal_store::{network::Addressee, replica::Replica};
use async_trait::async_trait;
use tonic::{Request, Response, Status};

use super::acceptor::{Acceptor, Message};
use crate::late::peers::connect;

/// Maximum size of a message, which contains all values of a run. Ephemeral variables arrive in a
/// client's request, and can exceed gRPC's default of 4 MiB.
const MAX_MESSAGE_BYTES: usize = 256 << 20;

/// The members of the cluster, as far as this member knows.
#[derive(Clone, Default)]
pub(super) struct Members {
    /// The last known process of each voter.
    pub(super) voters: Vec<MemoryHolder>,
    /// The ids of the voters and the learners.
    pub(super) all: Vec<u64>,
}

#[async_trait]
pub(super) trait Network: Send + Sync {
    fn members(&self) -> Members;

    /// Sends a request to another member. Returns `None` if the request fails.
    async fn send(&self, member_id: u64, message: Message) -> Option<MemoryResponse>;
}

pub(super) struct Peers(pub(super) Replica);

#[async_trait]
impl Network for Peers {
    fn members(&self) -> Members {
        let membership = self.0.membership();
        let holder = |member_id| MemoryHolder {
            member_id,
            process: self.0.roster().sighting(member_id).process,
        };
        Members {
            voters: membership.voter_ids().map(holder).collect(),
            all: membership.nodes().map(|(id, _)| *id).collect(),
        }
    }

    async fn send(&self, member_id: u64, message: Message) -> Option<MemoryResponse> {
        let (channel, to) = connect(&self.0, member_id).ok()?;
        let mut client =
            SharedMemoryClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let response = match message {
            Message::Promise(request) => client.promise(to.address(request)).await,
            Message::Accept(request) => client.accept(to.address(request)).await,
            Message::Probe => client.probe(to.address(MemoryProbeRequest {})).await,
        };
        response.ok().map(Response::into_inner)
    }
}

pub(super) fn server(addressee: Addressee, acceptor: Arc<Acceptor>) -> SharedMemoryServer<Service> {
    let service = Service {
        addressee,
        acceptor,
    };
    SharedMemoryServer::new(service).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

pub(super) struct Service {
    addressee: Addressee,
    acceptor: Arc<Acceptor>,
}

impl Service {
    fn handle<T>(
        &self,
        request: Request<T>,
        message: impl FnOnce(T) -> Message,
    ) -> Result<Response<MemoryResponse>, Status> {
        self.addressee.check(request.metadata())?;
        let response = self.acceptor.handle(message(request.into_inner()));
        Ok(Response::new(response))
    }
}

#[tonic::async_trait]
impl SharedMemory for Service {
    async fn promise(
        &self,
        request: Request<MemoryPromiseRequest>,
    ) -> Result<Response<MemoryResponse>, Status> {
        self.handle(request, Message::Promise)
    }

    async fn accept(
        &self,
        request: Request<MemoryAcceptRequest>,
    ) -> Result<Response<MemoryResponse>, Status> {
        self.handle(request, Message::Accept)
    }

    async fn probe(
        &self,
        request: Request<MemoryProbeRequest>,
    ) -> Result<Response<MemoryResponse>, Status> {
        self.handle(request, |_| Message::Probe)
    }
}
