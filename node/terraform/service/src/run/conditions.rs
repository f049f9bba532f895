//! Records the conditions of a plan, which the stack's actions check.

use anneal_definition::ParameterValues;
use anneal_definition::provider::PLAN_CONDITIONS_KEY;
use anneal_definition::source_stack::hidden;
use anneal_terraform::PlanConditions;
use anneal_tf_plan::PlannedChanges;

use super::{Run, Session};
use crate::archives;

impl Run<'_> {
    /// Adds the conditions to `values`, the parameters of the new revision.
    pub(super) fn store_conditions(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
        values: &mut ParameterValues,
    ) {
        let stack = session.stored.stack;
        // Actions refuse unreadable conditions, so the next plan must be able to replace them.
        let stored = stack
            .parameters
            .get(PLAN_CONDITIONS_KEY)
            .and_then(|stored| {
                let conditions: PlanConditions =
                    serde_json::from_value(stored.value.clone()).ok()?;
                Some((stored, conditions))
            });
        let has_changes = plan.has_changes() || !stack.is_converged;
        if !has_changes || plan.is_refresh_only || self.import.is_some() {
            // Encoding the conditions again would drop the fields of 0.3.0. That would create a
            // revision, which makes saved plans stale.
            if let Some((stored, _)) = stored {
                values.insert(PLAN_CONDITIONS_KEY.to_owned(), stored.clone());
            }
            return;
        }
        let mut conditions = stored.map(|(_, conditions)| conditions).unwrap_or_default();
        if let Some(upload) = &self.directory.view {
            conditions
                .set_archives(archives::shared(session.context.config, plan, upload).into_iter());
        }
        if conditions != PlanConditions::default() {
            values.insert(
                PLAN_CONDITIONS_KEY.to_owned(),
                hidden(serde_json::json!(conditions)),
            );
        }
    }
}
