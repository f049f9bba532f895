//! The first process of a host, which has the role of a container's init process.
//!
//! The process adopts every orphan below it, so a supervisor that has left its session still
//! belongs to the host. When the member exits, or when the harness closes standard input, all
//! descendants are killed. The harness therefore leaves no process behind even if it is killed.

use std::{
    fs,
    io::{self, BufRead as _, Write as _},
    process::{Command, Stdio},
    thread,
};

use rustix::{
    io::Errno,
    process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait},
};

/// The orders that the harness writes to standard input. Each is acknowledged with an empty line.
pub(super) const FREEZE: &str = "freeze";
pub(super) const THAW: &str = "thaw";
pub(super) const TERMINATE: &str = "terminate";

/// Runs `member`, and returns when the member and all other descendants have exited.
///
/// # Errors
///
/// Returns an error if the member cannot be started.
pub fn run_init(member: &mut Command) -> io::Result<()> {
    set_child_subreaper(Some(getpid()))?;
    let member = Pid::from_child(&member.stdin(Stdio::null()).stdout(io::stderr()).spawn()?);
    thread::spawn(move || obey(member));
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((pid, _))) if pid == member => signal(&freeze(), Signal::KILL),
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::CHILD) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

fn obey(member: Pid) {
    for order in io::stdin().lock().lines().map_while(Result::ok) {
        match order.as_str() {
            FREEZE => drop(freeze()),
            THAW => signal(&descendants(getpid()), Signal::CONT),
            TERMINATE => signal(&[member], Signal::TERM),
            _ => eprintln!("init: unknown order `{order}`"),
        }
        let _ = writeln!(io::stdout());
    }
    signal(&freeze(), Signal::KILL);
}

/// Stops all descendants, and returns them. A stopped process can neither fork nor react to the
/// death of another process.
fn freeze() -> Vec<Pid> {
    let mut stopped = Vec::new();
    loop {
        let all = descendants(getpid());
        if all.iter().all(|pid| stopped.contains(pid)) {
            return all;
        }
        signal(&all, Signal::STOP);
        stopped = all;
    }
}

/// Signals children before their parents, so that a thawed plugin runs before its supervisor.
fn signal(processes: &[Pid], signal: Signal) {
    for &pid in processes.iter().rev() {
        // The process may have exited since it was listed.
        let _ = kill_process(pid, signal);
    }
}

/// Lists the descendants of `root`, with parents before their children.
pub(super) fn descendants(root: Pid) -> Vec<Pid> {
    let entries = fs::read_dir("/proc").expect("/proc is mounted").flatten();
    let parents = Vec::from_iter(entries.filter_map(|entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let parent = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?;
        Some((pid, Pid::from_raw(parent.parse().ok()?)?))
    }));
    let mut found = vec![root];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        found.extend(parents.iter().filter(|it| it.1 == parent).map(|it| it.0));
        next += 1;
    }
    found.split_off(1)
}
