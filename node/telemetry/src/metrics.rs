//! Process-wide counters and histograms, which other modules update as events occur.
//!
//! Each process runs one member. Gauges that can be derived from the state are computed at scrape
//! time, in `scrape.rs`.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::{Registry, Unit},
};

/// Histogram buckets for log flushes, in seconds. A healthy disk takes a few milliseconds, and tens
/// of milliseconds indicate a problem.
const FLUSH_SECONDS: [f64; 12] = [
    0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0,
];
/// Histogram buckets for actions, in seconds. Writing a file takes microseconds, while creating a
/// server takes minutes.
const ACTION_SECONDS: [f64; 12] = [
    0.001, 0.01, 0.05, 0.25, 1.0, 5.0, 15.0, 60.0, 180.0, 600.0, 1800.0, 3600.0,
];
const CALL_SECONDS: [f64; 8] = [0.001, 0.005, 0.025, 0.1, 0.5, 2.0, 10.0, 60.0];

/// Labels of the provider action histogram.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ActionLabels {
    pub r#type: String,
    pub action: String,
    pub result: String,
}

/// Labels of the request latency histogram.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct CallLabels {
    pub(crate) service: String,
    pub(crate) method: String,
}

/// Labels of the counter for stack and cluster events.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct EventLabels {
    pub(crate) kind: &'static str,
}

/// The counters and histograms of a member.
pub struct MemberMetrics {
    pub started: Instant,
    actions: Family<ActionLabels, Histogram>,
    calls: Family<CallLabels, Histogram>,
    events: Family<EventLabels, Counter>,
    flushes: Histogram,
    leases_lost: Counter,
}

/// The process-wide metrics.
pub static METRICS: LazyLock<MemberMetrics> = LazyLock::new(|| MemberMetrics {
    started: Instant::now(),
    actions: Family::new_with_constructor(|| Histogram::new(ACTION_SECONDS)),
    calls: Family::new_with_constructor(|| Histogram::new(CALL_SECONDS)),
    events: Family::default(),
    flushes: Histogram::new(FLUSH_SECONDS),
    leases_lost: Counter::default(),
});

impl MemberMetrics {
    pub fn record_action(&self, labels: ActionLabels, duration: Duration) {
        self.actions
            .get_or_create(&labels)
            .observe(duration.as_secs_f64());
    }

    /// Records the latency of a request. `path` has the form `/service/method`.
    pub fn record_call(&self, path: &str, duration: Duration) {
        let mut parts = path.trim_start_matches('/').splitn(2, '/');
        let mut part = || parts.next().unwrap_or_default().to_owned();
        let (service, method) = (part(), part());
        let labels = CallLabels { service, method };
        let call = self.calls.get_or_create(&labels);
        call.observe(duration.as_secs_f64());
    }

    /// Initializes the counter for `kind` to zero, so that rate queries detect its first increment.
    pub fn init_event_counter(&self, kind: &'static str) {
        drop(self.events.get_or_create(&EventLabels { kind }));
    }

    pub fn record_event(&self, kind: &'static str) {
        self.events.get_or_create(&EventLabels { kind }).inc();
    }

    pub fn record_flush(&self, duration: Duration) {
        self.flushes.observe(duration.as_secs_f64());
    }

    pub fn record_lost_lease(&self) {
        self.leases_lost.inc();
    }

    /// Registers all metrics with `registry`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "action",
            "Duration of provider actions, by resource type, action and result",
            Unit::Seconds,
            self.actions.clone(),
        );
        registry.register_with_unit(
            "call",
            "Time from receiving a request to the start of its response",
            Unit::Seconds,
            self.calls.clone(),
        );
        registry.register(
            "events",
            "Stack and cluster events by kind (drifted, retrying, engine_expired, ...), \
             counted only on the leader",
            self.events.clone(),
        );
        registry.register_with_unit(
            "log_flush",
            "Time to flush a batch of log entries to disk",
            Unit::Seconds,
            self.flushes.clone(),
        );
        registry.register(
            "leases_lost",
            "Number of times this member's engine stopped because its lease was not renewed \
             in time",
            self.leases_lost.clone(),
        );
    }
}
