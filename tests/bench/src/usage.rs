//! Reads the members' cumulative resource usage from the kernel and from `cluster status`.

use anneal_tests::{Cluster, MemberProcess};

use super::testbed::Testbed;

/// Length of a `/proc/PID/stat` clock tick in seconds (`USER_HZ` is 100 on Linux).
const TICK_SECONDS: f64 = 0.01;

/// Resource usage of all members since startup.
#[derive(Clone, Debug)]
pub(super) struct ClusterUsage {
    /// User plus system CPU time of each member.
    pub cpu_seconds: Vec<f64>,
    /// Peak resident memory (`VmHWM`) of each member, in KiB.
    pub peak_kib: Vec<u64>,
    /// Total bytes written to storage by all members.
    pub bytes_written: u64,
    /// Index of the last Raft log entry.
    pub log_index: u64,
}

impl ClusterUsage {
    pub(super) fn capture(testbed: &Testbed) -> Result<Self, String> {
        let each = |read: fn(&MemberProcess) -> Option<u64>| per_member(&testbed.cluster, read);
        let ticks = each(|member| member.cpu_ticks());
        let status = testbed.json(&["cluster", "status"])?;
        let log_index = status["last_log_index"]
            .as_u64()
            .ok_or_else(|| format!("`cluster status` output has no `last_log_index`: {status}"))?;
        Ok(Self {
            cpu_seconds: ticks
                .iter()
                .map(|&ticks| ticks as f64 * TICK_SECONDS)
                .collect(),
            peak_kib: each(|member| member.peak_memory_kib()),
            bytes_written: each(|member| member.bytes_written()).iter().sum(),
            log_index,
        })
    }

    /// Returns the total CPU time of all members.
    pub(super) fn cpu_total_seconds(&self) -> f64 {
        self.cpu_seconds.iter().sum()
    }

    /// Returns the highest peak resident memory of any member, in MiB.
    pub(super) fn peak_mib(&self) -> f64 {
        self.peak_kib.iter().max().copied().unwrap_or(0) as f64 / 1024.0
    }
}

fn per_member(cluster: &Cluster, read: fn(&MemberProcess) -> Option<u64>) -> Vec<u64> {
    let members = cluster.members.iter();
    members.map(|member| read(member).unwrap_or(0)).collect()
}
