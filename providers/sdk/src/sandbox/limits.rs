//! Limits the memory, CPUs and processes of a namespace's programs.
//!
//! If the member has a [delegated cgroup](super::cgroup), the limits apply to all of the namespace's
//! programs on the host together. Otherwise each program gets resource limits and a CPU affinity.

use std::ffi::OsString;
use std::panic::resume_unwind;
use std::{fs, io, thread};

use rustix::process::{
    Pid, Resource, Rlimit, getppid, getpriority_process, getrlimit, setpriority_process, setrlimit,
};
use serde::{Deserialize, Serialize};

use super::cgroup::{self, CgroupVisit};
use crate::os::{keep_last_cpus, sched_getaffinity, sched_setaffinity};

/// Makes the kernel kill a namespace's program before a member that uses up to half of the host's
/// memory.
const OOM_SCORE_ADJUSTMENT: &str = "500";
/// Gives a thread of the member about as much CPU time as thirty busy programs.
const NICENESS: i32 = 15;

/// The limits of a namespace's policy for its programs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcessLimits {
    /// The name of the namespace.
    pub namespace: String,
    /// Memory in bytes.
    pub memory_bytes: Option<u64>,
    /// Number of CPUs.
    pub cpus: Option<u32>,
    /// Number of processes and threads.
    pub processes: Option<u64>,
}

impl ProcessLimits {
    /// Names the rules that can keep a program from starting, for the error of such a program.
    pub fn hint(&self) -> Option<String> {
        let memory = self
            .memory_bytes
            .map(|bytes| format!("`max-memory` ({} MiB)", bytes >> 20));
        let processes = self
            .processes
            .map(|count| format!("`max-processes` ({count})"));
        let rules = Vec::from_iter(memory.into_iter().chain(processes)).join(" or ");
        (!rules.is_empty()).then(|| format!("the namespace's rule {rules} may be too low"))
    }

    /// Calls `spawn` on a thread with the priority and the CPUs of the namespace's programs, which
    /// the new process inherits. Loading a helper process takes more CPU time than a short command.
    pub(crate) fn start_helper<T: Send>(
        &self,
        spawn: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        let (runtime, cpus) = (tokio::runtime::Handle::current(), self.cpus);
        thread::scope(|scope| {
            let starter = thread::Builder::new().spawn_scoped(scope, || {
                let _runtime = runtime.enter();
                yield_cpus(cpus, getpriority_process(None)? + NICENESS)?;
                spawn()
            })?;
            starter.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    /// Moves this process into the namespace's cgroup, if there is one. Returns the limits that a
    /// program must still [apply](ProgramLimits::apply) to itself.
    ///
    /// Call this method with the member's privileges, which also keep the programs from lowering
    /// their OOM score again. The process limit counts all processes of a user, so it needs either a
    /// cgroup or a namespace that `has_user`.
    pub fn enter(&self, has_user: bool) -> io::Result<(ProgramLimits, Option<CgroupVisit>)> {
        // Sandboxes without these files cannot set the score or have no scheduler groups.
        let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJUSTMENT);
        if let Some(visit) = cgroup::enter(self)? {
            // The cgroup's quota replaces the affinity that a helper process starts with.
            let _ = regain_cpus();
            return Ok((ProgramLimits::default(), Some(visit)));
        }
        if self.processes.is_some() && !has_user {
            return Err(io::Error::other(format!(
                "cannot enforce the rule `max-processes` of namespace {}, because this member has \
                 no delegated cgroup: give the namespace a Unix user with --user",
                self.namespace
            )));
        }
        let limits = ProgramLimits {
            memory_bytes: self.memory_bytes,
            cpus: self.cpus,
            processes: self.processes,
            has_own_session: has_user,
        };
        Ok((limits, None))
    }
}

/// The limits that a process applies to itself just before it executes a namespace's program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramLimits {
    memory_bytes: Option<u64>,
    cpus: Option<u32>,
    processes: Option<u64>,
    has_own_session: bool,
}

impl ProgramLimits {
    /// Applies the limits, and lowers the priority. The process must have a single thread.
    pub fn apply(&self) -> io::Result<()> {
        // The address space is no measure of memory: Go and Java reserve far more than they use.
        lower(Resource::Data, self.memory_bytes)?;
        lower(Resource::Nproc, self.processes)?;
        yield_cpus(self.cpus, NICENESS)?;
        if self.has_own_session {
            // Where the kernel schedules sessions as groups, only the group's priority counts.
            let _ = fs::write("/proc/self/autogroup", NICENESS.to_string());
        }
        Ok(())
    }

    /// Encodes optional limits as a command-line argument.
    pub(crate) fn to_argument(limits: Option<Self>) -> OsString {
        let json = serde_json::to_string(&limits);
        json.expect("numbers always serialize to JSON").into()
    }

    pub(crate) fn from_argument(argument: &OsString) -> io::Result<Option<Self>> {
        Ok(serde_json::from_slice(argument.as_encoded_bytes())?)
    }
}

fn lower(resource: Resource, limit: Option<u64>) -> io::Result<()> {
    let Some(limit) = limit else { return Ok(()) };
    let before = getrlimit(resource);
    let at_most = |before: Option<u64>| Some(before.map_or(limit, |before| before.min(limit)));
    let lowered = Rlimit {
        current: at_most(before.current),
        maximum: at_most(before.maximum),
    };
    Ok(setrlimit(resource, lowered)?)
}

/// Lowers the priority of this thread to at most `niceness`, and restricts it to `cpus` CPUs.
fn yield_cpus(cpus: Option<u32>, niceness: i32) -> io::Result<()> {
    if let Some(cpus) = cpus {
        keep_last_cpus(cpus as usize)?;
    }
    let niceness = getpriority_process(None)?.max(niceness);
    Ok(setpriority_process(None, niceness)?)
}

/// Gives the threads of a helper process the CPUs of its parent again, and also the priority if the
/// process is privileged. The helper must be able to stop a busy program in time.
pub(crate) fn regain_cpus() -> io::Result<()> {
    let (cpus, priority) = (
        sched_getaffinity(getppid())?,
        getpriority_process(getppid())?,
    );
    for entry in fs::read_dir("/proc/self/task")? {
        let id = entry?
            .file_name()
            .to_str()
            .and_then(|id| Pid::from_raw(id.parse().ok()?));
        sched_setaffinity(id, &cpus)?;
        let _ = setpriority_process(id, priority);
    }
    Ok(())
}
