//! Finds, measures and kills a process together with the programs that it has started.

use std::fs;
use std::iter::Sum;

use rustix::process::Signal;

use crate::process_id::{ProcessId, find_by_environment};

/// Maximum number of passes over processes that keep forking.
const KILL_ROUNDS: usize = 50;

/// What some processes use together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Anonymous memory in bytes. Executables do not count, because processes share them.
    pub bytes: u64,
    /// The number of threads, each of which counts against a limit on processes.
    pub threads: u64,
}

impl Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |total, part| Self {
            bytes: total.bytes + part.bytes,
            threads: total.threads + part.threads,
        })
    }
}

/// Returns `process` and its descendants, excluding orphans that were reparented.
pub fn descendants(process: i32) -> Vec<i32> {
    let mut found = vec![process];
    let mut next = 0;
    while let Some(&pid) = found.get(next) {
        next += 1;
        let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
            continue;
        };
        for thread in threads.flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            let children = children
                .split_whitespace()
                .filter_map(|pid| pid.parse::<i32>().ok());
            found.extend(children);
        }
    }
    found
}

/// Returns `process` and its descendants, or nothing if `process` has exited.
pub fn members(process: &ProcessId) -> Vec<ProcessId> {
    if !process.is_alive() {
        return Vec::new();
    }
    let pids = descendants(process.pid).into_iter();
    pids.filter_map(ProcessId::of).collect()
}

/// Returns what `process` and its descendants use.
pub fn usage(process: &ProcessId) -> Usage {
    if !process.is_alive() {
        return Usage::default();
    }
    descendants(process.pid).into_iter().map(own_usage).sum()
}

fn own_usage(pid: i32) -> Usage {
    // A process that has just exited uses nothing.
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let number = |name: &str| -> Option<u64> {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse().ok()
    };
    Usage {
        bytes: number("RssAnon:").unwrap_or(0) * 1024,
        threads: number("Threads:").unwrap_or(0),
    }
}

/// Kills `roots`, every process whose environment has the `NAME=VALUE` entry `tag`, and the
/// descendants of both. The tag finds orphans, and descent finds programs with another environment.
pub fn kill(mut roots: Vec<ProcessId>, tag: &str) {
    let mut stopped: Vec<ProcessId> = Vec::new();
    // Stop all before killing any. A stopped process cannot fork, and still leads to its children.
    for _ in 0..KILL_ROUNDS {
        roots.extend(find_by_environment(&[tag.to_owned()], |_| true));
        let known = stopped.len();
        for process in roots.iter().flat_map(members) {
            if !stopped.contains(&process) {
                process.signal(Signal::STOP);
                stopped.push(process);
            }
        }
        if stopped.len() == known {
            break;
        }
    }
    for process in stopped {
        process.signal(Signal::KILL);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn kill_reaches_orphans_and_children_with_another_environment() {
        let script = "(sleep 600 &); env -i sleep 600 & echo started; wait";
        let value = std::process::id().to_string();
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("TREE_TEST", &value);
        let mut shell = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(shell.stdout.take().unwrap());
        output.read_line(&mut String::new()).unwrap();
        let root = ProcessId::of(shell.id().cast_signed()).unwrap();
        assert_eq!(usage(&root).threads, 2);

        kill(vec![root.clone()], &format!("TREE_TEST={value}"));
        // The pipe ends only when all three processes have closed it.
        assert_eq!(output.read_to_end(&mut Vec::new()).unwrap(), 0);
        shell.wait().unwrap();
        assert_eq!(usage(&root), Usage::default());
    }
}
