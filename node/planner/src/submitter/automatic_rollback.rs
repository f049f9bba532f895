//! The automatic answer to a failure under `on_failure: rollback`: the rollback to the last settled revision, proposed
//! as a change that names the failed one. The state machine takes it once, and only if it is still due.

use anneal_statemachine::{
    command::{Change, StackAction},
    id::{RequestId, Revision, StackId},
    outcome::Rejection,
};

use super::{Asked, Submitter, propose::Changing};
use crate::submit::{reading::Stored as _, receive::by_cluster, refusal::Refused};

impl Submitter {
    /// Proposes the rollback of a failed stack, if the rollback is still due.
    ///
    /// # Errors
    /// Returns a message for the log if the rollback could not be computed or committed.
    pub async fn roll_back_failed(&self, stack: StackId) -> Result<(), String> {
        let names = self.replica.read(|state| {
            let row = state.stack(stack)?.row;
            let last = row.last_action.map(|last| last.action);
            Some((row.namespace.to_string(), row.name.to_string(), last))
        });
        let Some((namespace, name, last)) = names else {
            return Ok(());
        };
        let Some(now) = self.replica.stack(&namespace, &name) else {
            return Ok(());
        };
        // A newer change of somebody else's; what it replaced is known only once it is taken in. The stack stays due until then.
        if now.in_motion {
            return Ok(());
        }
        let (failed, to) = (now.revision, now.settled_revision);
        let asked = Asked {
            request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
            namespace,
            name,
            base: None,
            by: Some(by_cluster("--on-failure rollback")),
        };
        let changing = Changing::Rollback {
            base: failed,
            to,
            failed: Some(failed),
        };
        let gone_back = match to == Revision(0) && last == Some(StackAction::Adopt) {
            // Before it there was no stack, but all that it has taken over: as in Heat, that is left where it is.
            true => {
                let base = Some(failed);
                self.change(&asked, Change::Abandon { base }).await
            }
            false => self.go_back(&asked, now, to, changing, None).await,
        };
        match gone_back {
            // Somebody changed the stack first, and that is the answer now.
            Err(Refused::Rejected(Rejection::BaseMoved { .. } | Rejection::RollbackNotDue(_))) => {
                Ok(())
            }
            Err(refused) => Err(refused.to_string()),
            Ok(_) => Ok(()),
        }
    }
}
