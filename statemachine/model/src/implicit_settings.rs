//! The settings used until a log entry sets them explicitly. These are the defaults of the first
//! release.
//!
//! Replaying old logs depends on these values, so they must never change. Newer defaults belong in
//! [`Settings::default`], which is written to the log when a cluster is bootstrapped.

use crate::command::Settings;

const SECOND_MS: u64 = 1000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const RESOURCES: u64 = 1_000_000;
const TRANSIENT: u32 = 5;
const QUOTA: u32 = 10;
const PERMANENT: u32 = 1;
const CONFLICT: u32 = 3;
const ITEMS: u32 = 500;
const NOTIFICATIONS: u32 = 2_500;

impl Settings {
    /// Returns the settings that apply until a log entry sets the cluster's settings explicitly.
    pub const fn implicit() -> Settings {
        Settings {
            request_window_ms: DAY_MS,
            stage_lifetime_ms: 10 * MINUTE_MS,
            max_resources: RESOURCES,
            retry_base_ms: SECOND_MS,
            retry_max_ms: 5 * MINUTE_MS,
            transient_attempts: TRANSIENT,
            quota_attempts: QUOTA,
            permanent_attempts: PERMANENT,
            conflict_attempts: CONFLICT,
            items_per_entry: ITEMS,
            tells_per_entry: NOTIFICATIONS,
            heat_reports_drift: false,
            heat_recreates_missing: false,
        }
    }
}
