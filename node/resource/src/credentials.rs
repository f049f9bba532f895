//! Reads the secrets of a namespace, which `anneal secret set` stores.
//!
//! The value of a secret's record is the secret in UTF-8. The store encrypts records along with all
//! other data, and the API accepts a secret only if encryption is enabled.

use std::collections::BTreeMap;

use anneal_statemachine::{
    StateMachine,
    record::{Record, RecordKind},
};

/// The name of an empty record that is rewritten whenever a secret is rotated or deleted. Logs from
/// before that time may contain a value that can no longer be masked.
pub const ROTATION_MARKER: &str = "";

/// Returns the names and records of the secrets of `namespace`, sorted by name.
pub fn records<'a>(
    state: &'a StateMachine,
    namespace: &str,
) -> impl Iterator<Item = (&'a str, &'a Record)> + use<'a> {
    let records = state.records(RecordKind::Secret, Some(namespace));
    records
        .map(|(key, record)| (&*key.name, record))
        .filter(|(name, _)| *name != ROTATION_MARKER)
}

/// Returns the secrets of `namespace` by name.
pub fn of_namespace(state: &StateMachine, namespace: &str) -> BTreeMap<String, String> {
    records(state, namespace)
        .map(|(name, record)| {
            let value = String::from_utf8_lossy(&record.value);
            (name.to_owned(), value.into_owned())
        })
        .collect()
}

/// Returns when a secret of `namespace` was last rotated or deleted, in Unix milliseconds.
pub fn last_rotation_ms(state: &StateMachine, namespace: &str) -> Option<u64> {
    let marker = state.record(RecordKind::Secret, namespace, ROTATION_MARKER);
    marker.map(|record| record.updated_ms)
}
