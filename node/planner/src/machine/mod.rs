//! What the machine gives this process: how much memory, and how much of that can still be had.
//!
//! Several bounds hold at once: the machine's memory, each control group on the way to the one that the process is in, the
//! limits of the process itself. The narrowest counts. Knows nothing of what the memory is for.

mod control_group;

use std::{
    fs,
    path::{Path, PathBuf},
};

use rustix::process::{Resource, getrlimit};

/// Memory of which there is a limited amount, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// What there is at all.
    pub limit: u64,
    /// What can still be had.
    pub free: u64,
}

impl Memory {
    fn of(limit: u64, used: u64) -> Self {
        Self {
            limit,
            free: limit.saturating_sub(used),
        }
    }
}

/// Where to look.
#[derive(Clone, Debug)]
pub struct Machine {
    /// `/`, except in tests.
    root: PathBuf,
    /// What the member may have by its configuration.
    allowance: Option<u64>,
}

impl Machine {
    /// This machine. The process may have no more than the allowance, if there is one.
    pub fn here(allowance: Option<u64>) -> Self {
        Self {
            root: PathBuf::from("/"),
            allowance,
        }
    }

    /// The narrowest bound: the one that leaves least. `None`: nothing can be found out.
    pub fn memory(&self) -> Option<Memory> {
        let process = self.process();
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
            .map(|(limit, used)| Memory::of(limit, used))
            .chain(self.whole())
            .chain(control_group::bounds(&self.root))
            .min_by_key(|memory| memory.free)
    }

    /// The machine's own.
    fn whole(&self) -> Option<Memory> {
        let told = fs::read_to_string(self.root.join("proc/meminfo")).ok()?;
        let kib = |name: &str| number_after(&told, name);
        Some(Memory {
            limit: kib("MemTotal:")? * 1024,
            free: kib("MemAvailable:")? * 1024,
        })
    }

    fn process(&self) -> Used {
        let told = fs::read_to_string(self.root.join("proc/self/status")).unwrap_or_default();
        let bytes = |name: &str| number_after(&told, name).unwrap_or_default() * 1024;
        Used {
            mapped: bytes("VmSize:"),
            resident: bytes("VmRSS:"),
            data: bytes("VmData:"),
        }
    }
}

/// What this process uses, in bytes, by ways to count.
struct Used {
    mapped: u64,
    resident: u64,
    data: u64,
}

/// The number behind a word at the beginning of a line.
fn number_after(text: &str, word: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(word))?;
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

    /// A machine with 8 GiB, of which 6 can be had, and these files.
    fn machine(files: &[(&str, &str)]) -> (TempDir, Machine) {
        let root = TempDir::new().unwrap();
        let memory = "MemTotal:        8388608 kB\nMemFree: 1 kB\nMemAvailable:    6291456 kB\n";
        for (path, text) in [("proc/meminfo", memory)].iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let machine = Machine {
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
    fn without_groups_the_machine_is_the_bound() {
        let (_root, machine) = machine(&[]);
        assert_eq!(machine.memory(), of_mib(8192, 6144));
        let (_root, nothing) = (TempDir::new().unwrap(), PathBuf::from("/nowhere"));
        let nothing = Machine {
            root: nothing,
            allowance: None,
        };
        assert_eq!(nothing.memory(), None);
    }

    #[test]
    fn any_group_on_the_way_may_be_the_narrowest_and_copies_of_files_make_way() {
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
    fn the_first_version_is_understood_also_from_within_a_container() {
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
    fn an_allowance_is_a_bound_for_what_this_process_holds() {
        let status = "Name:\tanneal\nVmSize:\t  999999 kB\nVmRSS:\t  102400 kB\n";
        let (_root, mut machine) = machine(&[("proc/self/status", status)]);
        machine.allowance = Some(1400 * MIB);
        assert_eq!(machine.memory(), of_mib(1400, 1300));
    }

    #[test]
    fn this_machine_has_memory() {
        let memory = Machine::here(None).memory().expect("Linux tells");
        assert!(memory.free > 0 && memory.free <= memory.limit);
    }
}
