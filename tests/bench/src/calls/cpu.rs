//! Attributes CPU time to Anneal and to the test doubles that share the machine with Anneal.

use std::{fs, ops::Sub, path::Path};

use crate::testbed::Testbed;

/// Clock ticks per second in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Cumulative CPU time, in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CpuTimes {
    pub(super) members: f64,
    pub(super) supervisors: f64,
    /// CPU time of the processes that are not part of Anneal: the simulated cloud, the provider
    /// plugins and the benchmark itself.
    pub(super) fakes: f64,
}

impl CpuTimes {
    /// Reads the CPU times of the benchmark's processes from `/proc`. Plugin supervisors are not
    /// children of the members, so they are recognized by `host_dir` on their command line.
    pub(super) fn capture(testbed: &Testbed, host_dir: Option<&str>) -> Self {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let processes: Vec<Process> = entries
            .filter_map(|entry| Process::read(&entry.path()))
            .collect();
        let supervisors: Vec<u32> = (processes.iter())
            .filter(|it| it.arguments.contains("keep-provider"))
            .filter(|it| host_dir.is_some_and(|dir| it.arguments.contains(dir)))
            .map(|it| it.pid)
            .collect();
        let mut times = Self::default();
        for process in processes {
            let mut members = testbed.cluster.members.iter();
            if members.any(|member| member.pid() == process.pid) {
                times.members += process.seconds;
            } else if supervisors.contains(&process.pid) {
                times.supervisors += process.seconds;
            } else if supervisors.contains(&process.parent)
                || [process.pid, process.parent].contains(&std::process::id())
            {
                times.fakes += process.seconds;
            }
        }
        times
    }
}

impl Sub for CpuTimes {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            members: self.members - before.members,
            supervisors: self.supervisors - before.supervisors,
            fakes: self.fakes - before.fakes,
        }
    }
}

struct Process {
    pid: u32,
    parent: u32,
    seconds: f64,
    arguments: String,
}

impl Process {
    fn read(dir: &Path) -> Option<Self> {
        let pid = dir.file_name()?.to_str()?.parse().ok()?;
        let stat = fs::read_to_string(dir.join("stat")).ok()?;
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let ticks = |index: usize| fields.get(index)?.parse::<f64>().ok();
        Some(Self {
            pid,
            parent: fields.get(1)?.parse().ok()?,
            seconds: (ticks(11)? + ticks(12)?) / TICKS_PER_SECOND,
            arguments: fs::read_to_string(dir.join("cmdline")).unwrap_or_default(),
        })
    }
}
