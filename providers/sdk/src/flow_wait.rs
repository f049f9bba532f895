//! What the engine needs to know about `Anneal::Wait` in order to deliver deadlines and signals.

use serde::Deserialize;

use crate::read_values::from_private;
use crate::request::Signal;

/// The fields of a wait's private data that the engine reads.
#[derive(Deserialize)]
struct WaitState {
    signal: Option<String>,
    deadline_ms: Option<u64>,
    cursor: u64,
}

/// The name of the resource type.
pub const TYPE: &str = "Anneal::Wait";
/// When an `Anneal::Wait` reaches its deadline, the leader sends it a signal. This field of the
/// signal holds the deadline, as returned by [`deadline_ms`].
pub const DEADLINE_FIELD: &str = "deadline_ms";

/// Returns the deadline in a wait's private data, in milliseconds since the Unix epoch.
pub fn deadline_ms(private: &[u8]) -> Option<u64> {
    from_private::<WaitState>(private)?.deadline_ms
}

/// Returns whether a resource is an `Anneal::Wait` that waits for a named signal sent to its stack.
/// Returns `false` for a plain timer. `private` is the resource's stored state.
pub fn reads_inbox(type_name: &str, private: &[u8]) -> bool {
    type_name == TYPE
        && from_private::<WaitState>(private).is_some_and(|state| state.signal.is_some())
}

/// Drops the signals that an `Anneal::Wait` resource has already consumed or skipped. `private` is
/// that resource's stored state.
pub fn remove_consumed(signals: &mut Vec<Signal>, private: &[u8]) {
    if let Some(state) = from_private::<WaitState>(private)
        && let Some(name) = &state.signal
    {
        signals.retain(|signal| signal.number > state.cursor || signal.said["signal"] != *name);
    }
}
