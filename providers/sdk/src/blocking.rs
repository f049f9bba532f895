//! Runs blocking system calls from async code.

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::sandbox::is_switched;

/// The name of the threads that carry Raft, leases and health checks.
pub const CONTROL_THREAD: &str = "anneal-control";

/// Panics in a debug build if this thread is a [`CONTROL_THREAD`], so that every test also checks
/// that those threads never run users' work.
pub fn assert_may_block() {
    debug_assert_ne!(std::thread::current().name(), Some(CONTROL_THREAD));
}

/// Runs `work`, which starts a process or syncs a file, after handing this thread's other tasks to
/// another thread. Those tasks include the lease renewals of other namespaces' commands.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    assert_may_block();
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    // A thread that took over the tasks would inherit the credentials of a switched thread.
    if matches!(flavor, Ok(RuntimeFlavor::MultiThread)) && !is_switched() {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}
