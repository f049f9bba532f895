//! Splits a chaos run into *eras*. An era is the lifetime of one cluster, and ends when that
//! cluster is destroyed and a new one is bootstrapped from the surviving data.
//!
//! The new cluster may lack the last entries of the old log, so responses and watches are checked
//! separately for each era. The recovered state must reflect exactly the writes acknowledged up to
//! the last recovered index. Cloud objects survive a re-bootstrap, so the checks for duplicate,
//! out-of-order and leaked objects span all eras.

use serde::{Deserialize, Serialize};

use super::{
    history::Outcome,
    record::{ClientAction, ClientOperation},
};
use crate::checker::{RecoveryPoint, StackSummary};

/// Describes a disaster recovery: the new cluster that was bootstrapped, and how much of the old
/// cluster's state it recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebootstrap {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// The time by which all processes of the previous cluster had exited, in microseconds since
    /// the Unix epoch.
    pub at_us: u64,
    /// The last log index that was recovered from the previous cluster.
    pub index: u64,
    /// A cutoff time, in monotonic nanoseconds. Every write acknowledged by this time must be
    /// present in the recovered state.
    pub whole_until_ns: u64,
    /// A cutoff time, in monotonic nanoseconds. Writes sent after this time cannot be part of the
    /// state that was recovered from the destroyed cluster.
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

    /// Returns a violation for each write that the disaster recovery should have preserved but
    /// lost. A write must be preserved if it was acknowledged by `whole_until_ns`. A write is lost
    /// if its log index is beyond the last recovered entry.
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

    /// Builds the history that is used to check a disaster recovery. The history has the old
    /// cluster's writes that may have survived, then the first reads from the new cluster. If the
    /// recovered state is valid, the history is linearizable.
    ///
    /// A write that was acknowledged at an index beyond the recovered log gets an unknown outcome.
    /// The index may come from a retry, so the original, earlier entry may still have survived.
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

/// Replaces every status except `deleting` with `converged`.
///
/// After disaster recovery the whole cluster is paused, so a stack's status does not show whether
/// that stack itself was paused. The checks must therefore ignore pauses.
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
