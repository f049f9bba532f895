//! Polls for a condition, with a timeout.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// Default timeout for polling. The value only guards against hangs, so it must be generous enough
/// for an overloaded machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(120);

const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_millis(400);

/// The result of checking a condition once: `bool`, `Option<T>` or `Result<T, String>`.
pub trait Observation {
    /// The value that is returned once the condition holds.
    type Value;

    /// Returns `Ok` with the value if the awaited condition holds. Otherwise returns `Err` with a
    /// description of the current state, for the timeout message.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Observation for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).ok_or_else(|| "false".to_owned())
    }
}

impl<T> Observation for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "None".to_owned())
    }
}

impl<T> Observation for Result<T, String> {
    type Value = T;

    fn into_result(self) -> Self {
        self
    }
}

/// Returns the delay before the next check. The delay grows during long waits, because many checks
/// spawn a process and would otherwise take CPU time from the code under test.
fn interval(started: Instant) -> Duration {
    (started.elapsed() / 5).clamp(MIN_INTERVAL, MAX_INTERVAL)
}

/// Calls `check` until it succeeds.
///
/// # Errors
///
/// Returns an error with the last observed state if `timeout` expires.
pub fn poll<O: Observation>(
    timeout: Duration,
    mut check: impl FnMut() -> O,
) -> Result<O::Value, String> {
    let started = Instant::now();
    loop {
        match check().into_result() {
            Err(_) if started.elapsed() <= timeout => thread::sleep(interval(started)),
            result => return result,
        }
    }
}

/// Calls `check` until it succeeds, and panics with `condition` and the last error on timeout.
#[track_caller]
pub fn eventually<T>(
    condition: &str,
    timeout: Duration,
    check: impl FnMut() -> Result<T, String>,
) -> T {
    match poll(timeout, check) {
        Ok(value) => value,
        Err(last) => panic!("{}", timeout_message(condition, timeout, &last)),
    }
}

/// Async version of [`eventually`]. Always uses [`TEST_TIMEOUT`], which also applies if a single
/// check hangs.
pub async fn eventually_async<O: Observation>(
    condition: &str,
    mut check: impl AsyncFnMut() -> O,
) -> O::Value {
    let started = Instant::now();
    let mut last = "the first check did not return".to_owned();
    let polling = async {
        loop {
            match check().await.into_result() {
                Ok(value) => return value,
                Err(observed) => last = observed,
            }
            tokio::time::sleep(interval(started)).await;
        }
    };
    let result = tokio::time::timeout(TEST_TIMEOUT, polling).await;
    result.unwrap_or_else(|_| panic!("{}", timeout_message(condition, TEST_TIMEOUT, &last)))
}

/// Waits until `path` exists.
#[track_caller]
pub fn wait_for_path(path: &Path) {
    eventually(&format!("{} exists", path.display()), TEST_TIMEOUT, || {
        path.exists().into_result()
    });
}

/// Formats the panic message for a timeout. The message must start with `condition`, which the
/// chaos harness uses to classify startup failures.
fn timeout_message(condition: &str, timeout: Duration, last: &str) -> String {
    format!("{condition}: timed out after {timeout:?}; last observed: {last}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poll_retries_until_the_check_succeeds() {
        let mut results = [None, None, Some(7)].into_iter();
        assert_eq!(poll(TEST_TIMEOUT, || results.next().flatten()), Ok(7));
    }

    #[test]
    #[should_panic(expected = "a leader is elected: timed out after 0ns; last observed: no quorum")]
    fn timeout_names_the_condition_and_the_last_observation() {
        eventually("a leader is elected", Duration::ZERO, || {
            Err::<(), _>("no quorum".to_owned())
        });
    }
}
