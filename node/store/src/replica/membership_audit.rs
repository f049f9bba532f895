//! Audit records for membership changes.
//!
//! Raft changes the membership without going through a state machine command, so each change is
//! recorded in the audit log by a separate entry.

use anneal_statemachine::{command::CommandKind, id::RequestId};

use super::{MembershipError, ProposeError, Replica};
use crate::{attribution, types::MemberNode};

impl Replica {
    /// Writes an audit record for a requested membership change.
    ///
    /// Called before the change, so that no change goes unrecorded. Automatic changes have no
    /// requester and are not recorded.
    pub(super) async fn audit_membership_change(
        &self,
        action: &str,
        member_id: u64,
        node: &MemberNode,
    ) -> Result<(), MembershipError> {
        let Some(by) = attribution::current_caller() else {
            return Ok(());
        };
        let kind = CommandKind::AuditNote {
            request: self.audit_request_id(action, member_id, &by),
            action: action.into(),
            target: format!("member {member_id} at {}", node.address).into(),
        };
        match self.propose(kind).await {
            Ok(_) => Ok(()),
            Err(ProposeError::NotLeader(leader)) => Err(MembershipError::NotLeader(leader)),
            Err(error) => Err(MembershipError::Unavailable(error.to_string())),
        }
    }

    /// Derives the audit record's request ID from the action, the member, the current membership
    /// and the requester. A request that is retried after a leader change gets the same ID, and is
    /// therefore recorded only once.
    fn audit_request_id(&self, action: &str, member_id: u64, by: &str) -> RequestId {
        let metrics = self.metrics();
        let membership = metrics.membership_config.log_id();
        derive_request_id(&format!("{action} {member_id} {membership:?} {by}"))
    }

    /// Writes an audit record for a member that has joined, with that member as the requester.
    pub(super) async fn audit_join(&self, member_id: u64, node: &MemberNode) {
        let requester = format!("member {member_id}");
        let audited = attribution::with_attribution(
            attribution::Attribution::for_member(requester),
            self.audit_membership_change("join", member_id, node),
        );
        if let Err(error) = audited.await {
            anneal_telemetry::warn!(member_id, %error, "failed to write the audit record for a joined member");
        }
    }
}

/// Hashes `description` into a request ID that never expires.
///
/// The state machine reads the first 48 bits as a timestamp and rejects old requests. Setting the
/// top bit puts that timestamp thousands of years in the future. Each membership change therefore
/// keeps a small deduplication row.
fn derive_request_id(description: &str) -> RequestId {
    let digest = blake3::hash(description.as_bytes());
    let mut request = [0; 16];
    request.copy_from_slice(&digest.as_bytes()[..16]);
    request[0] |= 0x80;
    RequestId(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_request_id_is_never_too_old() {
        const YEAR_3000_MS: u64 = 32_503_680_000_000;
        for member in 0..1000 {
            let request = derive_request_id(&format!("remove {member}"));
            assert!(request.wall_ms() > YEAR_3000_MS, "{request}");
        }
    }
}
