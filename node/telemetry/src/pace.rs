//! Latency and write volume statistics, logged at debug level under the target `anneal_node::pace`.
//!
//! A latency is logged whenever it exceeds the maximum seen since the process started. Byte totals
//! are logged as they grow.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Tracks the maximum duration of one kind of operation.
pub struct MaxDuration {
    label: &'static str,
    us: AtomicU64,
}

impl MaxDuration {
    /// Creates a tracker that appears in the log as `label`.
    pub const fn new(label: &'static str) -> Self {
        let us = AtomicU64::new(0);
        Self { label, us }
    }

    /// Records a duration and logs any new maximum.
    pub fn record(&self, time: Duration) {
        self.update(None, time);
    }

    /// Records a duration along with its cause, and logs both if the duration is a new maximum.
    pub fn record_with_cause(&self, cause: &'static str, time: Duration) {
        self.update(Some(cause), time);
    }

    fn update(&self, cause: Option<&'static str>, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        if us > self.us.fetch_max(us, Ordering::Relaxed) {
            let ms = us as f64 / 1_000.0;
            crate::debug!(ms, cause, "{} so far", self.label);
        }
    }
}

/// A `ByteCounter` logs its total each time the total crosses a multiple of this many bytes.
const LOG_INTERVAL_BYTES: u64 = 16 << 10;

/// Cumulative byte counter.
pub struct ByteCounter {
    label: &'static str,
    bytes: AtomicU64,
}

impl ByteCounter {
    /// Creates a counter that appears in the log as `label`.
    pub const fn new(label: &'static str) -> Self {
        let bytes = AtomicU64::new(0);
        Self { label, bytes }
    }

    /// Adds `more` bytes to the total.
    pub fn add(&self, more: usize) {
        let more = more as u64;
        let bytes = self.bytes.fetch_add(more, Ordering::Relaxed) + more;
        if bytes / LOG_INTERVAL_BYTES != (bytes - more) / LOG_INTERVAL_BYTES {
            crate::debug!(bytes, "{} so far", self.label);
        }
    }
}
