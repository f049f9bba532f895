//! State shared by the components of an engine: its identity, its lease and its outgoing results.
//!
//! This module knows nothing about streams, assignments or providers.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use anneal_statemachine::id::{EngineRef, StackId};
use anneal_telemetry::metrics::METRICS;
use bytes::Bytes;
use tokio::sync::{Notify, watch};

use super::clock::BootTime;
use super::outbox::Outbox;
use super::own::{OwnLease, Renewal};

/// A lease expiry that is always in the past, used when the engine holds no lease.
const NO_LEASE: BootTime = BootTime { boot_ms: 0 };

/// The identity and capabilities of an engine. Fixed for the lifetime of the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineProfile {
    /// Id of the member that runs the engine.
    pub member: u64,
    /// The member's `HOST:PORT` address, or empty if the member has no listener.
    pub address: String,
    /// Maximum number of concurrent provider calls.
    pub capacity: u32,
    /// Resource types that the engine's providers support.
    pub offers: Vec<String>,
    /// Labels matched by placement constraints.
    pub labels: Vec<(String, String)>,
    /// Protobuf-encoded schemas of the types that are not built in, to send in a `RegisterRequest`.
    pub types: Vec<Bytes>,
}

/// State shared between an engine's executor, drift reader and leader connection.
#[derive(Debug)]
pub struct Engine {
    pub profile: EngineProfile,
    lease: Mutex<OwnLease>,
    lease_end: watch::Sender<BootTime>,
    incarnation: watch::Sender<Option<EngineRef>>,
    draining: watch::Sender<bool>,
    outbox: Mutex<Outbox>,
    outbox_changed: Notify,
    running: AtomicU32,
    waiting: AtomicU32,
    /// Notified when the `waiting` count should be reported to the leader again.
    waiting_changed: Notify,
    idle: Notify,
    /// Why the connection to the leader last failed.
    link_error: watch::Sender<Option<String>>,
}

impl Engine {
    /// Creates an unregistered engine.
    pub fn new(profile: EngineProfile) -> Self {
        Self {
            profile,
            lease: Mutex::default(),
            lease_end: watch::Sender::new(NO_LEASE),
            incarnation: watch::Sender::new(None),
            draining: watch::Sender::new(false),
            outbox: Mutex::default(),
            outbox_changed: Notify::new(),
            running: AtomicU32::new(0),
            waiting: AtomicU32::new(0),
            waiting_changed: Notify::new(),
            idle: Notify::new(),
            link_error: watch::Sender::new(None),
        }
    }

    pub(super) fn set_link_error(&self, error: String) {
        self.link_error.send_replace(Some(error));
    }

    pub(super) fn link_error(&self) -> Option<String> {
        self.link_error.borrow().clone()
    }

    /// Subscribes to the engine's incarnation, which identifies its current registration. The value
    /// is `None` while the engine is unregistered.
    pub fn incarnation(&self) -> watch::Receiver<Option<EngineRef>> {
        self.incarnation.subscribe()
    }

    /// Subscribes to the lease's expiry time, which is in the past while the engine holds no lease.
    pub fn lease_end(&self) -> watch::Receiver<BootTime> {
        self.lease_end.subscribe()
    }

    /// Returns whether the engine currently holds a valid lease.
    pub fn holds_lease(&self) -> bool {
        lock(&self.lease).is_valid(BootTime::now())
    }

    /// Converts a time on the state machine's clock to the local boot clock. The result may be
    /// early, but is never late. See [`OwnLease::to_boot_time`].
    pub fn to_boot_time(&self, state_time_ms: u64) -> Option<BootTime> {
        lock(&self.lease).to_boot_time(state_time_ms)
    }

    /// Records that a heartbeat is being sent, and returns its sequence number.
    pub fn start_heartbeat(&self) -> u64 {
        lock(&self.lease).start_heartbeat(BootTime::now())
    }

    /// Applies a lease renewal from the leader.
    pub fn renew_lease(&self, renewal: Renewal) {
        if let Some(end) = lock(&self.lease).renew(renewal) {
            self.lease_end.send_replace(end);
        }
    }

    /// Records the engine's new registration. The engine may run actions only after the leader
    /// grants a lease to this registration.
    pub fn set_incarnation(&self, engine: EngineRef) {
        self.incarnation.send_replace(Some(engine));
    }

    /// Gives up the lease and the registration, which aborts all running calls.
    pub fn surrender(&self) {
        // Skip the metric if the lease has already expired, because `on_lease_expired` counts that
        // case.
        if self.holds_lease() && !*self.draining.borrow() {
            METRICS.record_lost_lease();
        }
        lock(&self.lease).surrender();
        // Clear `incarnation` first. Tasks waiting for a lease wake when `lease_end` changes, and
        // must then see that the engine is no longer registered.
        self.incarnation.send_replace(None);
        self.lease_end.send_replace(NO_LEASE);
    }

    /// Wakes the tasks that run under the lease, after the lease has expired without renewal.
    pub fn on_lease_expired(&self) {
        METRICS.record_lost_lease();
        self.lease_end.send_modify(|_| {});
    }

    /// Stops accepting new work.
    pub fn drain(&self) {
        self.draining.send_replace(true);
    }

    /// Subscribes to the engine's draining state.
    pub fn draining(&self) -> watch::Receiver<bool> {
        self.draining.subscribe()
    }

    /// Queues an encoded action result for the leader. See [`Self::send_results`].
    pub fn report(&self, stack: StackId, result: Bytes) {
        lock(&self.outbox).push(stack, result);
    }

    /// Wakes the connection to the leader, which then sends the queued results.
    pub fn send_results(&self) {
        self.outbox_changed.notify_one();
    }

    /// Calls `f` with the outbox locked.
    pub fn with_outbox<T>(&self, f: impl FnOnce(&mut Outbox) -> T) -> T {
        f(&mut lock(&self.outbox))
    }

    /// Waits until the outbox may have results to send.
    pub async fn outbox_changed(&self) {
        self.outbox_changed.notified().await;
    }

    /// Signals that the leader responded to a batch, so that more results may be sent.
    pub fn on_batch_acknowledged(&self) {
        self.outbox_changed.notify_one();
        self.idle.notify_waiters();
    }

    /// Records the start of a provider call.
    pub fn call_started(&self) {
        self.running.fetch_add(1, Ordering::AcqRel);
    }

    /// Records the end of a provider call, whether or not it succeeded.
    pub fn call_ended(&self) {
        self.running.fetch_sub(1, Ordering::AcqRel);
        self.idle.notify_waiters();
        // The leader knows how many calls are waiting, but not which. Report the count again,
        // because the leader cannot tell whether the count included the call that just ended.
        if self.waiting() > 0 {
            self.waiting_changed.notify_one();
        }
    }

    /// Records that a running provider call has become idle (`waits` is `true`) or active again.
    /// Idle calls do not count against the engine's capacity.
    pub fn set_call_waiting(&self, waits: bool) {
        if waits {
            self.waiting.fetch_add(1, Ordering::AcqRel)
        } else {
            self.waiting.fetch_sub(1, Ordering::AcqRel)
        };
        self.waiting_changed.notify_one();
    }

    /// Returns the number of unfinished provider calls that are only waiting for an external event.
    /// Such calls do not count against the engine's capacity.
    pub fn waiting(&self) -> u32 {
        self.waiting.load(Ordering::Acquire)
    }

    /// Completes when the value of `waiting()` may have changed. The caller must then report the
    /// value to the leader.
    pub async fn waiting_changed(&self) {
        self.waiting_changed.notified().await;
    }

    /// Returns the number of running provider calls.
    pub fn running(&self) -> u32 {
        self.running.load(Ordering::Acquire)
    }

    /// Waits until no provider calls are running.
    pub async fn calls_ended(&self) {
        self.wait_until(|engine| engine.running() == 0).await;
    }

    /// Waits until no provider calls are running and all results have been applied.
    pub async fn drained(&self) {
        self.wait_until(|engine| {
            engine.running() == 0 && engine.with_outbox(|outbox| outbox.is_empty())
        })
        .await;
    }

    async fn wait_until(&self, reached: impl Fn(&Self) -> bool) {
        loop {
            let mut notified = std::pin::pin!(self.idle.notified());
            // Register for notifications before checking the condition, to avoid a lost wake-up.
            notified.as_mut().enable();
            if reached(self) {
                return;
            }
            notified.await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().expect("mutex is not poisoned")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engine() -> Engine {
        Engine::new(EngineProfile {
            member: 1,
            address: String::new(),
            capacity: 1,
            offers: Vec::new(),
            labels: Vec::new(),
            types: Vec::new(),
        })
    }

    #[test]
    fn surrender_is_visible_to_lease_subscribers() {
        let engine = engine();
        let end = engine.lease_end();
        let sequence = engine.start_heartbeat();
        engine.renew_lease(Renewal {
            sequence,
            lease_ms: 60_000,
            quorum_age_ms: 0,
            state_time_ms: 0,
        });
        assert!(engine.holds_lease() && *end.borrow() > BootTime::now());
        engine.surrender();
        assert!(!engine.holds_lease() && *end.borrow() == NO_LEASE);
    }

    #[tokio::test]
    async fn drained_waits_for_calls_and_acknowledgements() {
        let engine = std::sync::Arc::new(engine());
        engine.call_started();
        engine.report(StackId(1), Bytes::from_static(b"done"));
        let waits = tokio::spawn({
            let engine = std::sync::Arc::clone(&engine);
            async move { engine.drained().await }
        });
        engine.call_ended();
        let (sequence, _) = engine
            .with_outbox(Outbox::next_batch)
            .expect("a batch is queued");
        assert!(!waits.is_finished());
        engine.with_outbox(|outbox| outbox.acknowledge(sequence, true));
        engine.on_batch_acknowledged();
        waits.await.expect("the task finishes");
    }
}
