//! The leader's end of the engine streams. Responds to heartbeats, receives results and sends read
//! requests.
//!
//! The hub knows nothing about stacks or assignments. A member creates a new hub each time it
//! becomes the leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anneal_proto::engine::v1::{
    self as proto, FromEngine, FromLeader, from_engine, from_leader, heartbeat_answer,
};
use anneal_statemachine::id::EngineRef;
use tokio::sync::{mpsc, watch};
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

use super::clock::BootTime;
use super::table::{
    HeartbeatStatus, LeaderStatus, LeaseStatus, LeaseTable, RenewalDecision, RenewalRejection,
};

/// Maximum number of messages queued for one engine: heartbeat responses, acknowledgements and read
/// requests. Excess messages are dropped, so an engine that stops reading loses its lease.
const MAX_OUTBOUND_MESSAGES: usize = 256;
/// Maximum number of received result batches waiting to be proposed. Each engine has at most eight
/// batches in flight, so this suffices for about a hundred engines. Engines are asked to resend
/// excess batches.
pub const MAX_INTAKE_BATCHES: usize = 1_024;
/// Maximum number of queued responses to read requests. Responses that do not fit are dropped, so
/// this exceeds the maximum number of outstanding reads.
pub const MAX_QUEUED_READ_RESPONSES: usize = 4_096;

/// Gives `EngineHub` the information from the leader's replica that is needed to respond to
/// heartbeats.
pub trait LeaderState: Send + Sync {
    /// Returns the leader's applied index and the time of its last quorum acknowledgement.
    fn leader_status(&self) -> LeaderStatus;
    /// Returns the current time on the state machine's clock, in milliseconds.
    fn state_time_ms(&self) -> u64;
    /// Returns the engines that are registered and not expired.
    fn registered(&self) -> Vec<EngineRef>;
}

/// A batch of action results received from an engine.
#[derive(Debug)]
pub struct ReceivedResults {
    pub engine: EngineRef,
    /// The engine's sequence number for this batch.
    pub sequence: u64,
    /// Encoded reports.
    pub reports: Vec<bytes::Bytes>,
}

/// An engine's response to a read request.
#[derive(Debug)]
pub struct ReadResponse {
    pub engine: EngineRef,
    pub response: proto::ObservationAnswer,
}

/// The leader's table of engine leases.
///
/// A leader must never renew a lease after proposing its expiry. The table is therefore kept for
/// the whole leadership, even if the `EngineHub` is restarted.
pub type SharedLeaseTable = Arc<Mutex<LeaseTable<EngineRef>>>;

/// The leader's streams to all engines. Closed when the leadership ends.
pub struct EngineHub {
    leader_state: Box<dyn LeaderState>,
    table: SharedLeaseTable,
    links: Mutex<BTreeMap<EngineRef, mpsc::Sender<FromLeader>>>,
    intake: mpsc::Sender<ReceivedResults>,
    read_responses: mpsc::Sender<ReadResponse>,
    /// The last `Engine::waiting` count that each engine reported. The flag is set until
    /// `take_waiting` has returned the count. A missing entry means a count of zero.
    waiting: Mutex<BTreeMap<EngineRef, (u32, bool)>>,
    availability: watch::Sender<u64>,
}

/// The channels on which the leader receives action results and read responses from all engines.
#[derive(Debug)]
pub struct HubReceivers {
    /// Action results to propose.
    pub intake: mpsc::Receiver<ReceivedResults>,
    /// Responses to read requests.
    pub read_responses: mpsc::Receiver<ReadResponse>,
}

impl EngineHub {
    /// Creates an `EngineHub` and its receivers. The leader must already have applied a log entry
    /// from its own term.
    pub fn new(
        leader_state: Box<dyn LeaderState>,
        table: SharedLeaseTable,
    ) -> (Arc<Self>, HubReceivers) {
        let (intake, intake_out) = mpsc::channel(MAX_INTAKE_BATCHES);
        let (answers, answers_out) = mpsc::channel(MAX_QUEUED_READ_RESPONSES);
        let hub = Self {
            leader_state,
            table,
            links: Mutex::default(),
            intake,
            read_responses: answers,
            waiting: Mutex::default(),
            availability: watch::Sender::new(0),
        };
        let inflow = HubReceivers {
            intake: intake_out,
            read_responses: answers_out,
        };
        (Arc::new(hub), inflow)
    }

    /// Spawns a task that serves an engine until its stream ends. Returns the receiver of the
    /// messages for that engine.
    ///
    /// # Errors
    ///
    /// Returns an error if the first message is not `Hello`.
    pub async fn attach(
        self: &Arc<Self>,
        mut inbound: impl Stream<Item = Result<FromEngine, Status>> + Send + Unpin + 'static,
    ) -> Result<mpsc::Receiver<FromLeader>, Status> {
        let engine = parse_hello(inbound.next().await)?;
        let (outbound, out) = mpsc::channel(MAX_OUTBOUND_MESSAGES);
        lock(&self.links).insert(engine, outbound.clone());
        self.notify_availability();
        anneal_telemetry::debug!(%engine, "engine connected");
        // A strong reference would keep the hub alive after the leadership ends.
        let hub = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(Ok(message)) = inbound.next().await {
                let Some(hub) = hub.upgrade() else { break };
                let Some(message) = message.message else {
                    continue;
                };
                hub.handle_message(engine, message, &outbound);
            }
            if let Some(hub) = hub.upgrade() {
                hub.detach(engine, &outbound);
            }
        });
        Ok(out)
    }

    /// Sends a message to an engine. Returns `false` if the engine is not connected or its queue is
    /// full.
    pub fn send(&self, engine: EngineRef, message: from_leader::Message) -> bool {
        let links = lock(&self.links);
        links
            .get(&engine)
            .is_some_and(|link| link.try_send(wrap(message)).is_ok())
    }

    /// Calls `f` with the lease table locked.
    pub fn with_table<T>(&self, f: impl FnOnce(&mut LeaseTable<EngineRef>) -> T) -> T {
        f(&mut lock(&self.table))
    }

    /// Synchronizes the lease table with the engines registered in the state machine. A new engine
    /// can receive work from then on, provided that it is connected.
    pub fn sync_registrations(&self) {
        let registered = self.leader_state.registered();
        let any_new = lock(&self.table).set_registered(registered, BootTime::now());
        if any_new {
            self.notify_availability();
        }
    }

    /// Returns the status of an engine's lease.
    pub fn lease_status(&self, engine: EngineRef) -> LeaseStatus {
        lock(&self.table).status(&engine, BootTime::now())
    }

    /// Retains the engines that can accept work, meaning that they have a live lease and an open
    /// stream. The locks are taken once for all engines, to avoid delaying heartbeats.
    pub fn retain_available(&self, engines: &mut Vec<EngineRef>) {
        let links = lock(&self.links);
        let table = lock(&self.table);
        let now = BootTime::now();
        engines.retain(|engine| links.contains_key(engine) && table.accepts_work(engine, now));
    }

    /// Takes the unread reports of how many provider calls on each engine are only waiting for an
    /// external event.
    pub fn take_waiting(&self) -> Vec<(EngineRef, u32)> {
        let mut reported = lock(&self.waiting);
        let updates = reported.iter_mut().filter(|(_, (_, new))| *new);
        let updates = updates.map(|(engine, (waiting, new))| {
            *new = false;
            (*engine, *waiting)
        });
        let updates = updates.collect();
        reported.retain(|_, (waiting, _)| *waiting > 0);
        updates
    }

    /// Records how many of an engine's provider calls are only waiting for an external event, for
    /// `take_waiting` to return. An unchanged number still counts as a new report, because
    /// different calls may be waiting now.
    fn record_waiting(&self, engine: EngineRef, waiting: u32) {
        let mut reported = lock(&self.waiting);
        if waiting > 0 || reported.contains_key(&engine) {
            reported.insert(engine, (waiting, true));
            drop(reported);
            self.notify_availability();
        }
    }

    /// Returns a receiver that is notified whenever the available engines or their capacity may
    /// have changed.
    pub fn availability(&self) -> watch::Receiver<u64> {
        self.availability.subscribe()
    }

    fn notify_availability(&self) {
        self.availability.send_modify(|count| *count += 1);
    }

    /// Closes all engine streams at the end of the leadership.
    pub fn close(&self, reason: &str) {
        for (_, link) in std::mem::take(&mut *lock(&self.links)) {
            let stop = proto::StopRequest {
                reason: reason.to_owned(),
            };
            // The stop message is best effort. If the queue is full, the engine still sees its
            // stream close.
            let _ = link.try_send(wrap(from_leader::Message::Stop(stop)));
        }
    }

    fn handle_message(
        &self,
        engine: EngineRef,
        message: from_engine::Message,
        outbound: &mpsc::Sender<FromLeader>,
    ) {
        match message {
            from_engine::Message::Heartbeat(beat) => {
                let answer = self.heartbeat(engine, beat);
                let _ = outbound.try_send(wrap(from_leader::Message::Heartbeat(answer)));
            }
            from_engine::Message::Results(batch) => {
                let sequence = batch.sequence;
                let taken = self.intake.try_send(ReceivedResults {
                    engine,
                    sequence,
                    reports: batch.reports,
                });
                if taken.is_err() {
                    self.acknowledge_results(engine, sequence, false);
                }
            }
            from_engine::Message::Observation(answer) => {
                // A dropped response is harmless, because the next drift scan reads the instance
                // again.
                let _ = self.read_responses.try_send(ReadResponse {
                    engine,
                    response: answer,
                });
            }
            from_engine::Message::Hello(_) => {
                anneal_telemetry::warn!(%engine, "engine sent a duplicate Hello");
            }
        }
    }

    /// Reports to an engine whether its batch of results was applied.
    pub fn acknowledge_results(&self, engine: EngineRef, sequence: u64, applied: bool) {
        let answer = proto::ResultAnswer { sequence, applied };
        self.send(engine, from_leader::Message::Results(answer));
    }

    fn heartbeat(&self, engine: EngineRef, beat: proto::Heartbeat) -> proto::HeartbeatAnswer {
        let leader = self.leader_state.leader_status();
        let now = BootTime::now();
        let reported = HeartbeatStatus {
            applied_index: beat.applied_index,
            running: beat.running,
            draining: beat.draining,
        };
        let mut table = lock(&self.table);
        let before = table.status(&engine, now);
        let mut decision = table.heartbeat(engine, reported, leader, now);
        if decision == RenewalDecision::Rejected(RenewalRejection::NotRegistered) {
            // The lease table may be out of date if the engine has only just registered. Refresh
            // the table from the state machine, and try again.
            drop(table);
            self.sync_registrations();
            table = lock(&self.table);
            decision = table.heartbeat(engine, reported, leader, now);
        }
        if table.status(&engine, now) != before {
            self.notify_availability();
        }
        drop(table);
        match decision {
            RenewalDecision::Renewed { .. } => self.record_waiting(engine, beat.waiting),
            RenewalDecision::Rejected(refusal) => {
                anneal_telemetry::info!(%engine, %refusal, "lease renewal rejected");
            }
        }
        proto::HeartbeatAnswer {
            sequence: beat.sequence,
            verdict: Some(self.encode_decision(decision)),
        }
    }

    fn encode_decision(&self, decision: RenewalDecision) -> heartbeat_answer::Verdict {
        use proto::lease_refused::Reason;
        match decision {
            RenewalDecision::Renewed {
                lease_ms,
                quorum_age_ms,
            } => heartbeat_answer::Verdict::Renewed(proto::LeaseRenewed {
                lease_ms,
                quorum_age_ms,
                state_time_ms: self.leader_state.state_time_ms(),
            }),
            RenewalDecision::Rejected(refusal) => {
                let reason = match refusal {
                    RenewalRejection::Expiring => Reason::Expiring,
                    RenewalRejection::ReplicaStalled => Reason::StandingStill,
                    RenewalRejection::NoQuorum => Reason::NoQuorum,
                    RenewalRejection::NotRegistered => Reason::NotRegistered,
                };
                heartbeat_answer::Verdict::Refused(proto::LeaseRefused {
                    reason: reason.into(),
                })
            }
        }
    }

    fn detach(&self, engine: EngineRef, outbound: &mpsc::Sender<FromLeader>) {
        let mut links = lock(&self.links);
        // Remove the entry only if it belongs to this stream. The engine may already have
        // reconnected on a new stream.
        if links
            .get(&engine)
            .is_some_and(|link| link.same_channel(outbound))
        {
            links.remove(&engine);
            anneal_telemetry::debug!(%engine, "engine disconnected");
            self.record_waiting(engine, 0);
        }
        self.notify_availability();
    }
}

fn parse_hello(first: Option<Result<FromEngine, Status>>) -> Result<EngineRef, Status> {
    match first.transpose()?.and_then(|message| message.message) {
        Some(from_engine::Message::Hello(hello)) => Ok(EngineRef {
            member: hello.member_id,
            incarnation: hello.incarnation,
        }),
        _ => Err(Status::invalid_argument(
            "the first message on an engine stream must be Hello",
        )),
    }
}

fn wrap(message: from_leader::Message) -> FromLeader {
    FromLeader {
        message: Some(message),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().expect("mutex is not poisoned")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::hostile::corrupted;
    use crate::lease::table::LeaseSettings;

    const ENGINE: EngineRef = EngineRef {
        member: 2,
        incarnation: 9,
    };

    struct FakeLeader;

    impl LeaderState for FakeLeader {
        fn leader_status(&self) -> LeaderStatus {
            LeaderStatus {
                applied_index: 5,
                quorum_at: Some(BootTime::now()),
            }
        }

        fn state_time_ms(&self) -> u64 {
            7
        }

        fn registered(&self) -> Vec<EngineRef> {
            vec![ENGINE]
        }
    }

    /// Returns an encoded sample of each message that an engine sends.
    fn sample_messages() -> Vec<Vec<u8>> {
        let hello = proto::Hello {
            member_id: 2,
            incarnation: 9,
        };
        let beat = proto::Heartbeat {
            sequence: 3,
            applied_index: 5,
            running: 1,
            draining: true,
            waiting: 1,
        };
        let results = proto::ResultBatch {
            sequence: 4,
            reports: vec![bytes::Bytes::from_static(b"report"); 2],
        };
        let observation = proto::ObservationAnswer {
            sequence: 1,
            instance: 8,
            seen: 6,
            found: Some(proto::observation_answer::Found::Same(proto::Sameness {})),
        };
        let all = [
            from_engine::Message::Hello(hello),
            from_engine::Message::Heartbeat(beat),
            from_engine::Message::Results(results),
            from_engine::Message::Observation(observation),
        ];
        let encoded = all.map(|message| {
            let message = Some(message);
            FromEngine { message }.encode_to_vec()
        });
        encoded.to_vec()
    }

    fn hub() -> (Arc<EngineHub>, HubReceivers) {
        let table = LeaseTable::new(LeaseSettings::default(), BootTime::now());
        EngineHub::new(Box::new(FakeLeader), Arc::new(Mutex::new(table)))
    }

    #[test]
    fn registration_after_connect_notifies_subscribers() {
        let (hub, _inflow) = hub();
        let (outbound, _out) = mpsc::channel(1);
        lock(&hub.links).insert(ENGINE, outbound);
        let mut availability = hub.availability();
        let available = || {
            let mut engines = vec![ENGINE];
            hub.retain_available(&mut engines);
            engines
        };
        assert!(available().is_empty());
        hub.sync_registrations();
        assert_eq!(available(), [ENGINE]);
        assert!(availability.has_changed().unwrap());
        availability.mark_unchanged();
        hub.sync_registrations();
        assert!(
            !availability.has_changed().unwrap(),
            "an unchanged set of engines sends no notification"
        );
    }

    proptest! {
        #[test]
        fn corrupted_engine_messages_are_handled_or_ignored(
            bytes in prop::sample::select(sample_messages()).prop_flat_map(corrupted),
        ) {
            let (hub, mut inflow) = hub();
            let (outbound, mut out) = mpsc::channel(1);
            let Ok(FromEngine { message: Some(message) }) = FromEngine::decode(&bytes[..]) else {
                return Ok(());
            };
            hub.handle_message(ENGINE, message.clone(), &outbound);
            let answered = out.try_recv().ok().and_then(|answer| answer.message);
            match message {
                from_engine::Message::Heartbeat(beat) => {
                    let of_it = matches!(
                        answered,
                        Some(from_leader::Message::Heartbeat(answer)) if answer.sequence == beat.sequence
                    );
                    prop_assert!(of_it, "the response carries the heartbeat's sequence number");
                }
                from_engine::Message::Results(batch) => {
                    let taken = inflow.intake.try_recv().map(|intake| intake.reports.len());
                    prop_assert_eq!(taken.ok(), Some(batch.reports.len()));
                }
                from_engine::Message::Observation(answer) => {
                    let taken = inflow.read_responses.try_recv().map(|taken| taken.response);
                    prop_assert_eq!(taken.ok(), Some(answer));
                }
                from_engine::Message::Hello(_) => prop_assert!(answered.is_none()),
            }
        }

        #[test]
        fn stream_must_start_with_hello(
            bytes in prop::sample::select(sample_messages()).prop_flat_map(corrupted),
        ) {
            let Ok(first) = FromEngine::decode(&bytes[..]) else {
                return Ok(());
            };
            let is_hello = matches!(first.message, Some(from_engine::Message::Hello(_)));
            prop_assert_eq!(parse_hello(Some(Ok(first))).is_ok(), is_hello);
        }
    }
}
