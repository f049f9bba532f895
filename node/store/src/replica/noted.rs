//! Raft itself changes the membership, and no command does. What was asked for is kept all the same, beside all other requests.

use anneal_statemachine::{command::CommandKind, id::RequestId};

use super::{MembershipError, ProposeError, Replica};
use crate::{asked, types::MemberNode};

impl Replica {
    /// Has the record say what somebody asks to be done with a member. Before it is done, so that nothing is without. When nobody
    /// asks, the cluster does it by itself, and there is nothing to keep.
    pub(super) async fn note_asked(
        &self,
        action: &str,
        member_id: u64,
        node: &MemberNode,
    ) -> Result<(), MembershipError> {
        let Some(by) = asked::by() else {
            return Ok(());
        };
        let kind = CommandKind::TakeNote {
            request: self.request(action, member_id, &by),
            action: action.into(),
            about: format!("member {member_id} at {}", node.address).into(),
        };
        match self.propose(kind).await {
            // A cluster of the first release's level keeps no requests.
            Ok(_) | Err(ProposeError::LevelTooLow { .. }) => Ok(()),
            Err(ProposeError::NotLeader(leader)) => Err(MembershipError::NotLeader(leader)),
            Err(error) => Err(MembershipError::Unavailable(error.to_string())),
        }
    }

    /// The same for the same that is asked of the same membership: a call is repeated when leadership moves, and noted once.
    fn request(&self, action: &str, member_id: u64, by: &str) -> RequestId {
        let metrics = self.metrics();
        let membership = metrics.membership_config.log_id();
        let asked = format!("{action} {member_id} {membership:?} {by}");
        let digest = blake3::hash(asked.as_bytes());
        let mut request = [0; 16];
        request.copy_from_slice(&digest.as_bytes()[..16]);
        RequestId(request)
    }

    /// The same for one that has joined: nobody but itself has asked.
    pub(super) async fn note_joined(&self, member_id: u64, node: &MemberNode) {
        let itself = format!("member {member_id}");
        let noted = asked::answer(
            asked::Asking::itself(itself),
            self.note_asked("join", member_id, node),
        );
        if let Err(error) = noted.await {
            anneal_telemetry::warn!(member_id, %error, "that a member has joined is not in the record of requests");
        }
    }
}
