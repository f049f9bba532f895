//! Commits the submission that deletes a stack by its name, or the stack of a template.

use crate::submission::{ReceivedSubmission, SubmitError, check_prevent_destroy};
use anneal_statemachine::{
    command::{Change, Consent, Difference, PlanPermits},
    id::{RequestId, Revision, StackId},
};

use super::{
    ChangeContext, SubmitOutcome, Submitter, admission::run_blocking, propose::ChangeKind,
};
use crate::configuration::{RunRecord, publication, run_id};
use crate::preview::PlanEffects;

impl Submitter {
    /// Deletes `stack`, which is at revision `base`.
    ///
    /// The delete command cannot carry edited `delete` commands. A plan with such edits first commits
    /// them with `removal`, which removes all resources.
    pub(super) async fn delete(
        &self,
        context: &ChangeContext,
        received: &ReceivedSubmission,
        (stack, mut base): (StackId, Revision),
        mut removal: Difference,
        effects: PlanEffects,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.linearize().await?;
        self.check_deletion(context).await?;
        let header = &received.header;
        let mut context = context.clone();
        if let Some(run) = self.share_deletion_credentials(received).await? {
            context.credentials = Some(run.into());
        }
        if effects.edits_deletes {
            removal.consent = Consent::Permits(Box::new(PlanPermits {
                items: effects.items,
                ..PlanPermits::default()
            }));
            let first = ChangeContext {
                request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
                ..context.clone()
            };
            let removed = self.propose(&first, ChangeKind::Update(stack, base), removal);
            base = removed.await?.revision;
            context.base = Some(base);
        }
        self.check_same_stack(&context, stack)?;
        let delete = Change::Delete {
            base: Some(base),
            // A Heat client has no plans, and Heat deletes the leftover of every failed create.
            is_planned: header.plan_id.is_some() || header.heat_groups,
        };
        self.commit_change(&context, delete).await
    }

    /// Gives the voters the credentials that a deletion passes, as for an apply. Returns what the log
    /// stores instead: their names, and the id under which the voters keep them.
    async fn share_deletion_credentials(
        &self,
        received: &ReceivedSubmission,
    ) -> Result<Option<String>, SubmitError> {
        let Some(credentials) = received.credentials.clone() else {
            return Ok(None);
        };
        let planner = self.configurations.clone().ok_or_else(|| {
            SubmitError::Argument("this member does not accept passed credentials".to_owned())
        })?;
        let header = received.header.clone();
        run_blocking(move || {
            let id = run_id(&header);
            planner.share_credentials(&id, (&header.namespace, &header.name), &credentials)?;
            Ok(Some(RunRecord::encode_deletion(
                &id,
                &credentials.given_names(),
            )))
        })
        .await
    }

    /// Fails if the stack must not be deleted, for a reason that the state machine does not check.
    pub(super) async fn check_deletion(&self, context: &ChangeContext) -> Result<(), SubmitError> {
        check_prevent_destroy(&self.replica, (&context.namespace, &context.name))?;
        publication::check_deletion(&self.replica, &context.namespace, &context.name)?;
        self.check_adopted(context)?;
        self.check_objects(context.scope()).await
    }
}
