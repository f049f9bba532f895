//! What has happened in this process since it began, counted and timed where it happens.
//!
//! One process is one member. What can be read from the state at any time is not kept here: see `scrape.rs`.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::{Registry, Unit},
};

/// Upper bounds in seconds. A flush takes milliseconds on a good disk, and an operator asks about tens of them.
const FLUSH_SECONDS: [f64; 12] = [
    0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0,
];
/// Files take microseconds, servers minutes.
const ACTION_SECONDS: [f64; 12] = [
    0.001, 0.01, 0.05, 0.25, 1.0, 5.0, 15.0, 60.0, 180.0, 600.0, 1800.0, 3600.0,
];
const CALL_SECONDS: [f64; 8] = [0.001, 0.005, 0.025, 0.1, 0.5, 2.0, 10.0, 60.0];

/// An action that a provider has carried out.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ActionLabels {
    pub r#type: String,
    pub action: String,
    pub result: String,
}

/// A call that somebody has made.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct CallLabels {
    pub(crate) service: String,
    pub(crate) method: String,
}

/// Something that was told of a stack or of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct EventLabels {
    pub(crate) kind: &'static str,
}

/// All of it.
pub struct Measures {
    pub began: Instant,
    actions: Family<ActionLabels, Histogram>,
    calls: Family<CallLabels, Histogram>,
    events: Family<EventLabels, Counter>,
    flushes: Histogram,
    leases_lost: Counter,
}

/// Those of this process.
pub static MEASURES: LazyLock<Measures> = LazyLock::new(|| Measures {
    began: Instant::now(),
    actions: Family::new_with_constructor(|| Histogram::new(ACTION_SECONDS)),
    calls: Family::new_with_constructor(|| Histogram::new(CALL_SECONDS)),
    events: Family::default(),
    flushes: Histogram::new(FLUSH_SECONDS),
    leases_lost: Counter::default(),
});

impl Measures {
    pub fn acted(&self, labels: ActionLabels, took: Duration) {
        self.actions
            .get_or_create(&labels)
            .observe(took.as_secs_f64());
    }

    /// A call by its path, `/service/method`.
    pub fn called(&self, path: &str, took: Duration) {
        let mut parts = path.trim_start_matches('/').splitn(2, '/');
        let mut part = || parts.next().unwrap_or_default().to_owned();
        let (service, method) = (part(), part());
        let labels = CallLabels { service, method };
        let call = self.calls.get_or_create(&labels);
        call.observe(took.as_secs_f64());
    }

    /// Nothing of this kind was told yet: who counts wants to see the first.
    pub fn begin(&self, kind: &'static str) {
        drop(self.events.get_or_create(&EventLabels { kind }));
    }

    pub fn told(&self, kind: &'static str) {
        self.events.get_or_create(&EventLabels { kind }).inc();
    }

    pub fn flushed(&self, took: Duration) {
        self.flushes.observe(took.as_secs_f64());
    }

    pub fn lost_lease(&self) {
        self.leases_lost.inc();
    }

    /// Names all of them.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "action",
            "Time that providers took for one action, by resource type, action and result",
            Unit::Seconds,
            self.actions.clone(),
        );
        registry.register_with_unit(
            "call",
            "Time from a call to the beginning of its answer",
            Unit::Seconds,
            self.calls.clone(),
        );
        registry.register(
            "events",
            "What was told of stacks and of the cluster, by kind (drifted, retrying, engine_expired …), each by the member that led",
            self.events.clone(),
        );
        registry.register_with_unit(
            "log_flush",
            "Time that the disk took to make a group of log entries durable",
            Unit::Seconds,
            self.flushes.clone(),
        );
        registry.register(
            "leases_lost",
            "Times that this member's engine was not heard of in time, and had to stop",
            self.leases_lost.clone(),
        );
    }
}
