//! The leader's lease table, which decides which leases to renew and which engines to expire.
//!
//! This module does no I/O: time is an argument, and decisions are returned as values. The table
//! contains only engines that are registered and not expired in the replicated state.

use std::collections::BTreeMap;

use super::clock::{BootTime, BootTimeExt};

/// Lease timing settings, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseSettings {
    /// Interval between an engine's heartbeats.
    pub heartbeat_ms: u64,
    /// Duration of the lease granted by each renewal.
    pub lease_ms: u64,
    /// Extra time that the leader waits before expiring an engine, to allow for clock drift between
    /// machines.
    pub margin_ms: u64,
}

impl Default for LeaseSettings {
    fn default() -> Self {
        Self {
            heartbeat_ms: 1_000,
            lease_ms: 5_000,
            margin_ms: 1_000,
        }
    }
}

/// The engine status carried by a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatStatus {
    /// Last log index applied by the engine's replica.
    pub applied_index: u64,
    /// Number of running provider calls.
    pub running: u32,
    /// Whether the engine has stopped accepting new work.
    pub draining: bool,
}

/// The leader's status at the time a heartbeat arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderStatus {
    /// Last log index applied by the leader's replica.
    pub applied_index: u64,
    /// When a quorum last acknowledged the leader.
    pub quorum_at: Option<BootTime>,
}

/// The leader's decision on a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalDecision {
    Renewed {
        /// Duration of the renewed lease.
        lease_ms: u64,
        /// Time since a quorum last acknowledged the leader. The engine subtracts this time from
        /// its lease.
        quorum_age_ms: u64,
    },
    Rejected(RenewalRejection),
}

/// The reason why a lease was not renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewalRejection {
    /// The engine's expiry has been proposed, and may already be applied on other replicas.
    #[error("the leader has already declared the engine's lease expired")]
    Expiring,
    /// The engine's replica is not making progress, so the engine cannot see new or revoked
    /// assignments.
    #[error("the engine's member has stopped applying Raft log entries")]
    ReplicaStalled,
    /// No quorum has acknowledged this leader recently, so another member may already be the
    /// leader.
    #[error("no quorum has acknowledged this leader within the lease period")]
    NoQuorum,
    /// The engine is not registered, or the heartbeat belongs to another registration of the same
    /// engine.
    #[error("the engine is not registered, or its heartbeat uses an outdated registration")]
    NotRegistered,
}

/// The status of an engine's lease, as seen by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseStatus {
    /// The engine holds a lease and accepts work.
    Live,
    /// The engine holds a lease but accepts no new work.
    Draining,
    /// The engine holds no valid lease.
    Expired,
}

#[derive(Clone, Copy, Debug)]
struct LeaseEntry {
    renewed_at: BootTime,
    applied_index: u64,
    /// The last time at which the engine's applied log index either advanced or equalled the
    /// leader's. Used to detect a stalled replica.
    progressed_at: BootTime,
    draining: bool,
    /// Whether the engine's expiry has ever been proposed. If so, the lease is never renewed, even
    /// if the proposal failed.
    expiring: bool,
    /// Whether an expiry proposal is in flight.
    proposed: bool,
}

/// The engine leases that a leader tracks during one term. `E` identifies a single run
/// (incarnation) of an engine.
#[derive(Debug)]
pub struct LeaseTable<E> {
    settings: LeaseSettings,
    leader_since: BootTime,
    leases: BTreeMap<E, LeaseEntry>,
}

impl<E: Ord + Copy> LeaseTable<E> {
    /// Creates a table for a leader that applied the first entry of its term at `leader_since`.
    pub fn new(settings: LeaseSettings, leader_since: BootTime) -> Self {
        Self {
            settings,
            leader_since,
            leases: BTreeMap::new(),
        }
    }

    /// Replaces the set of registered engines, giving each new engine a full lease period. Returns
    /// `true` if an engine was added.
    pub fn set_registered(&mut self, engines: impl IntoIterator<Item = E>, now: BootTime) -> bool {
        let mut leases = BTreeMap::new();
        let mut any_new = false;
        for engine in engines {
            any_new |= !self.leases.contains_key(&engine);
            let entry = self.leases.get(&engine).copied().unwrap_or(LeaseEntry {
                renewed_at: now,
                applied_index: 0,
                progressed_at: now,
                draining: false,
                expiring: false,
                proposed: false,
            });
            leases.insert(engine, entry);
        }
        self.leases = leases;
        any_new
    }

    /// Decides whether a heartbeat renews the engine's lease.
    pub fn heartbeat(
        &mut self,
        engine: E,
        beat: HeartbeatStatus,
        leader: LeaderStatus,
        now: BootTime,
    ) -> RenewalDecision {
        let lease_ms = self.settings.lease_ms;
        let Some(lease) = self.leases.get_mut(&engine) else {
            return RenewalDecision::Rejected(RenewalRejection::NotRegistered);
        };
        if lease.expiring {
            return RenewalDecision::Rejected(RenewalRejection::Expiring);
        }
        lease.draining = beat.draining;
        if beat.applied_index > lease.applied_index || beat.applied_index >= leader.applied_index {
            lease.applied_index = beat.applied_index;
            lease.progressed_at = now;
        }
        if now.since_ms(lease.progressed_at) >= lease_ms {
            return RenewalDecision::Rejected(RenewalRejection::ReplicaStalled);
        }
        match leader.quorum_at {
            Some(quorum_at)
                if quorum_at >= self.leader_since && now.since_ms(quorum_at) < lease_ms =>
            {
                lease.renewed_at = now;
                RenewalDecision::Renewed {
                    lease_ms,
                    quorum_age_ms: now.since_ms(quorum_at),
                }
            }
            _ => RenewalDecision::Rejected(RenewalRejection::NoQuorum),
        }
    }

    /// Returns the engines that are due to expire. Each engine is returned only once, and its lease
    /// can no longer be renewed.
    pub fn expire_due(&mut self, now: BootTime) -> Vec<E> {
        let mut due = Vec::new();
        for (engine, lease) in &mut self.leases {
            if !lease.proposed && Self::overdue_at(&self.settings, self.leader_since, lease) <= now
            {
                lease.expiring = true;
                lease.proposed = true;
                due.push(*engine);
            }
        }
        due
    }

    /// Retries the expiry of `engine` after a proposal with an unknown outcome: `expire_due` will
    /// return the engine again. The lease still cannot be renewed, because the first proposal may
    /// yet be committed.
    pub fn retry_expiry(&mut self, engine: E) {
        if let Some(lease) = self.leases.get_mut(&engine) {
            lease.proposed = false;
        }
    }

    /// Makes `expire_due` return all expiring engines again. Called when the task that proposed
    /// their expiry is restarted.
    pub fn retry_all_expiries(&mut self) {
        self.leases
            .values_mut()
            .for_each(|lease| lease.proposed = false);
    }

    /// Returns when `expire_due` should next be called.
    pub fn next_due(&self) -> Option<BootTime> {
        self.leases
            .values()
            .filter(|lease| !lease.proposed)
            .map(|lease| Self::overdue_at(&self.settings, self.leader_since, lease))
            .min()
    }

    /// Returns whether the engine may be assigned work.
    pub fn accepts_work(&self, engine: &E, now: BootTime) -> bool {
        self.status(engine, now) == LeaseStatus::Live
    }

    /// Returns the status of the engine's lease.
    pub fn status(&self, engine: &E, now: BootTime) -> LeaseStatus {
        match self.leases.get(engine) {
            Some(lease) if !lease.expiring && now < self.lapses_at(lease) => {
                if lease.draining {
                    LeaseStatus::Draining
                } else {
                    LeaseStatus::Live
                }
            }
            _ => LeaseStatus::Expired,
        }
    }

    fn lapses_at(&self, lease: &LeaseEntry) -> BootTime {
        lease
            .renewed_at
            .max(self.leader_since)
            .plus_ms(self.settings.lease_ms)
    }

    fn overdue_at(
        settings: &LeaseSettings,
        leader_since: BootTime,
        lease: &LeaseEntry,
    ) -> BootTime {
        lease
            .renewed_at
            .max(leader_since)
            .plus_ms(settings.lease_ms + settings.margin_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER_SINCE: u64 = 10_000;

    fn at(ms: u64) -> BootTime {
        BootTime { boot_ms: ms }
    }

    fn table() -> LeaseTable<u64> {
        let mut table = LeaseTable::new(LeaseSettings::default(), at(LEADER_SINCE));
        table.set_registered([1, 2], at(LEADER_SINCE));
        table
    }

    fn beat(applied_index: u64) -> HeartbeatStatus {
        HeartbeatStatus {
            applied_index,
            running: 0,
            draining: false,
        }
    }

    fn leader_status(applied_index: u64, quorum_ms: u64) -> LeaderStatus {
        LeaderStatus {
            applied_index,
            quorum_at: Some(at(quorum_ms)),
        }
    }

    #[test]
    fn silent_engine_expires_once_after_lease_plus_margin() {
        let mut table = table();
        table.heartbeat(1, beat(5), leader_status(5, 12_000), at(12_000));
        assert_eq!(table.expire_due(at(15_999)), Vec::<u64>::new());
        assert_eq!(table.expire_due(at(16_000)), vec![2]);
        assert_eq!(table.expire_due(at(17_999)), Vec::<u64>::new());
        assert_eq!(table.expire_due(at(18_000)), vec![1]);
        assert_eq!(table.expire_due(at(60_000)), Vec::<u64>::new());
    }

    #[test]
    fn lease_is_not_renewed_after_expiry_is_proposed() {
        let mut table = table();
        assert_eq!(table.expire_due(at(16_000)), vec![1, 2]);
        let decision = table.heartbeat(1, beat(9), leader_status(9, 16_001), at(16_001));
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::Expiring)
        );
    }

    #[test]
    fn failed_expiry_is_retried_without_renewing_lease() {
        let mut table = table();
        table.heartbeat(1, beat(5), leader_status(5, 12_000), at(12_000));
        assert_eq!(table.expire_due(at(18_000)), vec![1, 2]);
        table.retry_expiry(1);
        let decision = table.heartbeat(1, beat(9), leader_status(9, 18_000), at(18_000));
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::Expiring)
        );
        assert_eq!(table.expire_due(at(18_001)), vec![1]);
    }

    #[test]
    fn stalled_replica_prevents_renewal() {
        let mut table = table();
        assert!(matches!(
            table.heartbeat(1, beat(5), leader_status(7, 10_500), at(10_500)),
            RenewalDecision::Renewed { .. }
        ));
        assert!(matches!(
            table.heartbeat(1, beat(5), leader_status(9, 14_000), at(14_000)),
            RenewalDecision::Renewed { .. }
        ));
        let decision = table.heartbeat(1, beat(5), leader_status(9, 15_600), at(15_600));
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::ReplicaStalled)
        );
        let decision = table.heartbeat(1, beat(6), leader_status(9, 15_700), at(15_700));
        assert!(
            matches!(decision, RenewalDecision::Renewed { .. }),
            "the replica is advancing again"
        );
    }

    #[test]
    fn idle_cluster_does_not_count_as_stalled() {
        let mut table = table();
        for second in 11..100 {
            let now = second * 1_000;
            let decision = table.heartbeat(1, beat(5), leader_status(5, now), at(now));
            assert!(
                matches!(decision, RenewalDecision::Renewed { .. }),
                "at {now}"
            );
        }
    }

    #[test]
    fn partitioned_leader_stops_renewing_after_lease_period() {
        let mut table = table();
        let decision = table.heartbeat(1, beat(5), leader_status(5, 11_000), at(14_000));
        assert_eq!(
            decision,
            RenewalDecision::Renewed {
                lease_ms: 5_000,
                quorum_age_ms: 3_000
            }
        );
        let decision = table.heartbeat(1, beat(5), leader_status(5, 11_000), at(16_000));
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::NoQuorum)
        );
    }

    #[test]
    fn acknowledgement_before_first_term_entry_is_ignored() {
        let mut table = table();
        let decision = table.heartbeat(1, beat(5), leader_status(5, LEADER_SINCE - 1), at(10_001));
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::NoQuorum)
        );
    }

    #[test]
    fn a_new_leader_gives_every_lease_a_full_period() {
        let table = table();
        assert_eq!(table.next_due(), Some(at(LEADER_SINCE + 6_000)));
    }

    #[test]
    fn new_incarnation_replaces_old_incarnation() {
        let mut table = table();
        table.set_registered([3, 2], at(12_000));
        let decision = table.heartbeat(1, beat(5), leader_status(5, 12_001), at(12_001));
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::NotRegistered)
        );
        assert_eq!(table.status(&3, at(12_001)), LeaseStatus::Live);
        assert_eq!(table.status(&1, at(12_001)), LeaseStatus::Expired);
    }

    #[test]
    fn draining_engine_accepts_no_work() {
        let mut table = table();
        let leaving = HeartbeatStatus {
            draining: true,
            ..beat(5)
        };
        table.heartbeat(1, leaving, leader_status(5, 11_000), at(11_000));
        assert_eq!(table.status(&1, at(11_500)), LeaseStatus::Draining);
        assert!(!table.accepts_work(&1, at(11_500)));
    }

    #[test]
    fn dispatcher_restart_does_not_renew_expiring_engines() {
        let mut table = table();
        let over = at(LEADER_SINCE + 60_000);
        assert_eq!(table.expire_due(over), [1, 2]);
        table.retry_all_expiries();
        let leader = LeaderStatus {
            applied_index: 5,
            quorum_at: Some(over),
        };
        let decision = table.heartbeat(1, beat(5), leader, over);
        assert_eq!(
            decision,
            RenewalDecision::Rejected(RenewalRejection::Expiring)
        );
        assert_eq!(
            table.expire_due(over),
            [1, 2],
            "both expiries are proposed again"
        );
    }
}
