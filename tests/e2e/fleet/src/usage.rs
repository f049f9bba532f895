//! Measures what a host uses, from `/proc` and the host's disk.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_test_harness::hosts::Host;
use rustix::process::Pid;

use crate::job::TOKEN_PREFIX;

/// The paths on a host's disk that exist only for a job. A final `*` in a name matches any ending.
const TEMPORARY: [&str; 6] = [
    "tmp/*",
    "host/runs/*/*",
    "host/homes/*/tmp/*",
    "host/configurations/*/*/*/plan-*",
    "host/configurations/*/*/*/previews/*",
    "host/configurations/*/*/*/staged/*",
];

/// The resources that a host uses at one moment.
#[derive(Clone, Debug)]
pub struct Usage {
    /// The private memory of the member and its programs, in MiB.
    pub memory_mib: f64,
    /// The size of the data directory, the host directory and the temporary files, in MiB.
    pub disk_mib: f64,
    /// The part of `disk_mib` that the member's file store takes.
    pub stored_files_mib: f64,
    /// The command lines of the plugins and provisioners that have a job's credentials.
    pub job_programs: Vec<String>,
    /// The temporary files and directories.
    pub temporary: Vec<PathBuf>,
}

impl Usage {
    /// Measures a running host.
    pub fn of(host: &Host) -> Self {
        let processes = host.processes();
        let job_programs = processes.iter().filter_map(|&pid| {
            let has_token = process_file(pid, "environ")?.contains(TOKEN_PREFIX);
            let command = process_file(pid, "cmdline")?.replace('\0', " ");
            has_token.then_some(command)
        });
        let temporary = TEMPORARY.map(|pattern| expand(host.disk(), pattern));
        let mut temporary = temporary.concat();
        // Like `plan/`, this copy serves the stack's next plan.
        temporary.retain(|path| !path.ends_with("plan-user"));
        Self {
            memory_mib: Self::memory_mib(host),
            disk_mib: disk_mib(host.disk()),
            stored_files_mib: disk_mib(&host.disk().join("data/files")),
            job_programs: job_programs.collect(),
            temporary,
        }
    }

    /// Counts the processes beside the member. These include plugins without credentials, which
    /// have served a schema, and which a host keeps for some minutes.
    pub fn programs(host: &Host) -> usize {
        host.processes().len().saturating_sub(1)
    }

    /// Measures only the memory, which is quick. Pages of
    /// executables are left out, because processes share them and the kernel can reclaim them.
    pub fn memory_mib(host: &Host) -> f64 {
        let processes = host.processes().into_iter();
        processes.filter_map(Self::process_memory_mib).sum()
    }

    /// Returns the private memory of a process, unless the process has exited.
    pub(crate) fn process_memory_mib(pid: Pid) -> Option<f64> {
        let status = process_file(pid, "status")?;
        Some(first_number(status.split_once("RssAnon:")?.1)? / 1024.0)
    }
}

fn process_file(pid: Pid, name: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/{}/{name}", pid.as_raw_pid())).ok()
}

fn first_number(text: &str) -> Option<f64> {
    text.split_whitespace().next()?.parse().ok()
}

/// Returns the allocated size of `directory`. A file with several links counts once.
fn disk_mib(directory: &Path) -> f64 {
    // `du` fails if a file disappears meanwhile, but still prints the total.
    let output = Command::new("du").arg("-sk").arg(directory).output();
    let output = output.expect("du is installed");
    first_number(&String::from_utf8_lossy(&output.stdout)).expect("du prints a size") / 1024.0
}

/// Returns the paths below `base` that match `pattern`, whose last name ends with `*`.
fn expand(base: &Path, pattern: &str) -> Vec<PathBuf> {
    let step = |paths: Vec<PathBuf>, component: &str| {
        let paths = paths.into_iter();
        let Some(prefix) = component.strip_suffix('*') else {
            return paths.map(|path| path.join(component)).collect();
        };
        let entries = paths.flat_map(fs::read_dir).flatten().flatten();
        let matches = entries.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
        matches.map(|entry| entry.path()).collect()
    };
    pattern.split('/').fold(vec![base.to_owned()], step)
}
