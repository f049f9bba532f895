//! The engine's end of the stream to the leader. Registers the engine, renews its lease, and sends
//! results and read responses.
//!
//! The link knows nothing about assignments. After any failure it reconnects to the current leader
//! and resends unacknowledged results.

use std::sync::Arc;
use std::time::Duration;

use anneal_proto::engine::v1::{
    self as proto, FromEngine, FromLeader, from_engine, from_leader, heartbeat_answer,
};
use anneal_statemachine::id::EngineRef;
use async_trait::async_trait;
use futures_util::stream::BoxStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_stream::StreamExt;
use tonic::Status;

use super::engine::Engine;
use super::outbox::Outbox;
use super::own::Renewal;

/// Delay between connection attempts. Shorter than an election, so that a new leader is found
/// promptly.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// Timeout for registering and for opening the stream. Short enough that a lost response does not
/// make the lease expire, and long enough for a leader to report that it has no quorum.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of messages queued for the leader: all unacknowledged batches, plus some read
/// responses.
const MAX_OUTBOUND_MESSAGES: usize = 256;
/// Debounce delay before the `Engine::waiting` count is reported to the leader.
///
/// A provider call that is only waiting for an external event does no work, so the leader can
/// assign another call in its place.
const WAITING_DEBOUNCE: Duration = Duration::from_millis(100);
/// Number of heartbeat intervals without a message after which the leader is considered
/// unreachable.
const MAX_MISSED_HEARTBEATS: u32 = 3;

/// Connects an engine to the current leader.
#[async_trait]
pub trait LeaderConnector: Send + Sync {
    /// Subscribes to the id of the leader, as known to this member.
    fn leader(&self) -> watch::Receiver<Option<u64>>;

    /// Registers an engine on this member's host, replacing the registration in the local replica.
    /// Waits until the new registration is visible in that replica, and returns its id.
    async fn register(
        &self,
        leader: u64,
        request: proto::RegisterRequest,
    ) -> Result<EngineRef, Status>;

    /// Opens the bidirectional stream to the leader.
    async fn attach(
        &self,
        leader: u64,
        outbound: mpsc::Receiver<FromEngine>,
    ) -> Result<BoxStream<'static, Result<FromLeader, Status>>, Status>;

    /// Returns the id of the engine's registration according to the local replica, or `None` if the
    /// registration is missing or has expired.
    fn registered(&self) -> Option<EngineRef>;

    /// Returns the last log index applied by the local replica.
    fn applied_index(&self) -> u64;

    /// Returns a receiver that is notified whenever the local replica's list of registered engines
    /// may have changed.
    fn engines(&self) -> watch::Receiver<u64>;
}

/// Channel for the leader's read requests.
pub type ReadRequestSender = mpsc::Sender<proto::ObservationRequest>;
/// Channel for the responses to read requests.
pub type ReadResponseReceiver = mpsc::Receiver<proto::ObservationAnswer>;

/// Maintains an engine's connection to the leader.
pub struct LeaderLink {
    pub engine: Arc<Engine>,
    pub connector: Arc<dyn LeaderConnector>,
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// Forwards the leader's read requests to the drift reader.
    pub requests: ReadRequestSender,
    /// Responses from the drift reader.
    pub responses: ReadResponseReceiver,
}

/// The engine's next step after handling a message from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FollowUp {
    Continue,
    /// The leader cannot renew the lease yet, so the next heartbeat should be sent early.
    RetryHeartbeat,
}

/// The reason why the stream to the leader ended.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("the leader changed")]
    LeaderChanged,
    #[error("the leader closed the stream: {0}")]
    Stopped(String),
    #[error("the leader stopped responding to heartbeats")]
    Silent,
    #[error("no response from the leader within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the stream ended")]
    Ended,
    #[error(transparent)]
    Rpc(#[from] Status),
    #[error("the engine's registration has expired")]
    IncarnationExpired,
}

impl LeaderLink {
    /// Maintains the connection until the future is dropped.
    pub async fn run(mut self) {
        loop {
            if let Err(broken) = self.connect_and_run().await {
                anneal_telemetry::debug!(%broken, "connection to the leader lost");
                self.engine.set_link_error(broken.to_string());
            }
            self.engine.with_outbox(Outbox::requeue_all);
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    async fn connect_and_run(&mut self) -> Result<(), LinkError> {
        let mut leader = self.connector.leader();
        let known = *leader
            .wait_for(Option::is_some)
            .await
            .map_err(|_| LinkError::Ended)?;
        let Some(member) = known else { return Ok(()) };
        leader.mark_unchanged();
        let me = match self.registration() {
            Some(me) => me,
            None => {
                // The engine must register again. First abort the calls that run under its old
                // registration and wait for them, so that they cannot overlap with new calls.
                self.engine.surrender();
                self.engine.calls_ended().await;
                request_with_timeout(CONNECT_TIMEOUT, &mut leader, self.register(member)).await?
            }
        };
        let (outbound, receiver) = mpsc::channel(MAX_OUTBOUND_MESSAGES);
        let hello = proto::Hello {
            member_id: me.member,
            incarnation: me.incarnation,
        };
        send_message(&outbound, from_engine::Message::Hello(hello)).await?;
        let inbound = async { Ok(self.connector.attach(member, receiver).await?) };
        let inbound = request_with_timeout(CONNECT_TIMEOUT, &mut leader, inbound).await?;
        anneal_telemetry::debug!(engine = %me, leader = member, "connected to the leader");
        self.run_stream(me, leader, outbound, inbound).await
    }

    /// Returns the engine's current incarnation, if it is still registered.
    fn registration(&self) -> Option<EngineRef> {
        let mine = *self.engine.incarnation().borrow();
        mine.filter(|mine| self.connector.registered() == Some(*mine))
    }

    /// Registers a new incarnation with the leader.
    async fn register(&self, leader: u64) -> Result<EngineRef, LinkError> {
        let profile = &self.engine.profile;
        let label = |(name, value): &(String, String)| proto::Label {
            name: name.clone(),
            value: value.clone(),
        };
        let request = proto::RegisterRequest {
            member_id: profile.member,
            host: String::new(),
            address: profile.address.clone(),
            capacity: profile.capacity,
            offers: profile.offers.clone(),
            labels: profile.labels.iter().map(label).collect(),
            follows: None,
            types: profile.types.clone(),
        };
        let me = self.connector.register(leader, request).await?;
        anneal_telemetry::info!(engine = %me, "registered");
        self.engine.set_incarnation(me);
        Ok(me)
    }

    async fn run_stream(
        &mut self,
        me: EngineRef,
        mut leader: watch::Receiver<Option<u64>>,
        outbound: mpsc::Sender<FromEngine>,
        mut inbound: BoxStream<'static, Result<FromLeader, Status>>,
    ) -> Result<(), LinkError> {
        let mut beat = tokio::time::interval(self.heartbeat);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut draining = self.engine.draining();
        let mut engines = self.connector.engines();
        let mut missed = 0;
        let mut debounce = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut debouncing = false;
        if self.connector.registered() != Some(me) {
            return Err(self.end_incarnation());
        }
        self.send_results(&outbound).await?;
        loop {
            tokio::select! {
                _ = beat.tick() => {
                    missed += 1;
                    if missed > MAX_MISSED_HEARTBEATS {
                        return Err(LinkError::Silent);
                    }
                    self.send_heartbeat(&outbound).await?;
                }
                _ = draining.changed() => self.send_heartbeat(&outbound).await?,
                () = self.engine.waiting_changed(), if !debouncing => {
                    debouncing = true;
                    debounce.as_mut().reset(Instant::now() + WAITING_DEBOUNCE);
                }
                () = &mut debounce, if debouncing => {
                    debouncing = false;
                    self.send_heartbeat(&outbound).await?;
                }
                () = self.engine.outbox_changed() => self.send_results(&outbound).await?,
                Some(response) = self.responses.recv() => {
                    send_message(&outbound, from_engine::Message::Observation(response)).await?;
                }
                message = inbound.next() => {
                    missed = 0;
                    let message = message.ok_or(LinkError::Ended)??;
                    if self.handle_message(message)? == FollowUp::RetryHeartbeat {
                        beat.reset_after(RECONNECT_DELAY);
                    }
                }
                _ = leader.changed() => return Err(LinkError::LeaderChanged),
                changed = engines.changed() => {
                    changed.map_err(|_| LinkError::Ended)?;
                    if self.connector.registered() != Some(me) {
                        return Err(self.end_incarnation());
                    }
                }
            }
        }
    }

    async fn send_heartbeat(&self, outbound: &mpsc::Sender<FromEngine>) -> Result<(), LinkError> {
        let beat = proto::Heartbeat {
            applied_index: self.connector.applied_index(),
            running: self.engine.running(),
            waiting: self.engine.waiting(),
            draining: *self.engine.draining().borrow(),
            // Keep this field last, so that `start_heartbeat` runs just before sending. The renewed
            // lease is counted from the time of that call.
            sequence: self.engine.start_heartbeat(),
        };
        send_message(outbound, from_engine::Message::Heartbeat(beat)).await
    }

    async fn send_results(&self, outbound: &mpsc::Sender<FromEngine>) -> Result<(), LinkError> {
        while let Some((sequence, reports)) = self.engine.with_outbox(Outbox::next_batch) {
            let batch = proto::ResultBatch { sequence, reports };
            send_message(outbound, from_engine::Message::Results(batch)).await?;
        }
        Ok(())
    }

    fn handle_message(&self, message: FromLeader) -> Result<FollowUp, LinkError> {
        match message.message {
            Some(from_leader::Message::Heartbeat(response)) => {
                self.handle_heartbeat_response(response)
            }
            Some(from_leader::Message::Results(response)) => {
                let proto::ResultAnswer { sequence, applied } = response;
                self.engine
                    .with_outbox(|outbox| outbox.acknowledge(sequence, applied));
                self.engine.on_batch_acknowledged();
                Ok(FollowUp::Continue)
            }
            Some(from_leader::Message::Observe(request)) => {
                // Drop the request if the reader is overloaded. The leader requests the read again
                // later.
                let _ = self.requests.try_send(request);
                Ok(FollowUp::Continue)
            }
            Some(from_leader::Message::Stop(stop)) => Err(LinkError::Stopped(stop.reason)),
            None => Ok(FollowUp::Continue),
        }
    }

    fn handle_heartbeat_response(
        &self,
        response: proto::HeartbeatAnswer,
    ) -> Result<FollowUp, LinkError> {
        use proto::lease_refused::Reason;
        match response.verdict {
            Some(heartbeat_answer::Verdict::Renewed(renewed)) => {
                self.engine.renew_lease(Renewal {
                    sequence: response.sequence,
                    lease_ms: renewed.lease_ms,
                    quorum_age_ms: renewed.quorum_age_ms,
                    state_time_ms: renewed.state_time_ms,
                });
                Ok(FollowUp::Continue)
            }
            Some(heartbeat_answer::Verdict::Refused(refused)) => match refused.reason() {
                Reason::Expiring | Reason::NotRegistered => Err(self.end_incarnation()),
                // Retry soon: a newly elected leader needs a moment to be acknowledged by a quorum.
                Reason::NoQuorum => Ok(FollowUp::RetryHeartbeat),
                reason => {
                    anneal_telemetry::warn!(?reason, "the leader rejected the lease renewal");
                    Ok(FollowUp::Continue)
                }
            },
            None => Ok(FollowUp::Continue),
        }
    }

    /// Gives up the lease and aborts running calls, because the engine's current registration has
    /// expired or is about to expire.
    fn end_incarnation(&self) -> LinkError {
        self.engine.surrender();
        LinkError::IncarnationExpired
    }
}

async fn send_message(
    outbound: &mpsc::Sender<FromEngine>,
    message: from_engine::Message,
) -> Result<(), LinkError> {
    let message = FromEngine {
        message: Some(message),
    };
    outbound.send(message).await.map_err(|_| LinkError::Ended)
}

/// Awaits a request to the leader. Fails if the leader changes or `timeout` elapses first.
async fn request_with_timeout<T>(
    timeout: Duration,
    leader: &mut watch::Receiver<Option<u64>>,
    request: impl Future<Output = Result<T, LinkError>>,
) -> Result<T, LinkError> {
    tokio::select! {
        biased;
        response = request => response,
        _ = leader.changed() => Err(LinkError::LeaderChanged),
        () = tokio::time::sleep(timeout) => Err(LinkError::Timeout(timeout)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::hostile::corrupted;
    use crate::lease::EngineProfile;

    /// A connector whose first leader never responds. Reports each leader that the engine contacts.
    struct UnresponsiveLeader {
        leader: watch::Receiver<Option<u64>>,
        contacted: mpsc::Sender<u64>,
    }

    #[async_trait]
    impl LeaderConnector for UnresponsiveLeader {
        fn leader(&self) -> watch::Receiver<Option<u64>> {
            self.leader.clone()
        }

        async fn register(
            &self,
            leader: u64,
            _: proto::RegisterRequest,
        ) -> Result<EngineRef, Status> {
            self.contacted
                .send(leader)
                .await
                .expect("the test holds the receiver");
            match leader {
                1 => std::future::pending().await,
                _ => Err(Status::unavailable("not yet")),
            }
        }

        async fn attach(
            &self,
            _: u64,
            _: mpsc::Receiver<FromEngine>,
        ) -> Result<BoxStream<'static, Result<FromLeader, Status>>, Status> {
            std::future::pending().await
        }

        fn registered(&self) -> Option<EngineRef> {
            None
        }

        fn applied_index(&self) -> u64 {
            0
        }

        fn engines(&self) -> watch::Receiver<u64> {
            watch::channel(0).1
        }
    }

    fn test_link(
        engine: Arc<Engine>,
        leaders: UnresponsiveLeader,
    ) -> (LeaderLink, mpsc::Sender<proto::ObservationAnswer>) {
        let (requests, _) = mpsc::channel(1);
        let (answering, responses) = mpsc::channel(1);
        let link = LeaderLink {
            engine,
            connector: Arc::new(leaders),
            heartbeat: Duration::from_secs(1),
            requests,
            responses,
        };
        (link, answering)
    }

    /// Returns an encoded sample of each message that a leader sends.
    fn sample_messages() -> Vec<Vec<u8>> {
        let verdict = |verdict| {
            from_leader::Message::Heartbeat(proto::HeartbeatAnswer {
                sequence: 1,
                verdict: Some(verdict),
            })
        };
        let all = [
            verdict(heartbeat_answer::Verdict::Renewed(proto::LeaseRenewed {
                lease_ms: 5_000,
                quorum_age_ms: 10,
                state_time_ms: 77,
            })),
            verdict(heartbeat_answer::Verdict::Refused(proto::LeaseRefused {
                reason: 3,
            })),
            from_leader::Message::Results(proto::ResultAnswer {
                sequence: 1,
                applied: true,
            }),
            from_leader::Message::Observe(proto::ObservationRequest {
                sequence: 1,
                instances: vec![proto::ObservedInstance {
                    stack: 1,
                    resource: 2,
                    instance: 3,
                }],
                is_background: false,
            }),
            from_leader::Message::Stop(proto::StopRequest {
                reason: "over".into(),
            }),
        ];
        let encoded = all.map(|message| {
            let message = Some(message);
            FromLeader { message }.encode_to_vec()
        });
        encoded.to_vec()
    }

    proptest! {
        #[test]
        fn unsolicited_responses_never_grant_a_lease(
            bytes in prop::sample::select(sample_messages()).prop_flat_map(corrupted),
        ) {
            let Ok(message) = FromLeader::decode(&bytes[..]) else {
                return Ok(());
            };
            let (contact_sender, _whom) = mpsc::channel(1);
            let (_leads, leader) = watch::channel(Some(1));
            let profile = EngineProfile {
                member: 1,
                address: String::new(),
                capacity: 1,
                offers: Vec::new(),
                labels: Vec::new(),
                types: Vec::new(),
            };
            let (link, _answering) = test_link(Arc::new(Engine::new(profile)), UnresponsiveLeader { leader, contacted: contact_sender });
            link.engine.report(anneal_statemachine::id::StackId(1), bytes::Bytes::from_static(b"result"));
            // The engine has sent no heartbeat and no results yet. Whatever the leader sends, the
            // engine must not gain a lease or drop the queued result.
            let _ = link.handle_message(message.clone());
            prop_assert!(!link.engine.holds_lease());
            prop_assert_eq!(link.engine.with_outbox(|outbox| outbox.len()), 1, "the result is still queued");
            // With a heartbeat outstanding, arbitrary values in the response must not cause a
            // panic.
            link.engine.start_heartbeat();
            let _ = link.handle_message(message);
            link.engine.to_boot_time(u64::MAX);
        }
    }

    #[tokio::test]
    async fn leader_change_interrupts_pending_registration() {
        let (leads, leader) = watch::channel(Some(1));
        let (contact_sender, mut whom) = mpsc::channel(1);
        let (requests, _requests) = mpsc::channel(1);
        let (_answers, responses) = mpsc::channel(1);
        let engine = Arc::new(Engine::new(EngineProfile {
            member: 1,
            address: String::new(),
            capacity: 1,
            offers: Vec::new(),
            labels: Vec::new(),
            types: Vec::new(),
        }));
        let link = LeaderLink {
            engine,
            connector: Arc::new(UnresponsiveLeader {
                leader,
                contacted: contact_sender,
            }),
            heartbeat: Duration::from_secs(1),
            requests,
            responses,
        };
        let link = tokio::spawn(link.run());
        assert_eq!(whom.recv().await, Some(1));
        leads.send_replace(Some(2));
        let next = tokio::time::timeout(CONNECT_TIMEOUT / 2, whom.recv()).await;
        assert_eq!(next.expect("the new leader is contacted promptly"), Some(2));
        link.abort();
    }

    #[tokio::test]
    async fn request_to_unresponsive_leader_times_out() {
        let (_leads, mut leader) = watch::channel(Some(1));
        let timeout = Duration::from_millis(1);
        let never = std::future::pending::<Result<(), LinkError>>();
        let broken = request_with_timeout(timeout, &mut leader, never).await;
        assert!(matches!(broken, Err(LinkError::Timeout(_))), "{broken:?}");
    }
}
