//! Connects an engine to the leader: in process if this member is the leader, and over the network
//! otherwise.
//!
//! The leader's own engine uses the same protocol as every other engine. Only the transport
//! differs.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_proto::engine::v1::{
    self as proto, FromEngine, FromLeader, engines_client::EnginesClient,
};
use anneal_proto::worker::v1::Type;
use anneal_statemachine::command::{CommandKind, RegisterEngine};
use anneal_statemachine::id::{EngineRef, Text};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::LeaseState;
use anneal_store::{
    network::{Addressee, MAX_MESSAGE_BYTES, Purpose},
    replica::{Leadership, LeadershipView, ProposeError, Replica},
};
use anneal_worker::{scope::stored_form, types::retry_policy};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use prost::Message as _;
use tokio::sync::{broadcast, mpsc, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::clock::BootTime;
use super::hub::{EngineHub, LeaderState};
use super::link::LeaderConnector;
use super::quorum::QuorumClock;
use super::table::LeaderStatus;
use crate::host::Host;

/// Watches the `EngineHub`, which serves the engines' streams to the leader. The value is `None`
/// unless this member is the leader.
pub type CurrentHub = watch::Receiver<Option<Arc<EngineHub>>>;

/// The [`LeaderConnector`] implementation backed by the local replica and the network.
pub struct ClusterConnector {
    replica: Replica,
    hub: CurrentHub,
    host: Host,
    /// Id of the engine to connect. A member's own engine uses the member id.
    engine: u64,
    leader: watch::Receiver<Option<u64>>,
    engines: watch::Receiver<u64>,
    /// The host's takeover time. `None` for a worker, which has no host directory.
    takeover_after: Option<Duration>,
}

impl ClusterConnector {
    /// Creates a connector. Must be called within a Tokio runtime.
    pub fn new(replica: Replica, hub: CurrentHub, host: Host, engine: u64) -> Self {
        Self {
            engine,
            leader: follow_leader(&replica),
            engines: follow_engines(&replica),
            replica,
            hub,
            host,
            takeover_after: None,
        }
    }

    /// Has each registration describe the host directory too.
    #[must_use]
    pub fn with_takeover_after(mut self, takeover_after: Option<Duration>) -> Self {
        self.takeover_after = takeover_after;
        self
    }

    /// Declares a worker's types without registering an engine, and waits until the local replica
    /// has applied them.
    ///
    /// # Errors
    ///
    /// Returns `UNAVAILABLE` if the cluster currently has no leader.
    pub async fn declare(&self, types: Vec<Bytes>) -> Result<(), Status> {
        let mut leaders = self.leader.clone();
        let leader = match leaders.wait_for(Option::is_some).await {
            Ok(leader) => *leader,
            Err(_) => None,
        };
        let leader = leader.ok_or_else(|| Status::unavailable("this member is shutting down"))?;
        let request = proto::RegisterRequest {
            types,
            ..proto::RegisterRequest::default()
        };
        self.register_with(leader, request).await.map(drop)
    }

    /// Sends a registration to the leader and waits until the local replica has applied it. Returns
    /// the log index.
    async fn register_with(
        &self,
        leader: u64,
        request: proto::RegisterRequest,
    ) -> Result<u64, Status> {
        let index = if leader == self.replica.member_id() {
            register(&self.replica, request).await?.incarnation
        } else {
            let (mut client, addressee) = self.client(leader)?;
            let reply = client.register(addressee.address(request)).await?;
            reply.into_inner().incarnation
        };
        let applied = self.replica.wait_applied(index).await;
        applied.map_err(|error| error.status())?;
        Ok(index)
    }

    fn client(
        &self,
        leader: u64,
    ) -> Result<(EnginesClient<tonic::transport::Channel>, Addressee), Status> {
        let hint = self.replica.leadership().borrow().leader().cloned();
        let hint = hint
            .filter(|hint| hint.member_id == leader)
            .ok_or_else(|| Status::unavailable("the leader has changed"))?;
        let channel = self.replica.channels().get(&hint.address, Purpose::Calls);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let client = EnginesClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let addressee = Addressee {
            cluster_id: self.replica.addressee().cluster_id.clone(),
            member_id: leader,
        };
        Ok((client, addressee))
    }
}

#[async_trait]
impl LeaderConnector for ClusterConnector {
    fn leader(&self) -> watch::Receiver<Option<u64>> {
        self.leader.clone()
    }

    async fn register(
        &self,
        leader: u64,
        mut request: proto::RegisterRequest,
    ) -> Result<EngineRef, Status> {
        let me = self.engine;
        request.host = self.host.cluster_host_id(&self.replica).await?;
        request.follows = Some(self.replica.read(|machine| {
            let present = machine.engine(me);
            present.map_or(0, |present| present.engine.incarnation)
        }));
        let incarnation = self.register_with(leader, request).await?;
        let engine = EngineRef {
            member: me,
            incarnation,
        };
        // The engine gets no work before it has attached, so every call records the right directory.
        if let Some(takeover_after) = self.takeover_after {
            super::host::describe(&self.replica, engine, takeover_after).await?;
        }
        Ok(engine)
    }

    async fn attach(
        &self,
        leader: u64,
        outbound: mpsc::Receiver<FromEngine>,
    ) -> Result<BoxStream<'static, Result<FromLeader, Status>>, Status> {
        let outbound = ReceiverStream::new(outbound);
        if leader == self.replica.member_id() {
            let hub = self.hub.borrow().clone().ok_or_else(not_leader_error)?;
            let inbound = hub.attach(outbound.map(Ok)).await?;
            return Ok(Box::pin(ReceiverStream::new(inbound).map(Ok)));
        }
        let (mut client, addressee) = self.client(leader)?;
        let reply = client.attach(addressee.address(outbound)).await?;
        Ok(Box::pin(reply.into_inner()))
    }

    fn registered(&self) -> Option<EngineRef> {
        self.replica.read(|machine| {
            let found = machine.engine(self.engine)?;
            let live = found.row.lease != LeaseState::Expired;
            live.then_some(found.engine)
        })
    }

    fn applied_index(&self) -> u64 {
        *self.replica.applied().borrow()
    }

    fn engines(&self) -> watch::Receiver<u64> {
        self.engines.clone()
    }
}

/// Returns a receiver for the leader's member id. The background task exits when the last receiver
/// is dropped.
fn follow_leader(replica: &Replica) -> watch::Receiver<Option<u64>> {
    let (sender, leader) = watch::channel(None);
    let mut view = replica.leadership();
    let me = replica.member_id();
    let follow = tokio::spawn(async move {
        while !sender.is_closed() {
            let now = match &*view.borrow_and_update() {
                LeadershipView::Leading(_) => Some(me),
                LeadershipView::Follower(hint) => Some(hint.member_id),
                LeadershipView::None | LeadershipView::Elected => None,
            };
            sender.send_if_modified(|before| std::mem::replace(before, now) != now);
            tokio::select! {
                changed = view.changed() => if changed.is_err() { return },
                () = sender.closed() => return,
            }
        }
    });
    replica.supervise_finite("the task that notifies the engine of a new leader", follow);
    leader
}

/// Returns a counter that increments whenever the registered engines may have changed. The
/// background task exits when the last receiver is dropped.
fn follow_engines(replica: &Replica) -> watch::Receiver<u64> {
    let (sender, engines) = watch::channel(0);
    let mut changes = replica.changes();
    let follow = tokio::spawn(async move {
        loop {
            let changed = tokio::select! {
                changed = changes.recv() => changed,
                () = sender.closed() => return,
            };
            match changed {
                Ok(changes) if !changes.engines && !changes.all => {}
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {
                    sender.send_modify(|count| *count += 1);
                }
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    });
    replica.supervise_finite(
        "the task that checks whether the engine is still registered",
        follow,
    );
    engines
}

/// Writes the schemas of a worker's resource types to the Raft log, skipping unchanged schemas.
async fn declare(replica: &Replica, types: Vec<Bytes>) -> Result<(), Status> {
    let named = types.into_iter().map(|schema| {
        let known = Type::decode(schema);
        let known = known.map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok(stored_form(known))
    });
    let mut types: Vec<(Text, Bytes)> = named.collect::<Result<_, Status>>()?;
    let known = replica.read(|state| Arc::clone(state.declared_types()));
    types.retain(|(name, schema)| known.get(name) != Some(schema));
    if types.is_empty() {
        return Ok(());
    }
    let types = types.into_iter().map(|(name, schema)| (name, Some(schema)));
    let command = CommandKind::DeclareTypes {
        types: types.collect(),
    };
    let declared = replica.propose(command).await;
    declared
        .map(drop)
        .map_err(|error| Status::unavailable(error.to_string()))
}

/// Proposes an engine registration. Must be called on the leader.
///
/// # Errors
///
/// Returns `UNAVAILABLE` if this member is not the leader or the outcome is unknown. Retrying is
/// always safe.
pub async fn register(
    replica: &Replica,
    request: proto::RegisterRequest,
) -> Result<EngineRef, Status> {
    let decoded = request
        .types
        .iter()
        .filter_map(|encoded| Type::decode(encoded.clone()).ok());
    let retry_policies = decoded
        .filter_map(|declared| retry_policy(&declared))
        .collect();
    declare(replica, request.types).await?;
    if request.member_id == 0 {
        // Member id 0 means that the caller only wants to declare resource types, not to register
        // an engine. Reuse the `incarnation` field to return the applied log index.
        return Ok(EngineRef {
            member: 0,
            incarnation: *replica.applied().borrow(),
        });
    }
    let mut offers: Vec<_> = request.offers.into_iter().map(Into::into).collect();
    offers.sort();
    let label = |label: proto::Label| (label.name.into(), label.value.into());
    let command = RegisterEngine {
        member: request.member_id,
        host: request.host.into(),
        address: request.address.into(),
        capacity: request.capacity,
        offers,
        labels: request.labels.into_iter().map(label).collect(),
        previous_incarnation: request.follows,
        retry_policies,
    };
    let registered = replica.propose(CommandKind::RegisterEngine(command)).await;
    failpoint::pass(Failpoint::Registered);
    match registered {
        Ok(Outcome::Registered(engine)) => Ok(engine),
        Ok(other) => Err(Status::failed_precondition(format!(
            "engine registration was rejected: {other:?}"
        ))),
        Err(error @ ProposeError::Stopped(_)) => Err(Status::aborted(error.to_string())),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

/// Returns the error for a request that reached a member other than the leader.
pub fn not_leader_error() -> Status {
    Status::failed_precondition("this member is not the leader")
}

/// The [`LeaderState`] implementation backed by the local replica. Valid until this member loses
/// leadership.
pub struct ReplicaLeaderState {
    replica: Replica,
    leadership: Leadership,
    quorum: Mutex<QuorumClock>,
}

impl ReplicaLeaderState {
    pub fn new(replica: Replica, leadership: Leadership) -> Self {
        let quorum = QuorumClock::new(Instant::now(), BootTime::now());
        Self {
            replica,
            leadership,
            quorum: Mutex::new(quorum),
        }
    }
}

impl LeaderState for ReplicaLeaderState {
    fn leader_status(&self) -> LeaderStatus {
        let mut quorum = self.quorum.lock().expect("mutex is not poisoned");
        let acknowledged = self.replica.quorum_acknowledged();
        let (now, boot_now) = (Instant::now(), BootTime::now());
        LeaderStatus {
            applied_index: *self.replica.applied().borrow(),
            quorum_at: acknowledged.map(|at| quorum.to_boot_time(at, now, boot_now)),
        }
    }

    fn state_time_ms(&self) -> u64 {
        self.leadership.state_ms()
    }

    fn registered(&self) -> Vec<EngineRef> {
        registered(&self.replica)
    }
}

/// Returns the engines that are registered and not expired in `replica`.
pub fn registered(replica: &Replica) -> Vec<EngineRef> {
    replica.read(|machine| {
        machine
            .engines()
            .filter(|found| found.row.lease != LeaseState::Expired)
            .map(|found| found.engine)
            .collect()
    })
}
