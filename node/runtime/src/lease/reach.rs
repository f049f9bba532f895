//! The way to whoever leads: through this process if this member does, else over the network.
//!
//! The leader's own engine takes the same path as any other; only the bytes do not leave the process.

use std::sync::{Arc, Mutex};
use std::time::Instant;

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
    network::{Addressee, MESSAGE_BYTES, Purpose},
    replica::{Leadership, LeadershipView, ProposeError, Replica},
};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use prost::Message as _;
use tokio::sync::{broadcast, mpsc, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::clock::BootTime;
use super::hub::{Hub, Leading};
use super::link::Leaders;
use super::quorum::QuorumClock;
use super::table::LeaderNow;
use crate::host::Host;

/// This member's hub while it leads.
pub type CurrentHub = watch::Receiver<Option<Arc<Hub>>>;

/// [`Leaders`] over a replica and the network.
pub struct Reach {
    replica: Replica,
    hub: CurrentHub,
    host: Host,
    /// Whose way it is: this member's own engine has its id.
    engine: u64,
    leader: watch::Receiver<Option<u64>>,
    engines: watch::Receiver<u64>,
}

impl Reach {
    /// The way from this member. Must be called within a tokio runtime.
    pub fn new(replica: Replica, hub: CurrentHub, host: Host, engine: u64) -> Self {
        Self {
            engine,
            leader: follow_leader(&replica),
            engines: follow_engines(&replica),
            replica,
            hub,
            host,
        }
    }

    /// Has the cluster know types of a worker, without an engine for them; waits until this member knows them too.
    ///
    /// # Errors
    /// `UNAVAILABLE`: there is no leader now.
    pub async fn declare(&self, types: Vec<Bytes>) -> Result<(), Status> {
        let mut leaders = self.leader.clone();
        let leader = match leaders.wait_for(Option::is_some).await {
            Ok(leader) => *leader,
            Err(_) => None,
        };
        let leader = leader.ok_or_else(|| Status::unavailable("this member is ending"))?;
        let request = proto::RegisterRequest {
            types,
            ..proto::RegisterRequest::default()
        };
        self.register_with(leader, request).await.map(drop)
    }

    /// Registers with whoever leads, here or elsewhere; waits until this member has applied it. Gives the index.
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
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES);
        let addressee = Addressee {
            cluster_id: self.replica.addressee().cluster_id.clone(),
            member_id: leader,
        };
        Ok((client, addressee))
    }
}

#[async_trait]
impl Leaders for Reach {
    fn leader(&self) -> watch::Receiver<Option<u64>> {
        self.leader.clone()
    }

    async fn register(
        &self,
        leader: u64,
        mut request: proto::RegisterRequest,
    ) -> Result<EngineRef, Status> {
        let me = self.engine;
        request.host = self.host.in_cluster(&self.replica).await?;
        request.follows = Some(self.replica.read(|machine| {
            let present = machine.engine(me);
            present.map_or(0, |present| present.engine.incarnation)
        }));
        let incarnation = self.register_with(leader, request).await?;
        Ok(EngineRef {
            member: me,
            incarnation,
        })
    }

    async fn attach(
        &self,
        leader: u64,
        outbound: mpsc::Receiver<FromEngine>,
    ) -> Result<BoxStream<'static, Result<FromLeader, Status>>, Status> {
        let outbound = ReceiverStream::new(outbound);
        if leader == self.replica.member_id() {
            let hub = self.hub.borrow().clone().ok_or_else(not_leading)?;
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

/// Who leads, without the rest of what a replica knows of it. Ends with the last reader.
fn follow_leader(replica: &Replica) -> watch::Receiver<Option<u64>> {
    let (seen, leader) = watch::channel(None);
    let mut view = replica.leadership();
    let me = replica.member_id();
    let follow = tokio::spawn(async move {
        while !seen.is_closed() {
            let now = match &*view.borrow_and_update() {
                LeadershipView::Leading(_) => Some(me),
                LeadershipView::Follower(hint) => Some(hint.member_id),
                LeadershipView::None | LeadershipView::Elected => None,
            };
            seen.send_if_modified(|before| std::mem::replace(before, now) != now);
            tokio::select! {
                changed = view.changed() => if changed.is_err() { return },
                () = seen.closed() => return,
            }
        }
    });
    replica.oversee_errand("what tells the engine who leads", follow);
    leader
}

/// Counts moments at which the engines may have changed. Ends with the last reader.
fn follow_engines(replica: &Replica) -> watch::Receiver<u64> {
    let (seen, engines) = watch::channel(0);
    let mut changes = replica.changes();
    let follow = tokio::spawn(async move {
        loop {
            let changed = tokio::select! {
                changed = changes.recv() => changed,
                () = seen.closed() => return,
            };
            match changed {
                Ok(changes) if !changes.engines && !changes.all => {}
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {
                    seen.send_modify(|count| *count += 1);
                }
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    });
    replica.oversee_errand("what tells the engine of registrations", follow);
    engines
}

/// Has all members know the types of a worker, as far as they don't.
async fn declare(replica: &Replica, types: Vec<Bytes>) -> Result<(), Status> {
    let named = types.into_iter().map(|schema| {
        let known = Type::decode(schema.clone());
        let known = known.map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok((known.name.into(), schema))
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
    declared.map(drop).map_err(|error| match error {
        ProposeError::LevelTooLow { .. } => Status::failed_precondition(error.to_string()),
        other => Status::unavailable(other.to_string()),
    })
}

/// Proposes a registration; only where this member leads.
///
/// # Errors
/// `UNAVAILABLE` if it does not, or the outcome is not known; registering again is always right.
pub async fn register(
    replica: &Replica,
    request: proto::RegisterRequest,
) -> Result<EngineRef, Status> {
    declare(replica, request.types).await?;
    if request.member_id == 0 {
        // Nobody is to have them yet.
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
        follows: request.follows,
    };
    let registered = replica.propose(CommandKind::RegisterEngine(command)).await;
    failpoint::pass(Failpoint::Registered);
    match registered {
        Ok(Outcome::Registered(engine)) => Ok(engine),
        Ok(other) => Err(Status::failed_precondition(format!(
            "the registration was not taken: {other:?}"
        ))),
        Err(error @ ProposeError::Stopped(_)) => Err(Status::aborted(error.to_string())),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

/// What a caller is told by a member that does not lead.
pub fn not_leading() -> Status {
    Status::failed_precondition("this member does not lead")
}

/// [`Leading`] over a replica, for one leadership.
pub struct Standpoint {
    replica: Replica,
    leadership: Leadership,
    quorum: Mutex<QuorumClock>,
}

impl Standpoint {
    /// The standpoint of this leadership.
    pub fn new(replica: Replica, leadership: Leadership) -> Self {
        let quorum = QuorumClock::new(Instant::now(), BootTime::now());
        Self {
            replica,
            leadership,
            quorum: Mutex::new(quorum),
        }
    }
}

impl Leading for Standpoint {
    fn leader_now(&self) -> LeaderNow {
        let mut quorum = self.quorum.lock().expect("no holder panics");
        let acknowledged = self.replica.quorum_acknowledged();
        let (now, boot_now) = (Instant::now(), BootTime::now());
        LeaderNow {
            applied_index: *self.replica.applied().borrow(),
            quorum_at: acknowledged.map(|at| quorum.moment(at, now, boot_now)),
        }
    }

    fn state_time_ms(&self) -> u64 {
        self.leadership.state_ms()
    }

    fn registered(&self) -> Vec<EngineRef> {
        registered(&self.replica)
    }
}

/// The engines that a replica has as registered and not expired.
pub fn registered(replica: &Replica) -> Vec<EngineRef> {
    replica.read(|machine| {
        machine
            .engines()
            .filter(|found| found.row.lease != LeaseState::Expired)
            .map(|found| found.engine)
            .collect()
    })
}
