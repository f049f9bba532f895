//! Runs scenarios in which a provider call outlasts several of the engine's leases.

use std::time::Duration;

/// The number of leases that a slow call spans.
const LEASES_PER_CALL: u64 = 3;
/// The leases to try, in seconds. On a busy machine, the first may really lapse.
const LEASE_SECONDS: [u64; 2] = [1, 6];

/// Runs `scenario` with the flags for a member with a short lease, and with the time for which the
/// provider call must last. If the scenario fails, repeats it with a longer lease and a longer
/// call.
#[track_caller]
pub fn outlast_leases(mut scenario: impl FnMut(&[&str], Duration) -> Result<(), String>) {
    let mut last_error = String::new();
    for seconds in LEASE_SECONDS {
        let lease = format!("--engine-lease={seconds}s");
        let call = Duration::from_secs(seconds * LEASES_PER_CALL);
        match scenario(&["--engine-heartbeat=200ms", &lease], call) {
            Ok(()) => return,
            Err(error) => last_error = error,
        }
    }
    panic!("the call did not outlast its leases: {last_error}");
}
