//! The engine's conservative estimate of when its lease expires. Performs no I/O.
//!
//! A lease is counted from when the heartbeat was sent, so a slow response cannot extend it. The
//! time since a quorum last acknowledged the leader is also subtracted, so a deposed leader cannot
//! extend the lease either.

use std::collections::VecDeque;

use super::clock::{BootTime, BootTimeExt};

/// Maximum number of outstanding heartbeats. Responses to older heartbeats are ignored.
const MAX_OUTSTANDING_HEARTBEATS: usize = 64;

/// A lease renewal, granted by the leader in response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// Sequence number of the heartbeat.
    pub sequence: u64,
    /// Duration of the lease.
    pub lease_ms: u64,
    /// Time since a quorum last acknowledged the leader, measured when the leader received the
    /// heartbeat. Subtracted from the lease duration.
    pub quorum_age_ms: u64,
    /// The time on the state machine's clock at which the leader responded, in milliseconds.
    pub state_time_ms: u64,
}

/// The state of this engine's lease.
#[derive(Debug, Default)]
pub struct OwnLease {
    last_sequence: u64,
    outstanding: VecDeque<(u64, BootTime)>,
    end: Option<BootTime>,
    /// A reference point for converting the state machine's time to local time, taken from the last
    /// answered heartbeat. Holds `(state machine time in the response, local send time)`.
    state_time: Option<(u64, BootTime)>,
}

impl OwnLease {
    /// Records that a heartbeat is sent at `now`, and returns its sequence number.
    pub fn start_heartbeat(&mut self, now: BootTime) -> u64 {
        self.last_sequence += 1;
        self.outstanding.push_back((self.last_sequence, now));
        if self.outstanding.len() > MAX_OUTSTANDING_HEARTBEATS {
            self.outstanding.pop_front();
        }
        self.last_sequence
    }

    /// Applies a renewal, and returns the new expiry if the lease was extended. The expiry never
    /// moves backwards.
    pub fn renew(&mut self, renewal: Renewal) -> Option<BootTime> {
        let position = self
            .outstanding
            .iter()
            .position(|(sequence, _)| *sequence == renewal.sequence)?;
        let (_, sent) = self.outstanding.drain(..=position).next_back()?;
        self.state_time = Some((renewal.state_time_ms, sent));
        let end = sent
            .minus_ms(renewal.quorum_age_ms)
            .plus_ms(renewal.lease_ms);
        if self.end.is_some_and(|old| old >= end) {
            return None;
        }
        self.end = Some(end);
        Some(end)
    }

    /// Gives up the lease and discards outstanding heartbeats.
    pub fn surrender(&mut self) {
        self.end = None;
        self.outstanding.clear();
    }

    /// Returns the time at which the lease expires.
    pub fn end(&self) -> Option<BootTime> {
        self.end
    }

    /// Returns whether the lease is valid at `now`.
    pub fn is_valid(&self, now: BootTime) -> bool {
        self.end.is_some_and(|end| now < end)
    }

    /// Converts a time on the state machine's clock to local time. Returns `None` before the first
    /// lease renewal.
    ///
    /// The result may be early but is never late: the state machine's clock runs no faster than
    /// real time, and loses time during a leader change.
    pub fn to_boot_time(&self, state_time_ms: u64) -> Option<BootTime> {
        let (known_ms, sent) = self.state_time?;
        Some(sent.plus_ms(state_time_ms.saturating_sub(known_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_MS: u64 = 5_000;

    fn at(ms: u64) -> BootTime {
        BootTime { boot_ms: ms }
    }

    fn renewal(sequence: u64) -> Renewal {
        Renewal {
            sequence,
            lease_ms: LEASE_MS,
            quorum_age_ms: 0,
            state_time_ms: 100,
        }
    }

    #[test]
    fn lease_starts_when_heartbeat_is_sent() {
        let mut lease = OwnLease::default();
        assert!(
            !lease.is_valid(at(0)),
            "there is no lease before the first renewal"
        );
        let beat = lease.start_heartbeat(at(1_000));
        assert_eq!(lease.renew(renewal(beat)), Some(at(6_000)));
        assert!(lease.is_valid(at(5_999)));
        assert!(!lease.is_valid(at(6_000)));
    }

    #[test]
    fn old_quorum_acknowledgement_shortens_lease() {
        let mut lease = OwnLease::default();
        let beat = lease.start_heartbeat(at(10_000));
        let end = lease.renew(Renewal {
            quorum_age_ms: 1_500,
            ..renewal(beat)
        });
        assert_eq!(end, Some(at(13_500)));
    }

    #[test]
    fn reordered_or_duplicate_renewals_do_not_shorten_lease() {
        let mut lease = OwnLease::default();
        let first = lease.start_heartbeat(at(1_000));
        let second = lease.start_heartbeat(at(2_000));
        assert_eq!(lease.renew(renewal(second)), Some(at(7_000)));
        assert_eq!(lease.renew(renewal(first)), None);
        assert_eq!(lease.renew(renewal(second)), None);
        assert_eq!(lease.end(), Some(at(7_000)));
    }

    #[test]
    fn renewal_for_unknown_heartbeat_is_ignored() {
        let mut lease = OwnLease::default();
        assert_eq!(lease.renew(renewal(7)), None);
        let beat = lease.start_heartbeat(at(1_000));
        lease.surrender();
        assert_eq!(lease.renew(renewal(beat)), None);
        assert!(!lease.is_valid(at(1_001)));
    }

    #[test]
    fn state_time_conversion_is_never_late() {
        let mut lease = OwnLease::default();
        assert_eq!(lease.to_boot_time(100), None);
        let beat = lease.start_heartbeat(at(1_000));
        lease.renew(renewal(beat));
        // The heartbeat pairs state machine time 100 with local time 1,000. State machine time 600
        // is 500 ms later, and so maps to local time 1,500.
        assert_eq!(lease.to_boot_time(600), Some(at(1_500)));
        assert_eq!(
            lease.to_boot_time(50),
            Some(at(1_000)),
            "that state time has already passed"
        );
    }
}
