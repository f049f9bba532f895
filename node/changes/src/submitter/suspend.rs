//! Proposes the revision that suspends or resumes a stack.

use crate::submission::{SubmitError, suspension_difference};

use super::{ChangeContext, MAX_ATTEMPTS, SubmitOutcome, Submitter, propose::ChangeKind};

impl Submitter {
    /// Suspends or resumes a stack. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`SubmitError`] if the change is rejected or cannot be committed.
    pub async fn suspend(
        &self,
        context: &ChangeContext,
        suspended: bool,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.linearize().await?;
        self.deduplicated(context, self.suspend_once(context, suspended))
            .await
    }

    async fn suspend_once(
        &self,
        context: &ChangeContext,
        suspended: bool,
    ) -> Result<SubmitOutcome, SubmitError> {
        for _ in 0..MAX_ATTEMPTS {
            let current = self.stack(context)?;
            if current.deleting {
                return Err(SubmitError::Deleting(context.name.clone()));
            }
            let is_suspending = self.replica.read(|state| state.is_suspending(current.id));
            if current.options.suspended == suspended && !is_suspending {
                return Ok(self.unchanged_result(&current));
            }
            let kind = ChangeKind::Update(current.id, current.revision);
            let difference = self
                .run_job_in_namespace(context.scope(), move |compiler, replica| {
                    suspension_difference(&compiler.registry, replica, &current, suspended)
                })
                .await?;
            let proposed = self.propose(context, kind, difference);
            match proposed.await {
                Err(error) if context.base.is_none() && error.is_conflict() => {}
                other => return other,
            }
        }
        Err(SubmitError::TooBusy(MAX_ATTEMPTS))
    }
}
