//! Reads a member's resource usage from `/proc` and its data directory.

use std::{fmt, fs, io, path::Path};

use serde::Serialize;

use anneal_test_harness::MemberProcess;

/// A sample of a member's resource usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct UsageSample {
    /// Resident anonymous memory in KiB. Excludes file-backed pages, which the kernel can reclaim.
    pub memory_kib: u64,
    /// Disk space allocated to the data directory, in KiB.
    pub disk_kib: u64,
    /// Number of open file descriptors.
    pub descriptors: u64,
    pub threads: u64,
}

impl fmt::Display for UsageSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} KiB of memory, {} KiB on disk, {} descriptors, {} threads",
            self.memory_kib, self.disk_kib, self.descriptors, self.threads
        )
    }
}

/// Samples the current resource usage of a member.
pub(super) fn sample_usage(member: &MemberProcess) -> io::Result<UsageSample> {
    let process = format!("/proc/{}", member.pid());
    let status = fs::read_to_string(format!("{process}/status"))?;
    let figure = |name: &str| -> u64 {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let word = line.and_then(|line| line.split_whitespace().next());
        word.and_then(|word| word.parse().ok()).unwrap_or(0)
    };
    Ok(UsageSample {
        memory_kib: figure("RssAnon:"),
        disk_kib: blocks(member.data_dir())? / 2,
        descriptors: fs::read_dir(format!("{process}/fd"))?.count() as u64,
        threads: figure("Threads:"),
    })
}

/// Counts the 512-byte blocks allocated under `directory`. Hard-linked files are counted once, and
/// files deleted during the scan are skipped.
fn blocks(directory: &Path) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let mut seen = std::collections::HashSet::new();
    let mut pending = vec![directory.to_owned()];
    let mut sum = 0;
    while let Some(directory) = pending.pop() {
        let Ok(entries) = fs::read_dir(&directory) else {
            continue;
        };
        for entry in entries.flatten() {
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            if metadata.is_dir() {
                pending.push(entry.path());
            } else if seen.insert(metadata.ino()) {
                sum += metadata.blocks();
            }
        }
    }
    Ok(sum)
}
