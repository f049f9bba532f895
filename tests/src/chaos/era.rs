//! Eras of a run. An era ends when the cluster is lost and re-bootstrapped.
//!
//! A new cluster is not bound by entries that it never received, so responses and watches are
//! checked separately for each era. At each boundary, the recovered state must equal the writes
//! acknowledged up to the last index that the new cluster reports. The cloud outlives the cluster,
//! so duplicate, out-of-order and leaked objects are checked across all eras.

use serde::{Deserialize, Serialize};

use super::{
    history::Outcome,
    record::{ClientAction, ClientOperation},
};
use crate::checker::{RecoveryPoint, StackSummary};

/// The starting point of a re-bootstrapped cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebootstrap {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// When the last process of the previous cluster was gone, in microseconds since the Unix
    /// epoch.
    pub at_us: u64,
    /// The last log index that was recovered from the previous cluster.
    pub index: u64,
    /// Writes acknowledged up to this time must be in the recovered state. In monotonic
    /// nanoseconds.
    pub whole_until_ns: u64,
    /// Writes sent after this time cannot be in the recovered state. In monotonic nanoseconds.
    pub known_until_ns: u64,
    /// The state of each stack as read from the new cluster, before any change.
    pub found: Vec<ClientOperation>,
}

impl Rebootstrap {
    pub(super) fn recovery_point(&self) -> RecoveryPoint {
        RecoveryPoint {
            at_us: self.at_us,
            index: self.index,
        }
    }

    /// Reports acknowledged writes that the recovered state must contain, but lacks because its
    /// snapshot is too old.
    pub(super) fn lost_writes(&self, operations: &[ClientOperation]) -> Vec<String> {
        let lacks = |operation: &&ClientOperation| match &operation.did {
            ClientAction::Changed {
                outcome:
                    Outcome::Ok {
                        index,
                        changed: true,
                        ..
                    },
                ..
            } => operation.returned_ns <= self.whole_until_ns && *index > self.index,
            _ => false,
        };
        let lacking = operations.iter().filter(lacks);
        let findings = lacking.map(|operation| {
            format!(
                "{} had a write to {} acknowledged before the snapshot, but the new \
                 cluster's log ends at index {}: {}",
                operation.client, operation.stack, self.index, operation.did
            )
        });
        findings.collect()
    }

    /// Returns the previous era's writes as the new cluster must see them, followed by the reads of
    /// the recovered state.
    ///
    /// A write acknowledged at a later index can be included only if the request was sent twice and
    /// the response carried the index of the retry.
    pub(super) fn history(&self, operations: &[ClientOperation]) -> Vec<ClientOperation> {
        let known = |operation: &ClientOperation| {
            let ClientAction::Changed { outcome, .. } = &operation.did else {
                return None;
            };
            let mut operation = operation.clone();
            match outcome {
                _ if operation.called_ns > self.known_until_ns => return None,
                Outcome::Refused(_) => return None,
                Outcome::Ok { index, .. } if *index <= self.index => {}
                Outcome::Ok { changed: false, .. } => return None,
                Outcome::Unknown(_) => {}
                Outcome::Ok { .. } => {
                    if let ClientAction::Changed { outcome, .. } = &mut operation.did {
                        *outcome =
                            Outcome::Unknown("acknowledged after the last recovered entry".into());
                    }
                }
            }
            Some(operation)
        };
        let known = operations.iter().filter_map(known);
        known.chain(self.found.iter().cloned()).collect()
    }
}

/// Normalizes the status of a stack read from a paused cluster, where the cluster-wide pause hides
/// whether the stack itself is paused.
pub(super) fn without_pause_status(seen: StackSummary) -> StackSummary {
    let status = match seen.status.as_str() {
        "deleting" => "deleting",
        _ => "converged",
    };
    StackSummary {
        status: status.to_owned(),
        ..seen
    }
}
