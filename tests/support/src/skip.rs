//! Skipping a test at run time, which libtest does not support.

use std::{env, fmt::Display, fs};

/// Ends a test that cannot run on this machine. `make test` reports the test as skipped, with the
/// reason. `cargo test` has no such outcome, and reports a failure.
#[track_caller]
pub fn skip(reason: impl Display) -> ! {
    if let Some(path) = env::var_os("ANNEAL_TEST_SKIP_FILE") {
        fs::write(path, reason.to_string()).expect("the runner's directory is writable");
    }
    panic!("the test cannot run here: {reason}")
}
