//! Parses statistics from member logs: worst-case latencies and Raft log bytes (target
//! `anneal_node::peak_latencies`), and memory usage (target `anneal::memory`).

use std::{
    str::FromStr,
    thread,
    time::{Duration, Instant},
};

use serde::Serialize;

use anneal_test_harness::{Cluster, MemberProcess};

/// Maximum time to wait for a member's next memory report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between reads of a member's log.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Worst-case latencies logged by any member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct PeakLatencies {
    /// Longest time to apply a batch of entries, in milliseconds.
    pub longest_apply_ms: Option<f64>,
    /// Longest gap between two messages from the leader, in milliseconds.
    pub longest_leader_silence_ms: Option<f64>,
}

/// Returns the worst-case latencies across all members since startup.
pub(super) fn peak_latencies(cluster: &Cluster) -> PeakLatencies {
    let logs: Vec<String> = cluster.members.iter().map(|member| member.log()).collect();
    let longest = |message: &str| {
        let lines = logs.iter().flat_map(|log| log.lines());
        lines
            .filter_map(|line| parse_log_field(line, PACE_TARGET, message, "ms"))
            .max_by(f64::total_cmp)
    };
    PeakLatencies {
        longest_apply_ms: longest(LONGEST_APPLY),
        longest_leader_silence_ms: longest("longest silence of the leader so far"),
    }
}

/// Returns the milliseconds and the command of the slowest entry in a member's `log`.
pub(super) fn longest_apply(log: &str) -> Option<(f64, String)> {
    log.lines().rev().find_map(|line| {
        let millis = parse_log_field(line, PACE_TARGET, LONGEST_APPLY, "ms")?;
        let command: String = parse_log_field(line, PACE_TARGET, LONGEST_APPLY, "cause")?;
        Some((millis, command.trim_matches('"').to_owned()))
    })
}

/// Usage counters that a member reports in its log.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct MemberCounters {
    /// Bytes appended to the Raft log since startup.
    pub log_bytes: u64,
    /// Bytes of memory currently allocated.
    pub allocated: u64,
    /// The largest reported value of `allocated` since startup.
    pub peak_allocated: u64,
    /// Number of memory allocations since startup.
    pub allocations: u64,
}

/// Waits for each member's next memory report and returns the counters. Falls back to the last
/// logged values on timeout.
///
/// Members log memory usage twice per second, and Raft log bytes after every 16 KiB.
pub(super) fn collect_counters(cluster: &Cluster) -> Vec<MemberCounters> {
    let members = cluster.members.iter();
    members.map(next_counters).collect()
}

fn next_counters(member: &MemberProcess) -> MemberCounters {
    let report_count = || {
        let log = member.log();
        log.lines()
            .filter(|line| line.contains(MEMORY_TARGET))
            .count()
    };
    let (start, before) = (Instant::now(), report_count());
    while report_count() == before && start.elapsed() < REPORT_TIMEOUT {
        thread::park_timeout(POLL_INTERVAL);
    }
    parse_counters(&member.log())
}

fn parse_counters(log: &str) -> MemberCounters {
    let last = |target, message, field| {
        let mut lines = log.lines().rev();
        let parsed = lines.find_map(|line| parse_log_field(line, target, message, field));
        parsed.unwrap_or(0)
    };
    let allocated = |line| parse_log_field(line, MEMORY_TARGET, "memory", "allocated");
    MemberCounters {
        log_bytes: last(PACE_TARGET, "bytes written to the log so far", "bytes"),
        allocated: last(MEMORY_TARGET, "memory", "allocated"),
        peak_allocated: log.lines().filter_map(allocated).max().unwrap_or(0),
        allocations: last(MEMORY_TARGET, "memory", "allocations"),
    }
}

const PACE_TARGET: &str = "anneal_node::pace:";
const LONGEST_APPLY: &str = "longest apply so far";
const MEMORY_TARGET: &str = "anneal::memory:";

/// Parses `field` from a log line, if the line has the given target and message.
fn parse_log_field<T: FromStr>(line: &str, target: &str, message: &str, field: &str) -> Option<T> {
    let (_, parsed) = line.split_once(target)?;
    let mut fields = parsed.trim().strip_prefix(message)?.split_whitespace();
    let value = fields.find_map(|it| it.strip_prefix(field)?.strip_prefix('='));
    value?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_field_requires_matching_target_and_message() {
        let line = "2026-11-26T12:00:00Z DEBUG anneal_node::pace: longest apply so far ms=12.5";
        let ms = |line, message| parse_log_field::<f64>(line, PACE_TARGET, message, "ms");
        assert_eq!(ms(line, "longest apply so far"), Some(12.5));
        assert_eq!(ms(line, "longest silence of the leader so far"), None);
        let other = "INFO other: longest apply so far ms=1";
        assert_eq!(ms(other, "longest apply so far"), None);
    }

    #[test]
    fn longest_apply_names_its_command() {
        let log = "DEBUG anneal_node::pace: longest apply so far ms=1 cause=\"assign\"\n\
                   DEBUG anneal_node::pace: longest apply so far ms=2.5 cause=\"report\"\n\
                   DEBUG anneal_node::pace: longest silence of the leader so far ms=300\n";
        assert_eq!(longest_apply(log), Some((2.5, "report".to_owned())));
    }

    #[test]
    fn counters_use_latest_log_lines() {
        let log = "DEBUG anneal::memory: memory allocated=15 resident=2 allocations=3\n\
                   DEBUG anneal_node::pace: bytes written to the log so far bytes=16400\n\
                   DEBUG anneal::memory: memory allocated=10 resident=20 allocations=30\n";
        let expected = MemberCounters {
            log_bytes: 16_400,
            allocated: 10,
            peak_allocated: 15,
            allocations: 30,
        };
        assert_eq!(parse_counters(log), expected);
        assert_eq!(parse_counters(""), MemberCounters::default());
    }
}
