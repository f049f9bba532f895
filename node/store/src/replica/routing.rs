//! Sends Raft messages to each member's latest address. Addresses come from the roster, a list that
//! members exchange outside the Raft log.
//!
//! The addresses in the Raft membership are not enough. Updating them needs a quorum, which is
//! unreachable if all members have moved at once. Existing connections also ignore membership
//! updates. This module does not depend on message contents.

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
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use super::roster::Roster;
use crate::{
    network::PeerNetwork,
    storage::checkpoint::CheckpointData,
    types::{MemberNode, TypeConfig, Vote},
};

/// Raft network factory whose connections follow address changes in the roster.
#[derive(Clone)]
pub(super) struct RoutedNetwork {
    pub(super) network: PeerNetwork,
    pub(super) roster: Roster,
}

/// The kind of traffic that a connection carries. Remembered so that reconnecting creates the same
/// kind of connection.
#[derive(Clone, Copy)]
enum ConnectionKind {
    Log,
    Heartbeat,
    Checkpoint,
}

type Connection = <PeerNetwork as RaftNetworkFactory<TypeConfig>>::Network;

/// Connection to one member that is re-created when the member's address changes.
pub(super) struct RoutedConnection {
    network: RoutedNetwork,
    target: u64,
    /// The member's entry in the Raft membership. Its address is used if the roster has no address
    /// for the member.
    listed: MemberNode,
    purpose: ConnectionKind,
    /// Address of the current connection.
    address: String,
    connection: Connection,
}

impl RoutedNetwork {
    async fn routed_connection(
        &mut self,
        target: u64,
        listed: &MemberNode,
        purpose: ConnectionKind,
    ) -> RoutedConnection {
        let address = self.roster.address_of(target, listed);
        RoutedConnection {
            connection: self.connect(target, &address, purpose).await,
            network: self.clone(),
            target,
            listed: listed.clone(),
            purpose,
            address,
        }
    }

    async fn connect(&mut self, target: u64, address: &str, purpose: ConnectionKind) -> Connection {
        let node = MemberNode {
            address: address.to_owned(),
            ..MemberNode::default()
        };
        match purpose {
            ConnectionKind::Log => self.network.new_client(target, &node).await,
            ConnectionKind::Heartbeat => self.network.new_heartbeat_client(target, &node).await,
            ConnectionKind::Checkpoint => self.network.new_snapshot_client(target, &node).await,
        }
    }
}

impl RoutedConnection {
    /// Returns a connection to the member's current address, reconnecting if the address has
    /// changed.
    async fn connection(&mut self) -> &mut Connection {
        let address = self.network.roster.address_of(self.target, &self.listed);
        if address != self.address {
            let connected = self.network.connect(self.target, &address, self.purpose);
            self.connection = connected.await;
            self.address = address;
        }
        &mut self.connection
    }
}

impl RaftNetworkFactory<TypeConfig> for RoutedNetwork {
    type Network = RoutedConnection;

    async fn new_client(&mut self, target: u64, node: &MemberNode) -> RoutedConnection {
        self.routed_connection(target, node, ConnectionKind::Log)
            .await
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MemberNode) -> RoutedConnection {
        self.routed_connection(target, node, ConnectionKind::Heartbeat)
            .await
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &MemberNode) -> RoutedConnection {
        self.routed_connection(target, node, ConnectionKind::Checkpoint)
            .await
    }
}

impl NetBackoff<TypeConfig> for RoutedConnection {
    fn backoff(&self) -> Option<Backoff> {
        self.connection.backoff()
    }
}

impl NetStreamAppend<TypeConfig> for RoutedConnection {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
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

impl NetVote<TypeConfig> for RoutedConnection {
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

impl NetTransferLeader<TypeConfig> for RoutedConnection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let connection = self.connection().await;
        connection.transfer_leader(request, option).await
    }
}

impl NetSnapshot<TypeConfig> for RoutedConnection {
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
