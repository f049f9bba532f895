//! Applies the plan of a template or a named stack.

use anneal_client::{Error, v1};
use anneal_report::exit::Outcome;
use async_trait::async_trait;

use super::driver::{Commit, Driver};
use super::holds::Asked;
use crate::client_error::failure;
use crate::computed::ComputedPlan;
use crate::conflicts;
use crate::context::Context;
use crate::options::Execution;
use crate::plan::request::PlanRequest;
use crate::plan::unnamed::warning_about_template;
use crate::plan_again::{Attempt, Attempted, Reason, is_outdated, stale_plan};
use crate::resolve::question::{Intent, Source};
use crate::resolve::requests::ReadOptions;
use crate::select::template_link;
use crate::session::Session;
use crate::status::{self, VERIFYING};
use crate::terminal::Report;

/// Plans `request`, applies the plan if the operator confirms, and closes the session.
pub(super) async fn plan_and_apply(
    ctx: &Context<'_>,
    session: Box<dyn Session>,
    mut request: PlanRequest,
    execution: Execution,
) -> Outcome {
    request.options.is_auto_approved = execution.is_approved;
    let driver = Driver {
        ctx,
        session: &*session,
        execution,
    };
    let mut attempt = TemplateAttempt {
        driver,
        request,
        has_answers: false,
    };
    let outcome = driver.until_current(&mut attempt).await;
    session.close().await;
    outcome
}

struct TemplateAttempt<'a> {
    driver: Driver<'a>,
    request: PlanRequest,
    /// Whether the operator has answered about holds. A skipped hold is not asked about again.
    has_answers: bool,
}

#[async_trait]
impl Attempt for TemplateAttempt<'_> {
    type Output = ();

    async fn attempt(&mut self) -> Outcome<Attempted<()>> {
        let Self {
            driver,
            request,
            has_answers,
        } = self;
        conflicts::require_person(driver.ctx, driver.execution, &request.conflicts)?;
        // An invalid request must fail before any answer is recorded.
        let plan = request.compute(driver.ctx, driver.session).await?;
        if !*has_answers && !conflicts::are_in(&plan.summary) {
            let intent = Intent {
                destroys: request.destroys_stack(),
                source: Source::Template {
                    imports: &request.options.submit.imports,
                },
            };
            let options = ReadOptions {
                credentials: request.options.credentials.clone(),
                ..ReadOptions::default()
            };
            match driver
                .ask_about_holds(request.stack(), intent, &options)
                .await?
            {
                Asked::Unchanged => {}
                Asked::Deleted if intent.destroys => return Ok(Ok(())),
                Asked::Resolved | Asked::Deleted => {
                    *has_answers = true;
                    return Ok(Err(Reason::HoldsAnswered));
                }
            }
        }
        let question = request.duplicates_question(*driver, &plan)?;
        review(*driver, request, plan, question).await
    }
}

/// Shows a template's `plan`, and applies the plan if the operator confirms. `question` replaces the
/// usual prompt.
pub(super) async fn review(
    driver: Driver<'_>,
    request: &PlanRequest,
    plan: ComputedPlan,
    question: Option<String>,
) -> Outcome<Attempted<()>> {
    let (ctx, session, stack) = (driver.ctx, driver.session, request.stack());
    let warnings = &plan.summary.warnings;
    request.warn(ctx, &conflicts::other_warnings(warnings));
    if !plan.has_changes() && !conflicts::are_in(&plan.summary) {
        request.record_place(ctx);
        request.link_unchanged(ctx, session, &plan).await?;
        if ctx.is_json() {
            let current = session.cluster().show_stack(stack).await;
            ctx.report(Report::Stack(&current.map_err(failure)?))?;
        } else {
            ctx.report(Report::Unchanged(&plan))?;
        }
        return Ok(Ok(()));
    }
    driver.show(&plan)?;
    let deleted = plan.summary.delete;
    if let Some(warning) = warning_about_template(ctx, session.cluster(), request, deleted).await {
        ctx.note(&warning);
    }
    let accepted = conflicts::present(ctx, driver.execution, warnings)?;
    (driver.confirm(stack, request.destroys_stack(), question)).await?;
    (request.submit(driver, plan.summary.plan_id, &plan.resources, accepted)).await
}

impl PlanRequest {
    /// Submits a `plan` without changes if the stack has no link to its template yet.
    async fn link_unchanged(
        &self,
        ctx: &Context<'_>,
        session: &dyn Session,
        plan: &ComputedPlan,
    ) -> Outcome {
        let client = session.cluster();
        if self.options.template_link.is_some()
            && template_link::linked(client, self.stack()).await?.is_none()
        {
            let mut submission = self.submission.clone();
            submission.plan_id = Some(plan.summary.plan_id.clone());
            let submitted = client.apply(&submission, &self.options);
            match session.unless_interrupted(submitted).await? {
                Ok(_) => {}
                // An apply without changes also succeeds for a user who may only plan, if reviews
                // are required, and beside a concurrent apply.
                Err(error @ (Error::Refused(_) | Error::BaseMoved(_))) => ctx.warn(&format!(
                    "stack {} is not linked to its template yet: {error}",
                    self.stack()
                )),
                Err(error) => return Err(failure(error)),
            }
        }
        Ok(())
    }

    /// Shows the plan, and applies exactly that plan. Asks `question` first, if the plan has changes.
    pub async fn confirm_and_apply(mut self, driver: Driver<'_>, question: String) -> Outcome {
        self.options.is_auto_approved = driver.execution.is_approved;
        let plan = self.compute(driver.ctx, driver.session).await?;
        let warnings = &plan.summary.warnings;
        self.warn(driver.ctx, &conflicts::other_warnings(warnings));
        if plan.has_changes() {
            driver.show(&plan)?;
        }
        let accepted = conflicts::present(driver.ctx, driver.execution, warnings)?;
        if plan.has_changes() || !accepted.is_empty() {
            driver.confirm(self.stack(), false, Some(question)).await?;
        }
        let submitted = self.submit(driver, plan.summary.plan_id, &plan.resources, accepted);
        submitted
            .await?
            .map_err(|reason| reason.into_failure(driver.ctx))
    }

    /// Applies the plan `plan_id`, which the user has seen earlier.
    pub async fn apply(self, driver: Driver<'_>, plan_id: String) -> Outcome {
        self.submit(driver, plan_id, &[], Vec::new())
            .await?
            .map_err(|reason| reason.into_failure(driver.ctx))
    }

    /// Sends the template and its inputs again, together with the plan's id. The cluster rejects the
    /// request if the plan no longer holds.
    async fn submit(
        &self,
        driver: Driver<'_>,
        plan_id: String,
        resources: &[v1::PreviewResource],
        accepted_conflicts: Vec<String>,
    ) -> Outcome<Attempted<()>> {
        let (stack, mut submission) = (self.stack(), self.submission.clone());
        submission.plan_id = Some(plan_id);
        let mut options = self.options.clone();
        options.accepted_conflicts = accepted_conflicts;
        let commit = Commit {
            own_changes: None,
            has_all_outputs: None,
            stack,
            destroys_stack: self.destroys_stack(),
            planned: (!resources.is_empty()).then_some(resources),
            is_last: true,
        };
        let send = async {
            let reply = driver.session.cluster().apply(&submission, &options);
            let reply = status::during(driver.ctx, VERIFYING, reply).await?;
            self.record_place(driver.ctx);
            Ok(reply)
        };
        let explain = |error| {
            if is_outdated(&error) {
                Ok(Err(Reason::Stale(stale_plan(stack))))
            } else {
                Err(failure(error))
            }
        };
        driver.commit(commit, send, explain).await
    }
}
