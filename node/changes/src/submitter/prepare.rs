//! Compiles a submission, and checks the result against the approved plan and protected resources.

use std::sync::Arc;

use crate::submission::{PreparedChange, ReceivedSubmission, SubmitError, is_revert};

use super::{ChangeContext, Submitter};
use crate::preview::{self, PlanEffects, PlanSources};

impl Submitter {
    /// Prepares a submission, verifies its plan id, and checks that no protected object would be
    /// destroyed. Also returns the plan's effects if the submission applies a plan.
    ///
    /// The check cannot predict every replacement. If a provider later finds that a protected
    /// object must be replaced, the action fails at that point.
    pub(super) async fn prepare(
        &self,
        context: ChangeContext,
        received: Arc<ReceivedSubmission>,
    ) -> Result<(PreparedChange, Option<PlanEffects>), SubmitError> {
        let (namespace, name) = (context.namespace, context.name);
        let header = &received.header;
        let is_planned = received.is_planned();
        if is_planned || is_revert(header) {
            // Wait until any earlier large change is fully applied. The plan that the user saw was
            // also computed after such a wait, and its id can be reproduced only from the same
            // state.
            self.wait_for_pending_change(&namespace, &name).await?;
        }
        let (submission, monitor) = (Arc::clone(&received), self.monitor.clone());
        let kept = Arc::clone(&self.previews);
        let (prepared, effects, is_protected) = self
            .run_submission_job(&received, move |compiler, replica| {
                let prepared = compiler.prepare(&submission, replica)?;
                let sources = PlanSources {
                    compiler,
                    replica,
                    monitor: monitor.as_deref(),
                    kept: &kept,
                };
                let effects = is_planned.then(|| sources.verify(&submission, &prepared));
                let is_protected = preview::affects_protected_stack(replica, &prepared);
                Ok((prepared, effects.transpose()?, is_protected))
            })
            .await?;
        if !is_protected {
            return Ok((prepared, effects));
        }
        self.wait_for_pending_change(&namespace, &name).await?;
        self.run_submission_job(&received, move |compiler, replica| {
            preview::check_protected(compiler, replica, &prepared)?;
            Ok((prepared, effects))
        })
        .await
    }
}
