//! Reads the members' cumulative resource usage from the kernel and from `cluster status`.

use std::{mem, thread, time::Duration};

use anneal_test_harness::{Cluster, MemberProcess};

use super::{markdown::figure, stats::median, testbed::Testbed};

/// The members are idle once they use less than [`IDLE_CPU`] within this time.
const IDLE_WINDOW: Duration = Duration::from_millis(20);
const IDLE_CPU: Duration = Duration::from_millis(1);
/// Maximum number of windows to wait for idle members, which may be busy with drift checks.
const MAX_IDLE_WINDOWS: usize = 25;

/// The cost of one operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    pub wall_ms: f64,
    /// User plus system CPU time of the members and of the commands that the operation ran.
    pub cpu_ms: f64,
}

impl Cost {
    /// Returns the headings of the cells that [`Self::compare`] returns.
    pub(super) fn columns(small: usize, large: usize) -> Vec<String> {
        let of = |time: &str| {
            [
                format!("{time} at {small}, ms"),
                format!("{time} at {large}, ms"),
                format!("{time} ratio"),
            ]
        };
        [of("CPU"), of("wall")].concat()
    }

    /// Measures `operation`, which returns its duration. The CPU time includes the work that
    /// `members` finish in the background, such as writing rows.
    pub(super) fn measure(
        members: &[MemberProcess],
        operation: impl FnOnce() -> Result<Duration, String>,
    ) -> Result<Self, String> {
        let before = cpu_when_idle(members) + exited_children_cpu();
        let wall = operation()?;
        let after = cpu_when_idle(members) + exited_children_cpu();
        Ok(Self {
            wall_ms: wall.as_secs_f64() * 1e3,
            cpu_ms: after.saturating_sub(before).as_secs_f64() * 1e3,
        })
    }

    /// Formats the medians of a small and a large stack's samples, and their ratios.
    pub(super) fn compare(samples: &[Vec<Self>; 2]) -> Vec<String> {
        let cells = |time: fn(&Self) -> f64| {
            let stacks = samples.each_ref();
            let [small, large] =
                stacks.map(|costs| median(&Vec::from_iter(costs.iter().map(time))));
            let ratio = large.zip(small).map(|(large, small)| large / small);
            [figure(small, 1), figure(large, 1), figure(ratio, 2)]
        };
        [cells(|cost| cost.cpu_ms), cells(|cost| cost.wall_ms)].concat()
    }
}

/// Waits briefly until the members are idle, and returns their total CPU time.
fn cpu_when_idle(members: &[MemberProcess]) -> Duration {
    let total = || members.iter().map(member_cpu).sum::<Duration>();
    let mut used = total();
    for _ in 0..MAX_IDLE_WINDOWS {
        thread::park_timeout(IDLE_WINDOW);
        let earlier = mem::replace(&mut used, total());
        if used.saturating_sub(earlier) < IDLE_CPU {
            break;
        }
    }
    used
}

fn member_cpu(member: &MemberProcess) -> Duration {
    process_cpu(member.pid()).unwrap_or_default()
}

/// Returns the CPU time of a running process. `/proc/PID/stat` would round the time to 10 ms.
#[allow(unsafe_code, reason = "the calls write only to the local variables")]
fn process_cpu(pid: u32) -> Option<Duration> {
    let (pid, mut clock) = (pid.try_into().ok()?, 0);
    let mut time: libc::timespec = unsafe { mem::zeroed() };
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    is_read.then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

/// Returns the CPU time of all child processes that have been waited for.
#[allow(unsafe_code, reason = "the call writes only to the local variable")]
fn exited_children_cpu() -> Duration {
    let mut usage: libc::rusage = unsafe { mem::zeroed() };
    // The call fails only for invalid arguments.
    unsafe { libc::getrusage(libc::RUSAGE_CHILDREN, &mut usage) };
    let duration =
        |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000);
    duration(usage.ru_utime) + duration(usage.ru_stime)
}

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
        let members = testbed.cluster.members.iter();
        let cpu_seconds = Vec::from_iter(members.map(|member| member_cpu(member).as_secs_f64()));
        let status = testbed.json(&["cluster", "status"])?;
        let log_index = status["last_log_index"]
            .as_u64()
            .ok_or_else(|| format!("`cluster status` output has no `last_log_index`: {status}"))?;
        Ok(Self {
            cpu_seconds,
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

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn cost_counts_the_cpu_time_of_commands() {
        let cost = Cost::measure(&[], || {
            Command::new("true").status().expect("`true` runs");
            Ok(Duration::ZERO)
        });
        assert!(cost.expect("the operation succeeds").cpu_ms > 0.0);
        assert!(process_cpu(std::process::id()) > Some(Duration::ZERO));
    }
}
