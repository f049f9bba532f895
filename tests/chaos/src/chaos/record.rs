//! Client-side recordings: operations with their call and return times, local reads, and status
//! samples.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anneal_client::v1;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::history::{Outcome, StackRequest};
use crate::checker::{Consent, ConsentScope, LocalRead, Sample, StackSummary};

/// Returns the monotonic clock in nanoseconds. The clock is shared by all processes on the machine.
pub(super) fn now_ns() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec.unsigned_abs() * 1_000_000_000 + now.tv_nsec.unsigned_abs()
}

/// A client's request, together with the result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientAction {
    /// A write request.
    Changed {
        /// The request that was sent.
        asked: StackRequest,
        /// The revision that the stack must be at, if the write is conditional.
        base: Option<u64>,
        /// The outcome of the request.
        outcome: Outcome,
    },
    /// A linearizable read of the stack's id, revision and status. `None` if the stack does not
    /// exist.
    Shown(Option<StackSummary>),
    /// A linearizable read of the stack's template, as object names and values. `None` if the stack
    /// does not exist.
    Read(Option<BTreeMap<String, u64>>),
}

/// A timed client operation on a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOperation {
    /// The name of the client.
    pub client: String,
    /// The name of the stack.
    pub stack: String,
    /// When the request was sent, in monotonic nanoseconds.
    pub called_ns: u64,
    /// When the response arrived or the client gave up, in monotonic nanoseconds.
    pub returned_ns: u64,
    /// The request and its result.
    pub did: ClientAction,
}

impl ClientOperation {
    /// Returns the permission to delete objects that this operation grants, if any. The permission
    /// is timestamped with `at_us`, the wall-clock time at which the request was sent.
    pub(super) fn consent(&self, at_us: u64) -> Option<Consent> {
        let ClientAction::Changed {
            asked: request,
            outcome,
            ..
        } = &self.did
        else {
            return None;
        };
        let scope = match request {
            StackRequest::Pause | StackRequest::Resume => return None,
            StackRequest::Patch(patch) => {
                ConsentScope::Resources(patch.set.keys().chain(&patch.remove).cloned().collect())
            }
            StackRequest::Create(_)
            | StackRequest::Up(_)
            | StackRequest::Rollback { .. }
            | StackRequest::Delete => ConsentScope::Stack,
        };
        let index = match outcome {
            Outcome::Ok { index, .. } => Some(*index),
            Outcome::Unknown(_) => None,
            Outcome::Refused(_) => return None,
        };
        Some(Consent {
            stack: self.stack.clone(),
            scope,
            at_us,
            index,
        })
    }
}

/// Operations, reads and samples recorded by all clients, which append to them concurrently.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) operations: Vec<ClientOperation>,
    pub(super) local: Vec<LocalRead>,
    pub(super) samples: Vec<Sample>,
    /// Number of reads that got no response. Such reads are left out of the history.
    pub(super) unanswered: u64,
}

pub(super) type SharedRecords = Arc<Mutex<Records>>;

/// Locks the records, ignoring poisoning.
pub(super) fn lock_records(records: &Mutex<Records>) -> MutexGuard<'_, Records> {
    records.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Extracts the id, revision and status of a stack.
pub(super) fn summarize(stack: &v1::Stack) -> StackSummary {
    StackSummary {
        id: stack.id,
        revision: stack.revision,
        status: stack.status.clone(),
    }
}

/// Parses a stored template into a map from each resource name to the `value` in the resource's
/// body.
///
/// # Errors
///
/// Returns an error unless every resource has exactly one value.
pub(super) fn values(template: &str) -> Result<BTreeMap<String, u64>, String> {
    let mut values = BTreeMap::new();
    let mut name: Option<&str> = None;
    let mut in_resources = false;
    for line in template.lines() {
        let text = line.trim_start();
        match (line.len() - text.len(), text.strip_suffix(':')) {
            (0, _) => in_resources = text.starts_with("resources:"),
            (2, Some(one)) if in_resources => {
                if let Some(name) = name.filter(|name| !values.contains_key(*name)) {
                    return Err(format!("{name} has no value in {template}"));
                }
                name = Some(one.trim_matches(['"', '\'']));
            }
            _ => {}
        }
        let value = text
            .strip_prefix("value: ")
            .and_then(|value| value.parse().ok());
        if let (true, Some(value), Some(name)) = (in_resources, value, name)
            && values.insert(name.to_owned(), value).is_some()
        {
            return Err(format!("{name} has two values in {template}"));
        }
    }
    match name.filter(|name| !values.contains_key(*name)) {
        Some(name) => Err(format!("{name} has no value in {template}")),
        None => Ok(values),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_template_is_parsed_into_names_and_values() {
        let text = "heat_template_version: '2021-04-16'\nresources:\n  r1:\n    type: Anneal::Http\n    properties:\n      \
                    body:\n        name: r1\n        value: 17\n      attributes:\n        value: /value\n  r20:\n    \
                    properties:\n      body:\n        value: 0\noutputs:\n  o:\n    value: 3\n";
        let expected = BTreeMap::from([("r1".to_owned(), 17), ("r20".to_owned(), 0)]);
        assert_eq!(values(text), Ok(expected));
        assert_eq!(values("resources: {}\n"), Ok(BTreeMap::new()));
        assert!(values("resources:\n  r1:\n    type: T\n").is_err());
    }
}
