//! Keeps a rollback that shows no plan from destroying a stateful object.

use anneal_client::v1;
use anneal_report::exit::{Failure, Outcome};
use anneal_report::text;

use super::driver::Driver;
use crate::plan::request::PlanRequest;

/// Maximum number of resources that a refusal names.
const MAX_LISTED_NAMES: usize = 10;

impl PlanRequest {
    /// Plans this rollback, and succeeds if it destroys no stateful object, or if the user approves
    /// its plan. Returns the planned revision of the stack. `way_out` tells a script how to proceed.
    pub async fn confirm_destruction(&self, driver: Driver<'_>, way_out: &str) -> Outcome<u64> {
        let plan = self.compute(driver.ctx, driver.session).await?;
        let destroyed = plan.resources.iter().filter(|it| destroys_data(it));
        let names = Vec::from_iter(destroyed.map(|it| it.name.as_str()));
        if names.is_empty() {
            return Ok(plan.summary.base_revision);
        }
        let stack = self.stack();
        if !driver.ctx.terminal.is_attended() {
            let objects = text::pluralize(names.len() as u64, "stateful object");
            let mut listed = names[..names.len().min(MAX_LISTED_NAMES)].join(", ");
            if names.len() > MAX_LISTED_NAMES {
                listed.push_str(", ...");
            }
            let message = format!(
                "rolling back stack {stack} may destroy {objects} ({}), and there is no terminal \
                 to ask on; nothing was changed",
                text::printable(&listed)
            );
            return Err(Failure::with_hint(message, way_out));
        }
        driver.show(&plan)?;
        driver.require(&format!("Roll stack {stack} back?")).await?;
        Ok(plan.summary.base_revision)
    }
}

fn destroys_data(resource: &v1::PreviewResource) -> bool {
    resource.stateful
        && (matches!(resource.action.as_str(), "delete" | "replace")
            || resource.may_be_replaced
            || resource.may_be_deleted
            || resource.delete_replaced > 0)
}
