//! Raises the open file limit of this process to the hard limit.
//!
//! The usual soft limit of 1,024 protects programs that cannot handle higher descriptor numbers.
//! Commands started by a member may be such programs, so they get the original limit back.

use std::env;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Environment variable that holds the original limit on open files.
///
/// A member raises its own limit, and passes the original value to the helper processes that run
/// user commands. A helper unsets the variable before starting the command.
const ORIGINAL_LIMIT_VARIABLE: &str = "ANNEAL_USUAL_OPEN_FILES";

/// Restores the original limit on open files in a member's helper process, which inherits the
/// member's raised limit. Has no effect in other processes. Must be the first call in `main`.
pub(crate) fn restore() {
    let original = env::var(ORIGINAL_LIMIT_VARIABLE)
        .ok()
        .and_then(|original| original.parse().ok());
    let Some(original) = original else { return };
    set_soft_limit(Some(original));
    #[allow(
        unsafe_code,
        reason = "no other thread exists yet that could read the environment"
    )]
    unsafe {
        env::remove_var(ORIGINAL_LIMIT_VARIABLE);
    }
}

/// Raises the soft limit to the hard limit. Must be called before any thread is spawned.
pub(crate) fn raise() {
    let limit = getrlimit(Resource::Nofile);
    let Some(original) = limit.current else {
        return;
    };
    if limit.current == limit.maximum {
        return;
    }
    set_soft_limit(limit.maximum);
    #[allow(
        unsafe_code,
        reason = "no other thread exists yet that could read the environment"
    )]
    unsafe {
        env::set_var(ORIGINAL_LIMIT_VARIABLE, original.to_string());
    }
}

/// Sets the soft limit. Errors are ignored, because the only consequence is that a member can hold
/// fewer connections.
fn set_soft_limit(current: Option<u64>) {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}
