//! The log of this process, on standard error. `ANNEAL_LOG` says what is logged.
//!
//! Knows nothing of what is logged.

use std::io::IsTerminal;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing_subscriber::EnvFilter;

/// The variable that says what is logged.
const VARIABLE: &str = "ANNEAL_LOG";
/// The variable that says in which form: `json`, or as people read it.
const FORMAT: &str = "ANNEAL_LOG_FORMAT";
/// What a member logs unless told otherwise.
const SERVING: &str = "info,openraft=error,h2=warn,tower=warn,openstack_sdk=warn";
/// The target of a member's own words at its start and its end, which no filter hides.
pub(crate) const SAID: &str = "anneal::said";

static FOR_PROGRAMS: AtomicBool = AtomicBool::new(false);

/// Whether this is a member whose every line has to be JSON.
pub(crate) fn is_for_programs() -> bool {
    FOR_PROGRAMS.load(Ordering::Relaxed)
}

/// For a member: there is always a log.
pub(crate) fn start_serving() {
    let given = std::env::var(VARIABLE).unwrap_or_default();
    let filter = if given.is_empty() { SERVING } else { &given };
    start(&format!("{filter},{SAID}=info"));
    FOR_PROGRAMS.store(is_json(), Ordering::Relaxed);
}

/// For every other command: only if it is asked for, since the answer is what people want to read.
pub(crate) fn start_if_asked() {
    match std::env::var(VARIABLE) {
        Ok(given) if !given.is_empty() => start(&given),
        _ => {}
    }
}

fn is_json() -> bool {
    std::env::var(FORMAT).is_ok_and(|form| form.eq_ignore_ascii_case("json"))
}

fn start(filter: &str) {
    let colour = std::io::stderr().is_terminal()
        && std::env::var_os("NO_COLOR").is_none_or(|no| no.is_empty());
    let log = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_writer(std::io::stderr)
        .with_ansi(colour)
        .log_internal_errors(false);
    // A second log in one process is a second call of this function, and there is none.
    let _ = match is_json() {
        true => log.json().flatten_event(true).try_init(),
        false => log.try_init(),
    };
}
