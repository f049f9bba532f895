//! Helpers that generate IDs and format timestamps the way each service does.

use std::time::SystemTime;

use uuid::Uuid;

/// Returns the current time in the format of Nova, Neutron and Glance: `2026-01-31T08:15:00Z`.
pub(crate) fn now() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now()).to_string()
}

/// Returns the current time in Cinder's format: `2026-01-31T08:15:00.000000`.
pub(crate) fn now_in_micros() -> String {
    let text = humantime::format_rfc3339_micros(SystemTime::now()).to_string();
    text.trim_end_matches('Z').to_owned()
}

/// Returns a random UUID.
pub(crate) fn new_id() -> String {
    Uuid::new_v4().to_string()
}

/// Returns a random UUID without dashes, as used for project and user IDs.
pub(crate) fn new_short_id() -> String {
    Uuid::new_v4().simple().to_string()
}
