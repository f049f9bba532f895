//! Chooses how often a randomized or stress test repeats its work.

use std::env;

/// Set by the test runner: `long` for `make test-long`, and otherwise `short` or `unlisted`.
const VARIABLE: &str = "ANNEAL_TEST_REPETITIONS";

/// Returns `long` under `make test-long`, and otherwise `short`. Use this function for the number
/// of seeds, cases or rounds, or for the size of a workload, and never to skip an assertion.
///
/// # Panics
///
/// Panics if the test is missing from `[long]` in `tests/tiers.toml`, because its long form would
/// then never run.
pub fn repetitions<T>(short: T, long: T) -> T {
    match env::var(VARIABLE).as_deref() {
        Ok("long") => long,
        Ok("short") | Err(env::VarError::NotPresent) => short,
        Ok("unlisted") => panic!("this test has a long form: add it to [long] in tests/tiers.toml"),
        other => panic!("{VARIABLE} must be `short` or `long`, not {other:?}"),
    }
}
