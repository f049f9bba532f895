//! How many files this process may have open: as many as the system allows at all. The usual limit, 1,024, is for programs
//! that can't count further, and the commands that a member starts may be such: they get what was usual before.

use std::env;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Tells the processes between a member and a command what was usual. The command does not see it.
const USUAL: &str = "ANNEAL_USUAL_OPEN_FILES";

/// In a process that a member has started: the limit is again what it was before the member raised it. First thing in `main`.
pub(crate) fn restore() {
    let usual = env::var(USUAL).ok().and_then(|usual| usual.parse().ok());
    let Some(usual) = usual else { return };
    set(Some(usual));
    #[allow(unsafe_code, reason = "no other thread runs yet that could look at it")]
    unsafe {
        env::remove_var(USUAL);
    }
}

/// Raises the limit as far as it goes. Before any thread is started.
pub(crate) fn raise() {
    let limit = getrlimit(Resource::Nofile);
    let Some(usual) = limit.current else { return };
    if limit.current == limit.maximum {
        return;
    }
    set(limit.maximum);
    #[allow(unsafe_code, reason = "no other thread runs yet that could look at it")]
    unsafe {
        env::set_var(USUAL, usual.to_string());
    }
}

/// Without it, a member has room for fewer connections, and no command notices.
fn set(current: Option<u64>) {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}
