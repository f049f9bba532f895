//! Records the conditions of a plan, which the stack's actions check.

use anneal_definition::ParameterValues;
use anneal_definition::provider::PLAN_CONDITIONS_KEY;
use anneal_definition::source_stack::hidden;
use anneal_hcl_plan::Plan;
use anneal_terraform::PlanConditions;

use super::{Run, Session};
use crate::{archives, pin};

impl Run<'_> {
    /// Adds the conditions to `values`, the parameters of the new revision.
    pub(super) fn store_conditions(
        &self,
        session: &Session<'_>,
        plan: &Plan,
        skips_reads: bool,
        values: &mut ParameterValues,
    ) {
        let stack = session.stored.stack;
        // Actions refuse unreadable conditions, so the next plan must be able to replace them.
        let stored = stack.parameters.get(PLAN_CONDITIONS_KEY);
        let stored = stored.and_then(|stored| serde_json::from_value(stored.value.clone()).ok());
        let mut conditions: PlanConditions = stored.unwrap_or_default();
        let has_changes = plan.has_changes() || !stack.is_converged;
        let has_read_all = !skips_reads && !plan.coverage.is_limited();
        // A revision makes saved plans stale, and with local state every command may have a new token.
        let records_key = has_changes || (has_read_all && self.directory.copies().is_some());
        for provider in session.programs.keys() {
            if !provider.is_builtin() && !pin::uses_disk(provider) {
                conditions.set_account(
                    self.request.sandbox,
                    &provider.type_name,
                    records_key,
                    has_read_all,
                );
            }
        }
        if has_changes && !plan.is_refresh_only && self.import.is_none() {
            conditions.hides_sensitive_output = self.configuration.hides_sensitive_output
                && pin::has_provisioner(session.context.config);
            if let Some(upload) = &self.directory.view {
                conditions.set_archives(
                    archives::shared(session.context.config, plan, upload).into_iter(),
                );
            }
        }
        if conditions != PlanConditions::default() {
            values.insert(
                PLAN_CONDITIONS_KEY.to_owned(),
                hidden(serde_json::json!(conditions)),
            );
        }
    }
}
