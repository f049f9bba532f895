//! Identifies processes reliably. The kernel reuses pids, so an identity also includes the start
//! time and the boot id.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::process::{Pid, Signal, geteuid};
use serde::{Deserialize, Serialize};

use crate::os::{open_process, pidfd_send_signal};
use crate::sandbox::UnixUser;

/// The identity of a process on this host, which stays unique even if the pid is reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessId {
    /// The kernel's process id, which may be reused after the process exits.
    pub pid: i32,
    start_ticks: u64,
    boot_id: String,
}

struct ProcStat {
    running: bool,
    group: i32,
    start_ticks: u64,
}

impl ProcessId {
    /// Returns the identity of the process that currently has this pid.
    pub fn of(pid: i32) -> Option<Self> {
        Some(Self {
            pid,
            start_ticks: stat(pid)?.start_ticks,
            boot_id: boot_id(),
        })
    }

    /// Returns `true` if the process is still running. A zombie counts as exited.
    pub fn is_alive(&self) -> bool {
        stat(self.pid).is_some_and(|now| now.running && now.start_ticks == self.start_ticks)
            && self.boot_id == boot_id()
    }

    /// Sends a signal to this process, never to another process that reused the pid. Returns `true`
    /// if the signal was sent.
    pub fn signal(&self, signal: Signal) -> bool {
        let Some(pid) = Pid::from_raw(self.pid) else {
            return false;
        };
        // Open a pidfd first, and only then verify the start time with `is_alive`. A pidfd always
        // refers to the same process, so reuse of the pid after the check cannot redirect the
        // signal.
        let Ok(handle) = open_process(pid) else {
            return false;
        };
        self.is_alive() && pidfd_send_signal(handle, signal).is_ok()
    }
}

fn stat(pid: i32) -> Option<ProcStat> {
    read_stat(&fs::read(format!("/proc/{pid}/stat")).ok()?)
}

fn read_stat(stat: &[u8]) -> Option<ProcStat> {
    // The name in parentheses may contain any bytes, including a partial UTF-8 character, because
    // the kernel truncates names to 15 bytes. Fields 3, 5 and 22 follow the name.
    let stat = String::from_utf8_lossy(stat);
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let running = !matches!(fields.first()?.chars().next()?, 'Z' | 'X' | 'x');
    Some(ProcStat {
        running,
        group: fields.get(2)?.parse().ok()?,
        start_ticks: fields.get(19)?.parse().ok()?,
    })
}

fn boot_id() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    id.trim().to_owned()
}

/// The environment variable that tags a process with its instance id.
pub const INSTANCE_VARIABLE: &str = "ANNEAL_INSTANCE_ID";

/// The environment variable that tags a process with its record directory, where Anneal stores the
/// process's configuration and state. The value comes from `record_name`.
pub const RECORD_VARIABLE: &str = "ANNEAL_PROCESS_RECORD";

/// The environment variable that, together with the instance id, identifies the processes of a
/// single call.
pub(crate) const TOKEN_VARIABLE: &str = "ANNEAL_FENCING_TOKEN";

/// Returns an identifier for a record directory, based on its device and inode. The identifier is
/// the same for every path to the directory, but differs for a copy. Returns `None` if the
/// directory does not exist.
pub fn record_name(record: &Path) -> Option<String> {
    let info = fs::metadata(record).ok()?;
    Some(format!("{}-{}", info.dev(), info.ino()))
}

/// Calls `read`, which reads the environment or a link of the process `pid` in `/proc`.
///
/// Root needs `CAP_SYS_PTRACE` to do so for another user's process, and containers rarely have that
/// capability. The process's own user needs none, so a denied `read` is repeated as that user.
#[doc(hidden)]
pub fn inspect_process<T>(pid: i32, read: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let denied = match read() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => error,
        result => return result,
    };
    if !geteuid().is_root() {
        return Err(denied);
    }
    let directory = fs::metadata(format!("/proc/{pid}"))?;
    let owner = UnixUser {
        name: directory.uid().to_string(),
        uid: directory.uid(),
        gid: directory.gid(),
        home: PathBuf::new(),
    };
    owner.run(read)?
}

/// Returns the processes whose environment is tagged with `instance_id`.
///
/// Skips processes that were started from a record directory other than `record`. A copy of the
/// host directory has the same instance ids, and an engine that runs on the copy must not kill the
/// original's processes.
pub fn tagged_processes(instance_id: &str, record: &Path) -> Vec<ProcessId> {
    let ours = record_name(record);
    let by_record = |variable: &[u8]| {
        let name = variable.strip_prefix(RECORD_VARIABLE.as_bytes());
        name.and_then(|name| name.strip_prefix(b"="))
            .map(<[u8]>::to_vec)
    };
    let is_ours = |environment: &[u8]| {
        let mut variables = environment.split(|byte| *byte == 0);
        match (variables.find_map(by_record), &ours) {
            (Some(found), Some(ours)) => found == ours.as_bytes(),
            _ => true,
        }
    };
    find_by_environment(&[format!("{INSTANCE_VARIABLE}={instance_id}")], is_ours)
}

/// Returns `true` if any process in `group` is running. Zombies count as exited.
pub fn runs_in_group(group: Pid) -> bool {
    let Ok(entries) = fs::read_dir("/proc") else {
        return false;
    };
    let mut pids = entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.any(|pid| stat(pid).is_some_and(|info| info.running && info.group == group.as_raw_pid()))
}

/// Returns the processes started by the call with this instance id and fencing token.
pub(crate) fn started_by(instance_id: &str, fencing_token: u64) -> Vec<ProcessId> {
    let tags = [
        format!("{INSTANCE_VARIABLE}={instance_id}"),
        format!("{TOKEN_VARIABLE}={fencing_token}"),
    ];
    find_by_environment(&tags, |_| true)
}

/// Returns the processes whose environment contains all `tags` and satisfies `filter`.
pub(crate) fn find_by_environment(
    tags: &[String],
    filter: impl Fn(&[u8]) -> bool,
) -> Vec<ProcessId> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let process = |entry: fs::DirEntry| -> Option<ProcessId> {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let environment = inspect_process(pid, || fs::read(entry.path().join("environ"))).ok()?;
        let carries = tags.iter().all(|tag| {
            let mut variables = environment.split(|byte| *byte == 0);
            variables.any(|variable| variable == tag.as_bytes())
        }) && filter(&environment);
        ProcessId::of(pid).filter(|found| carries && found.is_alive())
    };
    entries.flatten().filter_map(process).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;
    use crate::hostile::corrupted;

    const STAT: &[u8] = b"7 (a (b) c) S 1 7 7 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 4711 1 1 1";

    #[test]
    fn stat_parses_with_any_process_name() {
        for name in [&b"sleep"[..], b") Z (", b"", b"m\xc3", b"two\nlines"] {
            let mut stat = b"7 (".to_vec();
            stat.extend(name);
            stat.extend(b") S 1 7 7 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 4711 1 1");
            let read = read_stat(&stat).expect("the stat line is complete");
            assert!(read.running && read.start_ticks == 4711, "{name:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_stat_does_not_panic(stat in corrupted(STAT.to_vec())) {
            // The only requirement is that parsing does not panic.
            let _ = read_stat(&stat);
        }
    }

    /// The kernel truncates a process name to 15 bytes, regardless of character boundaries.
    #[test]
    fn process_with_name_truncated_mid_character_is_alive() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("fourteen-bytes\u{e9}");
        fs::copy("/bin/sleep", &program).unwrap();
        let mut child = Command::new(&program).arg("1000").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let found = ProcessId::of(pid);
        let alive = found.as_ref().map(ProcessId::is_alive);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(alive, Some(true));
    }

    #[test]
    fn process_is_identified_by_tag_and_start_time() {
        let records = tempfile::tempdir().unwrap();
        let mut child = Command::new("sleep")
            .arg("1000")
            .env(INSTANCE_VARIABLE, "test-tagged-7")
            .env(RECORD_VARIABLE, record_name(records.path()).unwrap())
            .spawn()
            .unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let found = loop {
            // Poll until the child is found. Between `fork` and `exec`, the child still has the
            // parent's environment, without the tags.
            let found = tagged_processes("test-tagged-7", records.path());
            if !found.is_empty() {
                break found;
            }
        };
        assert_eq!(found, [ProcessId::of(pid).unwrap()]);
        let copy = tempfile::tempdir().unwrap();
        assert_eq!(tagged_processes("test-tagged-7", copy.path()), []);
        let earlier = ProcessId {
            start_ticks: found[0].start_ticks - 1,
            ..found[0].clone()
        };
        assert!(!earlier.is_alive() && !earlier.signal(Signal::KILL));
        assert!(found[0].signal(Signal::KILL));
        child.wait().unwrap();
        assert!(!found[0].is_alive());
    }
}
