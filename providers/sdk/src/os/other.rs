//! The implementation for other systems. `linux.rs` documents each item.

#![allow(missing_docs)]

use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::{Errno, Result};
use rustix::process::{Gid, Pid, Signal, Uid};
use rustix::time::ClockId;

use super::Reach;

pub const PATH_ONLY: OFlags = OFlags::RDONLY;
/// On macOS, this clock keeps running while the machine is suspended.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Monotonic;
pub(crate) const DESCRIPTORS_DIR: &str = "/dev/fd";

/// If the path is unknown, returns an empty path, which fails when a helper process is started.
pub(crate) fn this_program() -> PathBuf {
    std::env::current_exe().unwrap_or_default()
}

pub(crate) struct CpuSet;

/// Defines functions that fail with `ENOSYS`.
macro_rules! unsupported {
    ($($visibility:vis fn $name:ident($($parameter:ty),*) -> $value:ty;)*) => {$(
        $visibility fn $name($(_: $parameter),*) -> Result<$value> {
            Err(Errno::NOSYS)
        }
    )*};
}

unsupported! {
    pub fn open_without_magic_links(BorrowedFd<'_>, &Path, OFlags, Reach) -> OwnedFd;
    pub fn is_in_proc(&OwnedFd) -> bool;
    pub fn set_parent_process_death_signal(Option<Signal>) -> ();
    pub fn set_thread_groups(&[Gid]) -> ();
    pub fn set_thread_res_gid(impl Into<Option<Gid>>, Gid, impl Into<Option<Gid>>) -> ();
    pub fn set_thread_res_uid(impl Into<Option<Uid>>, Uid, impl Into<Option<Uid>>) -> ();
    pub(crate) fn has_capabilities() -> bool;
    pub(crate) fn keep_last_cpus(usize) -> ();
    pub(crate) fn open_process(Pid) -> OwnedFd;
    pub(crate) fn pidfd_send_signal(OwnedFd, Signal) -> ();
    pub(crate) fn sched_getaffinity(Option<Pid>) -> CpuSet;
    pub(crate) fn sched_setaffinity(Option<Pid>, &CpuSet) -> ();
    pub(crate) fn set_child_subreaper(Option<Pid>) -> ();
    pub(crate) fn set_no_new_privs(bool) -> ();
}
