//! Persisted cluster-wide state.

use crate::command::Settings;
use crate::id::Text;

/// Cluster-wide id counters, settings and flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterRow {
    /// The most recently allocated resource id.
    pub last_resource: u64,
    /// The most recently allocated instance id.
    pub last_instance: u64,
    /// The most recently allocated member id.
    pub last_member: u64,
    pub feature_level: u32,
    pub settings: Settings,
    /// Hosts that were declared permanently lost and whose instances are still being removed from
    /// the state.
    pub forgetting: Vec<Text>,
    /// Index of the last log entry that changed access tokens or revoked a certificate, or zero if
    /// no entry has.
    pub access_changed: u64,
    /// Whether creates, updates and deletes are paused in all stacks.
    pub paused: bool,
    /// Whether the cluster has been paused since it was restored or recovered.
    pub restored: bool,
    /// Ids of the drained members, sorted.
    pub drained: Vec<u64>,
}

/// The state before the first log entry.
impl Default for ClusterRow {
    fn default() -> ClusterRow {
        ClusterRow {
            last_resource: 0,
            last_instance: 0,
            last_member: 0,
            feature_level: 0,
            settings: Settings::implicit(),
            forgetting: Vec::new(),
            access_changed: 0,
            paused: false,
            restored: false,
            drained: Vec::new(),
        }
    }
}
