//! Compiles a submission, and checks the result against the approved plan and protected resources.

use std::sync::Arc;

use super::{ChangeContext, Submitter};
use crate::{
    preview,
    submit::{PreparedChange, ReceivedSubmission, SubmitError},
};

impl Submitter {
    /// Prepares a submission, verifies its plan id, and checks that no protected resource would be
    /// replaced. A replacement that cannot be predicted fails later, when the provider acts.
    pub(super) async fn prepare(
        &self,
        context: ChangeContext,
        received: Arc<ReceivedSubmission>,
    ) -> Result<PreparedChange, SubmitError> {
        let (namespace, name) = (context.namespace, context.name);
        if received.header.plan_id.is_some() {
            // Wait for the pending change, as a preview does, so that both compute the same plan
            // id.
            self.wait_for_pending_change(&namespace, &name).await?;
        }
        let submission = Arc::clone(&received);
        let (prepared, has_no_protected) = self
            .run_submission_job(&received, move |compiler, replica| {
                let received = submission;
                let prepared = compiler.prepare(&received, replica)?;
                if let Some(expected) = &received.header.plan_id {
                    let current =
                        preview::current_plan_id(compiler, replica, &received, &prepared)?;
                    check_plan(expected, current)?;
                }
                let has_no_protected = preview::protected_resources(replica, &prepared).is_empty();
                Ok((prepared, has_no_protected))
            })
            .await?;
        if has_no_protected {
            return Ok(prepared);
        }
        self.wait_for_pending_change(&namespace, &name).await?;
        self.run_submission_job(&received, move |compiler, replica| {
            preview::check_protected(compiler, replica, &prepared)?;
            Ok(prepared)
        })
        .await
    }
}

fn check_plan(expected: &str, current: String) -> Result<(), SubmitError> {
    match current == expected {
        true => Ok(()),
        false => Err(SubmitError::PlanStale {
            plan_id: expected.to_owned(),
            now: current,
        }),
    }
}
