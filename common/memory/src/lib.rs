//! Determines the memory limit of this process and how much memory and disk space is available.
//!
//! Several limits apply at once: physical memory, the process's cgroup and each of its ancestors,
//! and the process's own resource limits. The tightest limit wins. This crate does not depend on
//! how the memory is used.

mod control_group;
mod disk;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rustix::process::{Resource, getrlimit};

pub use disk::DiskSpace;

static THREAD_METER: OnceLock<fn() -> u64> = OnceLock::new();

/// Registers the allocator's function that returns the bytes that the calling thread has allocated
/// minus those it has freed, modulo 2⁶⁴. Only the first call has an effect.
pub fn set_thread_meter(meter: fn() -> u64) {
    THREAD_METER.get_or_init(|| meter);
}

/// Returns the function that [`set_thread_meter`] registered.
pub fn thread_meter() -> Option<fn() -> u64> {
    THREAD_METER.get().copied()
}

/// A memory limit and the headroom below it, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// Total bytes allowed.
    pub limit: u64,
    /// Bytes that can still be allocated.
    pub free: u64,
}

impl Memory {
    fn from_usage(limit: u64, used: u64) -> Self {
        Self {
            limit,
            free: limit.saturating_sub(used),
        }
    }
}

/// Reads memory limits and usage from the host's `/proc` and cgroup files.
#[derive(Clone, Debug)]
pub struct MemoryMonitor {
    /// File system root: `/`, except in tests.
    root: PathBuf,
    /// Memory limit from the member's configuration, in bytes.
    allowance: Option<u64>,
}

impl MemoryMonitor {
    /// Creates a monitor for the local host. `allowance` is an optional extra limit on the
    /// process's resident memory.
    pub fn local(allowance: Option<u64>) -> Self {
        Self {
            root: PathBuf::from("/"),
            allowance,
        }
    }

    /// Returns the limit with the least free memory, or `None` if no limit can be determined.
    pub fn memory(&self) -> Option<Memory> {
        let process = self.process_usage();
        let allowed = self
            .allowance
            .map(|allowance| (allowance, process.resident));
        let limited = [
            (Resource::As, process.mapped),
            (Resource::Data, process.data),
        ];
        let limited = limited
            .into_iter()
            .filter_map(|(resource, used)| Some((getrlimit(resource).current?, used)));
        let of_process = allowed.into_iter().chain(limited);
        of_process
            .map(|(limit, used)| Memory::from_usage(limit, used))
            .chain(self.physical_memory())
            .chain(control_group::memory_limits(&self.root))
            .min_by_key(|memory| memory.free)
    }

    /// Returns the host's total and available physical memory.
    fn physical_memory(&self) -> Option<Memory> {
        let contents = fs::read_to_string(self.root.join("proc/meminfo")).ok()?;
        let kib = |name: &str| number_after(&contents, name);
        Some(Memory {
            limit: kib("MemTotal:")? * 1024,
            free: kib("MemAvailable:")? * 1024,
        })
    }

    fn process_usage(&self) -> ProcessUsage {
        let contents = fs::read_to_string(self.root.join("proc/self/status")).unwrap_or_default();
        let bytes = |name: &str| number_after(&contents, name).unwrap_or_default() * 1024;
        ProcessUsage {
            mapped: bytes("VmSize:"),
            resident: bytes("VmRSS:"),
            data: bytes("VmData:"),
        }
    }
}

/// Memory usage of this process in bytes, from `/proc/self/status`.
struct ProcessUsage {
    mapped: u64,
    resident: u64,
    data: u64,
}

/// Parses the number on the first line that starts with `prefix`.
fn number_after(text: &str, prefix: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(prefix))?;
    line.split_whitespace().next()?.parse().ok()
}

fn read_number(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Creates a fake host with 8 GiB of memory, 6 GiB available, and the given extra files.
    fn machine(files: &[(&str, &str)]) -> (TempDir, MemoryMonitor) {
        let root = TempDir::new().unwrap();
        let memory = "MemTotal:        8388608 kB\nMemFree: 1 kB\nMemAvailable:    6291456 kB\n";
        for (path, text) in [("proc/meminfo", memory)].iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let machine = MemoryMonitor {
            root: root.path().to_owned(),
            allowance: None,
        };
        (root, machine)
    }

    fn of_mib(limit: u64, free: u64) -> Option<Memory> {
        Some(Memory {
            limit: limit * MIB,
            free: free * MIB,
        })
    }

    #[test]
    fn physical_memory_is_the_limit_without_cgroups() {
        let (_root, machine) = machine(&[]);
        assert_eq!(machine.memory(), of_mib(8192, 6144));
        let (_root, missing) = (TempDir::new().unwrap(), PathBuf::from("/nowhere"));
        let missing = MemoryMonitor {
            root: missing,
            allowance: None,
        };
        assert_eq!(missing.memory(), None);
    }

    #[test]
    fn ancestor_cgroup_limit_applies_and_page_cache_counts_as_free() {
        let mount =
            "42 32 0:39 / /sys/fs/cgroup rw,relatime shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        let (_root, machine) = machine(&[
            ("proc/self/cgroup", "0::/system.slice/anneal.service\n"),
            ("proc/self/mountinfo", mount),
            (
                "sys/fs/cgroup/system.slice/anneal.service/memory.max",
                "max\n",
            ),
            (
                "sys/fs/cgroup/system.slice/anneal.service/memory.current",
                "1048576\n",
            ),
            ("sys/fs/cgroup/system.slice/memory.max", "1468006400\n"),
            ("sys/fs/cgroup/system.slice/memory.high", "max\n"),
            ("sys/fs/cgroup/system.slice/memory.current", "524288000\n"),
            (
                "sys/fs/cgroup/system.slice/memory.stat",
                "anon 1\ninactive_file 104857600\nactive_file 209715200\n",
            ),
        ]);
        assert_eq!(machine.memory(), of_mib(1400, 1400 - 500 + 300));
    }

    #[test]
    fn cgroup_v1_limit_is_read_inside_container() {
        let mount =
            "36 32 0:33 /docker/4f /sys/fs/cgroup/memory ro,relatime - cgroup cgroup rw,memory\n";
        let (_root, machine) = machine(&[
            (
                "proc/self/cgroup",
                "5:cpu,cpuacct:/docker/4f\n4:memory:/docker/4f\n0::/\n",
            ),
            ("proc/self/mountinfo", mount),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"),
            ("sys/fs/cgroup/memory/memory.usage_in_bytes", "268435456\n"),
            (
                "sys/fs/cgroup/memory/memory.stat",
                "cache 5\ntotal_inactive_file 0\n",
            ),
        ]);
        assert_eq!(machine.memory(), of_mib(1024, 768));
        let huge = "9223372036854771712\n";
        let limit = "sys/fs/cgroup/memory/memory.limit_in_bytes";
        fs::write(machine.root.join(limit), huge).unwrap();
        assert_eq!(machine.memory(), of_mib(8192, 6144));
    }

    #[test]
    fn allowance_limits_resident_memory() {
        let status = "Name:\tanneal\nVmSize:\t  999999 kB\nVmRSS:\t  102400 kB\n";
        let (_root, mut machine) = machine(&[("proc/self/status", status)]);
        machine.allowance = Some(1400 * MIB);
        assert_eq!(machine.memory(), of_mib(1400, 1300));
    }

    #[test]
    fn local_host_reports_memory() {
        let memory = MemoryMonitor::local(None)
            .memory()
            .expect("Linux provides /proc/meminfo");
        assert!(memory.free > 0 && memory.free <= memory.limit);
    }
}
