//! The implementation for Linux.

use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, PROC_SUPER_MAGIC, ResolveFlags, fstatfs, openat2};
use rustix::io::Result;
pub use rustix::process::set_parent_process_death_signal;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
pub(crate) use rustix::process::{pidfd_send_signal, set_child_subreaper};
use rustix::thread::{CpuSet, capabilities};
pub(crate) use rustix::thread::{sched_getaffinity, sched_setaffinity, set_no_new_privs};
pub use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use rustix::time::ClockId;

use super::Reach;

/// Opens a file only to refer to it, which needs no permission to read the file.
pub const PATH_ONLY: OFlags = OFlags::PATH;
/// The monotonic clock that keeps running while the machine is suspended.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// The directory that lists the descriptors of this process.
pub(crate) const DESCRIPTORS_DIR: &str = "/proc/self/fd";

/// Returns a path of the running executable that stays valid if the file is replaced.
pub(crate) fn this_program() -> PathBuf {
    "/proc/self/exe".into()
}

/// Opens `path`, but fails with `ELOOP` at a link such as `/proc/self/fd/N`.
pub fn open_without_magic_links(
    start: BorrowedFd<'_>,
    path: &Path,
    flags: OFlags,
    reach: Reach,
) -> Result<OwnedFd> {
    let resolve = match reach {
        Reach::Beneath => ResolveFlags::NO_MAGICLINKS | ResolveFlags::BENEATH,
        Reach::Anywhere => ResolveFlags::NO_MAGICLINKS,
    };
    openat2(start, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve)
}

/// Returns whether `file` is in a `proc` file system.
pub fn is_in_proc(file: &OwnedFd) -> Result<bool> {
    Ok(fstatfs(file)?.f_type == PROC_SUPER_MAGIC)
}

/// Returns a descriptor that keeps referring to the process, even if its pid is reused.
pub(crate) fn open_process(pid: Pid) -> Result<OwnedFd> {
    pidfd_open(pid, PidfdFlags::empty())
}

/// Returns whether this thread has an effective capability.
pub(crate) fn has_capabilities() -> Result<bool> {
    Ok(!capabilities(None)?.effective.is_empty())
}

/// Restricts this thread to the last `count` of its CPUs.
pub(crate) fn keep_last_cpus(count: usize) -> Result<()> {
    let (allowed, mut kept) = (sched_getaffinity(None)?, CpuSet::new());
    let cpus = (0..CpuSet::MAX_CPU)
        .rev()
        .filter(|cpu| allowed.is_set(*cpu));
    cpus.take(count).for_each(|cpu| kept.set(cpu));
    sched_setaffinity(None, &kept)
}
