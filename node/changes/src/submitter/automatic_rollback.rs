//! Implements `on_failure: rollback`, which returns a stack to the revision before its failed
//! change.
//!
//! The proposal names the failed revision. The state machine can thus reject a duplicate, or a
//! rollback that is no longer needed.

use crate::submission::{StackReader as _, SubmitError, cluster_author};
use anneal_policy::Authorship;
use anneal_statemachine::{
    command::{Change, Consent, StackAction},
    id::{RequestId, Revision, StackId},
    outcome::Rejection,
};

use super::{ChangeContext, Submitter, propose::ChangeKind};

impl Submitter {
    /// Proposes the rollback of a failed stack, if it is still needed.
    ///
    /// # Errors
    ///
    /// Returns an error message for logging if the rollback could not be computed or committed.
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
        // A rollback needs the stack's history, which cannot be read while a newer change is only
        // partly applied. The stack stays marked for rollback, and is tried again later.
        if now.has_pending_changes {
            return Ok(());
        }
        // Do not roll back a stack that violates its namespace's policy. The policy itself may have
        // caused the failure, and setting a policy must never lead to deleting objects.
        let compliance = self.check_not_frozen(stack).await;
        compliance.map_err(|error| error.to_string())?;
        let (failed, to) = (now.revision, now.undo_target);
        let change_context = ChangeContext {
            request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
            namespace,
            name,
            base: None,
            by: Some(cluster_author("--on-failure rollback")),
            credentials: None,
            authorship: Authorship::Inherited,
        };
        let changing = ChangeKind::Rollback {
            stack,
            base: failed,
            to,
            failed: Some(failed),
        };
        let gone_back = if to == Revision(0) && last == Some(StackAction::Adopt) {
            // The failed change created the stack by adopting existing objects. A rollback would
            // delete those objects. As in Heat, abandon the stack instead, which keeps them.
            let base = Some(failed);
            self.change(&change_context, Change::Abandon { base }).await
        } else {
            self.propose_rollback(
                &change_context,
                now,
                to,
                changing,
                (None, Consent::Rollback),
            )
            .await
        };
        match gone_back {
            // Another change was committed first and supersedes the rollback.
            Err(SubmitError::Rejected(
                Rejection::BaseMoved { .. } | Rejection::RollbackNotDue(_),
            )) => Ok(()),
            // Cancel the change, or the stack would report a rollback in progress forever.
            Err(SubmitError::Rejected(Rejection::ResourceProtected { name })) => {
                let context = ChangeContext {
                    request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
                    base: Some(failed),
                    ..change_context
                };
                let cancel = Change::Cancel { allow_finish: true };
                let cancelled = self.change(&context, cancel).await;
                cancelled.map_err(|error| error.to_string())?;
                Err(format!(
                    "paused the stack, because its rollback would delete the object of resource \
                     {name}; apply a corrected template"
                ))
            }
            Err(refused) => Err(refused.to_string()),
            Ok(_) => Ok(()),
        }
    }
}
