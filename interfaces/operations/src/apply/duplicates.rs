//! Obtains consent before `--adopt` creates an object that a lost cluster may already have created.
//!
//! Consent is an answer to a prompt that names the resources, or a plan that was created earlier.
//! `--yes` is not consent, because its user has not seen the names.

use anneal_report::exit::{Failure, Outcome};
use anneal_template::ProblemCode;

use super::driver::Driver;
use crate::computed::ComputedPlan;
use crate::plan::request::PlanRequest;

const HINT: &str = "to use an existing object, pass --import RESOURCE=ID\n  to create the objects, \
    answer the prompt of `anneal apply --adopt` without --yes, or review and save a plan with \
    `anneal plan --adopt --out PLAN`, and run `anneal apply PLAN --yes`";

impl PlanRequest {
    /// Returns the question that approves the possible duplicates of `plan`, if the plan has any.
    /// Fails if the question cannot be asked.
    pub(super) fn duplicates_question(
        &self,
        driver: Driver<'_>,
        plan: &ComputedPlan,
    ) -> Outcome<Option<String>> {
        let Some(names) = possible_duplicates(plan).filter(|_| self.options.submit.adopt) else {
            return Ok(None);
        };
        if driver.execution.is_approved || !driver.ctx.terminal.is_attended() {
            let message = format!(
                "cannot tell whether objects already exist for {names}, so applying may create \
                 duplicates; nothing was changed"
            );
            return Err(Failure::with_hint(message, HINT));
        }
        Ok(Some(format!(
            "Apply this plan to stack {}, and create {names} even if the objects already exist?",
            self.stack()
        )))
    }

    /// Obtains consent for a submission without a plan. If the user is asked, stores the plan's id,
    /// so that exactly that plan is applied.
    pub(crate) async fn confirm_duplicates(&mut self, driver: Driver<'_>) -> Outcome {
        if !self.options.submit.adopt || self.submission.plan_id.is_some() {
            return Ok(());
        }
        let plan = self.compute(driver.ctx, driver.session).await?;
        if let Some(question) = self.duplicates_question(driver, &plan)? {
            driver.show(&plan)?;
            driver.require(&question).await?;
            self.submission.plan_id = Some(plan.summary.plan_id);
        }
        Ok(())
    }
}

/// Returns the names of the resources for which `plan` may create a second object.
fn possible_duplicates(plan: &ComputedPlan) -> Option<String> {
    let code = ProblemCode::PossibleDuplicate.to_string();
    let mut warnings = plan.summary.warnings.iter();
    let warning = warnings.find(|warning| warning.code == code)?;
    let names = warning.arguments.get("resources");
    Some(names.map_or("some resources", String::as_str).to_owned())
}
