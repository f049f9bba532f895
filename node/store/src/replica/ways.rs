//! The ways that Raft's messages take: to wherever a member was last seen, whatever the membership says.
//!
//! The membership can't follow members that have all moved before they have found each other, and connections that exist do
//! not follow it. Knows nothing of what is sent.

use std::future::Future;

use futures_util::Stream;
use openraft::{
    OptionalSend, RaftNetworkFactory,
    alias::SnapshotOf,
    base::{BoxFuture, BoxStream},
    errors::{RPCError, ReplicationClosed, StreamingError},
    network::{
        Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    },
    raft::{
        AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use super::roster::Roster;
use crate::{
    network::PeerNetwork,
    storage::checkpoint::CheckpointData,
    types::{MemberNode, TypeConfig, Vote},
};

/// The network of one member, with ways that follow the others.
#[derive(Clone)]
pub(super) struct Ways {
    pub(super) network: PeerNetwork,
    pub(super) roster: Roster,
}

/// What a way is for, as the network tells it apart.
#[derive(Clone, Copy)]
enum Use {
    Log,
    Heartbeat,
    Checkpoint,
}

type Connection = <PeerNetwork as RaftNetworkFactory<TypeConfig>>::Network;

/// The way to one member.
pub(super) struct Way {
    ways: Ways,
    target: u64,
    /// What the membership says of it.
    listed: MemberNode,
    purpose: Use,
    /// Where the connection leads.
    address: String,
    connection: Connection,
}

impl Ways {
    async fn way(&mut self, target: u64, listed: &MemberNode, purpose: Use) -> Way {
        let address = self.roster.address_of(target, listed);
        Way {
            connection: self.connect(target, &address, purpose).await,
            ways: self.clone(),
            target,
            listed: listed.clone(),
            purpose,
            address,
        }
    }

    async fn connect(&mut self, target: u64, address: &str, purpose: Use) -> Connection {
        let node = MemberNode {
            address: address.to_owned(),
            ..MemberNode::default()
        };
        match purpose {
            Use::Log => self.network.new_client(target, &node).await,
            Use::Heartbeat => self.network.new_heartbeat_client(target, &node).await,
            Use::Checkpoint => self.network.new_snapshot_client(target, &node).await,
        }
    }
}

impl Way {
    /// The connection to where the member is now.
    async fn connection(&mut self) -> &mut Connection {
        let address = self.ways.roster.address_of(self.target, &self.listed);
        if address != self.address {
            let connected = self.ways.connect(self.target, &address, self.purpose);
            self.connection = connected.await;
            self.address = address;
        }
        &mut self.connection
    }
}

impl RaftNetworkFactory<TypeConfig> for Ways {
    type Network = Way;

    async fn new_client(&mut self, target: u64, node: &MemberNode) -> Way {
        self.way(target, node, Use::Log).await
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MemberNode) -> Way {
        self.way(target, node, Use::Heartbeat).await
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &MemberNode) -> Way {
        self.way(target, node, Use::Checkpoint).await
    }
}

impl NetBackoff<TypeConfig> for Way {
    fn backoff(&self) -> Option<Backoff> {
        self.connection.backoff()
    }
}

impl NetStreamAppend<TypeConfig> for Way {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let connection = self.connection().await;
            connection.stream_append(input, option).await
        })
    }
}

impl NetVote<TypeConfig> for Way {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.connection().await.vote(request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.connection().await.pre_vote(request, option).await
    }
}

impl NetTransferLeader<TypeConfig> for Way {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let connection = self.connection().await;
        connection.transfer_leader(request, option).await
    }
}

impl NetSnapshot<TypeConfig> for Way {
    type SnapshotData = CheckpointData;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        checkpoint: SnapshotOf<TypeConfig, CheckpointData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let connection = self.connection().await;
        connection
            .full_snapshot(vote, checkpoint, cancel, option)
            .await
    }
}
