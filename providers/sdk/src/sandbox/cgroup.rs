//! Gives each namespace with a policy a cgroup (version 2), if the member may create cgroups.
//!
//! A cgroup cannot have both processes and limited children. The member must therefore run in a
//! child of the delegated cgroup, as with systemd's `Delegate=` and `DelegateSubgroup=`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::limits::ProcessLimits;

const MOUNT_POINT: &str = "/sys/fs/cgroup";
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];
/// The extended attributes with which systemd marks a delegated cgroup.
const DELEGATION_MARKS: [&str; 2] = ["user.delegate", "trusted.delegate"];
/// The kernel's default period for CPU quotas, in microseconds.
const CPU_PERIOD: u64 = 100_000;
/// A fifth of the default weight, which the member has.
const CPU_WEIGHT: &str = "20";

/// The stay of this process in a namespace's cgroup.
#[derive(Debug)]
pub struct CgroupVisit {
    home: PathBuf,
}

impl CgroupVisit {
    /// Moves this process back, and leaves its children behind. A helper process that stayed would
    /// share the namespace's CPU quota, and could be too slow to stop a command.
    pub fn leave(self) -> io::Result<()> {
        join(&self.home)
    }
}

/// Moves this process into the cgroup of a namespace. Returns `None` if no cgroup is delegated.
pub(super) fn enter(limits: &ProcessLimits) -> io::Result<Option<CgroupVisit>> {
    let Some(home) = own_cgroup() else {
        return Ok(None);
    };
    let Some(root) = home.parent().filter(|root| is_delegated(root)) else {
        return Ok(None);
    };
    join(&configure(root, limits)?)?;
    Ok(Some(CgroupVisit { home }))
}

fn own_cgroup() -> Option<PathBuf> {
    let cgroups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let path = cgroups.lines().find_map(|line| line.strip_prefix("0::/"))?;
    Some(Path::new(MOUNT_POINT).join(path))
}

fn is_delegated(cgroup: &Path) -> bool {
    let is_set = |name: &&str| {
        let mut value = [0_u8];
        rustix::fs::getxattr(cgroup, *name, &mut value[..]).is_ok() && value == *b"1"
    };
    let available = fs::read_to_string(cgroup.join("cgroup.controllers")).unwrap_or_default();
    let is_available = |wanted: &&str| available.split_whitespace().any(|name| name == *wanted);
    DELEGATION_MARKS.iter().any(is_set)
        && CONTROLLERS.iter().all(is_available)
        && rustix::fs::access(cgroup, rustix::fs::Access::WRITE_OK).is_ok()
}

/// Creates or updates the cgroup of a namespace under `root`, and returns its directory.
fn configure(root: &Path, limits: &ProcessLimits) -> io::Result<PathBuf> {
    let controllers = CONTROLLERS.map(|name| format!("+{name}")).join(" ");
    write(root, "cgroup.subtree_control", &controllers)?;
    let cgroup = root.join(format!("namespace-{}", limits.namespace));
    fs::create_dir_all(&cgroup)?;
    let or_max = |limit: Option<u64>| limit.map_or("max".to_owned(), |limit| limit.to_string());
    let quota = or_max(limits.cpus.map(|cpus| u64::from(cpus) * CPU_PERIOD));
    write(&cgroup, "cpu.max", &format!("{quota} {CPU_PERIOD}"))?;
    write(&cgroup, "cpu.weight", CPU_WEIGHT)?;
    write(&cgroup, "memory.max", &or_max(limits.memory_bytes))?;
    write(&cgroup, "pids.max", &or_max(limits.processes))?;
    Ok(cgroup)
}

fn join(cgroup: &Path) -> io::Result<()> {
    write(cgroup, "cgroup.procs", &std::process::id().to_string())
}

fn write(cgroup: &Path, file: &str, value: &str) -> io::Result<()> {
    let path = cgroup.join(file);
    fs::write(&path, value).map_err(|error| {
        let message = format!("cannot write {value:?} to {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_limit_is_lifted() {
        let root = tempfile::tempdir().unwrap();
        let settings = |limits: &ProcessLimits| {
            let cgroup = configure(root.path(), limits).unwrap();
            ["cpu.max", "memory.max", "pids.max"]
                .map(|file| fs::read_to_string(cgroup.join(file)).unwrap())
        };
        let unlimited = ProcessLimits {
            namespace: "web".into(),
            ..ProcessLimits::default()
        };
        let limited = ProcessLimits {
            memory_bytes: Some(1 << 30),
            cpus: Some(2),
            processes: Some(50),
            ..unlimited.clone()
        };
        assert_eq!(settings(&limited), ["200000 100000", "1073741824", "50"]);
        assert_eq!(settings(&unlimited), ["max 100000", "max", "max"]);
        assert!(!is_delegated(root.path()));
    }
}
