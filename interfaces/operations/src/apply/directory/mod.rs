//! Applies the plan of a Terraform configuration, and then plans and applies any deferred blocks.

mod applier;
mod checks;
mod compatible;
mod deferred;
mod saved;

use std::path::Path;

use anneal_client::{ConfigurationPlan, ConfigurationRequest};
use anneal_report::exit::{Failure, Outcome};
use async_trait::async_trait;

pub(super) use self::applier::staleness;
use self::applier::{Applier, destroys_stack, forget_origin};
pub(crate) use self::applier::{Round, Scope};
pub(super) use self::saved::apply_saved;
use super::driver::Driver;
use super::holds::Asked;
use crate::conflicts;
use crate::context::Context;
use crate::diagnostics;
use crate::options::{ChangeOptions, Execution, TerraformOptions};
use crate::plan::directory::change::Change;
use crate::plan::directory::returned::ReturnedFiles;
use crate::plan::directory::running;
use crate::plan::directory::settings::has_setting;
use crate::plan_again::{Attempt, Attempted, Reason, is_outdated};
use crate::session::Purpose;

/// Plans the configuration in `directory`, and applies the plan if the operator confirms.
pub(super) async fn apply(
    ctx: &Context<'_>,
    directory: &Path,
    args: &ChangeOptions,
    flags: &TerraformOptions,
    execution: Execution,
) -> Outcome {
    let mut change = Change::load(ctx, directory, args, flags)?;
    mark_as_apply(&mut change.request, execution);
    change.files.request_with_plans(&mut change.request);
    if !ctx.has_state() {
        change.consult_backend(ctx, None).await?;
        if !has_work(ctx, &change)? {
            return compatible::report_nothing_to_destroy(ctx);
        }
    }
    let session = ctx
        .connector
        .open_or_create(Purpose::ChangeThenExecute)
        .await?;
    let driver = Driver {
        ctx,
        session: &*session,
        execution,
    };
    let mut applier = Applier::new(driver, flags, std::mem::take(&mut change.files));
    let outcome = apply_change(&mut applier, &mut change, None).await;
    session.close().await;
    outcome
}

/// Applies a loaded `change` for a command that has its approval already. Starts with the `kept`
/// plan, if any, and submits only the plans that `scope` admits.
pub(crate) async fn apply_within(
    driver: Driver<'_>,
    change: &mut Change,
    flags: &TerraformOptions,
    kept: Option<ConfigurationPlan>,
    scope: &dyn Scope,
) -> Outcome {
    // After a pause, the cluster must read the objects of a kept plan again.
    if kept.is_none() {
        mark_as_apply(&mut change.request, driver.execution);
    }
    let mut applier = Applier::new(driver, flags, std::mem::take(&mut change.files));
    applier.scope = Some(scope);
    apply_change(&mut applier, change, kept).await
}

async fn apply_change(
    applier: &mut Applier<'_>,
    change: &mut Change,
    kept: Option<ConfigurationPlan>,
) -> Outcome {
    let driver = applier.driver;
    let mut attempt = DirectoryAttempt {
        applier,
        change,
        kept,
        has_answers: false,
    };
    let Some(plan) = driver.until_current(&mut attempt).await? else {
        return match driver.ctx.compatible {
            Some(_) => compatible::report_nothing_to_destroy(driver.ctx),
            None => Ok(()),
        };
    };
    let source = Some((&change.origin, &change.precondition));
    applier
        .apply_deferred(&mut change.request, plan, source)
        .await?;
    applier
        .conclude(&change.request, &change.usage.checks)
        .await
}

/// Plans the stored source that `request` asks for, and applies the plan if the operator confirms.
pub(super) async fn apply_stored(
    ctx: &Context<'_>,
    mut request: ConfigurationRequest,
    flags: &TerraformOptions,
    execution: Execution,
) -> Outcome {
    mark_as_apply(&mut request, execution);
    let session = ctx.connector.open(Purpose::ChangeThenExecute).await?;
    let driver = Driver {
        ctx,
        session: &*session,
        execution,
    };
    let mut applier = Applier::new(driver, flags, ReturnedFiles::default());
    let outcome = async {
        let mut attempt = StoredAttempt {
            applier: &mut applier,
            request: &request,
            has_answers: false,
        };
        let Some(plan) = driver.until_current(&mut attempt).await? else {
            return Ok(());
        };
        applier.apply_deferred(&mut request, plan, None).await?;
        applier.conclude(&request, &[]).await
    }
    .await;
    session.close().await;
    outcome
}

fn mark_as_apply(request: &mut ConfigurationRequest, execution: Execution) {
    if let Some(settings) = &mut request.header.configuration {
        settings.is_auto_approved = execution.is_approved;
        settings.is_part_of_apply = true;
    }
}

/// Fails if `change` must not be planned, now that it is known whether its stack exists. Returns
/// `false` if a compatible command has nothing to destroy.
fn has_work(ctx: &Context<'_>, change: &Change) -> Outcome<bool> {
    // No question follows a destroy that finds no stack.
    if !change.stack_exists && destroys_stack(&change.request) {
        conflicts::refuse(&change.conflicts)?;
    }
    if compatible::has_nothing_to_destroy(ctx, change)? {
        return Ok(false);
    }
    change.refuse_other_place()?;
    if !change.stack_exists && has_setting(&change.request, |settings| settings.destroy) {
        return Err(no_stack(change));
    }
    change.refuse_duplicates()?;
    Ok(true)
}

fn no_stack(change: &Change) -> Failure {
    let mut hint = "check --stack, --endpoints and the selected workspace".to_owned();
    if let Some(state) = change
        .unused_state()
        .filter(|_| change.recorded_stack().is_none())
    {
        hint.push_str(&format!(
            "; Anneal does not manage the objects recorded in {state}"
        ));
    }
    let stack = change.request.stack();
    let message = format!("nothing to destroy: stack {stack} does not exist");
    change.add_hint(Failure::with_hint(message, hint))
}

/// Selects the stack of a directory, plans, asks for confirmation, and applies the plan.
struct DirectoryAttempt<'a, 'd> {
    applier: &'a mut Applier<'d>,
    change: &'a mut Change,
    /// A plan of `change`, which the first attempt uses instead of planning.
    kept: Option<ConfigurationPlan>,
    /// Whether the operator has answered about holds. A skipped hold is not asked about again.
    has_answers: bool,
}

#[async_trait]
impl Attempt for DirectoryAttempt<'_, '_> {
    /// The plan that was applied. `None` if a compatible command has nothing to destroy, or if the
    /// answers about holds have finished an earlier destroy.
    type Output = Option<ConfigurationPlan>;

    async fn attempt(&mut self) -> Outcome<Attempted<Self::Output>> {
        let Self {
            applier,
            change,
            kept,
            has_answers,
        } = self;
        let Driver { ctx, session, .. } = applier.driver;
        let planned = if let Some(plan) = kept.take() {
            Ok(plan)
        } else {
            change.select_stack(ctx, session, true).await?;
            if !has_work(ctx, change)? {
                return Ok(Ok(None));
            }
            conflicts::require_person(ctx, applier.driver.execution, &change.conflicts)?;
            running::try_plan(ctx, session, &change.request).await?
        };
        let mut plan = match planned {
            Ok(plan) => plan,
            Err(error) if is_outdated(&error) => return Ok(Err(Reason::SelectionTaken(error))),
            Err(error) => return Err(diagnostics::rejection(ctx, error)),
        };
        change.add_conflicts(&mut plan);
        if !*has_answers && !conflicts::are_in(&plan.summary) {
            match applier.ask_about_holds(&change.request, &plan).await? {
                Asked::Unchanged => {}
                Asked::Deleted if destroys_stack(&change.request) => {
                    forget_origin(ctx, &change.origin, &change.request).await;
                    return Ok(Ok(None));
                }
                Asked::Resolved | Asked::Deleted => {
                    *has_answers = true;
                    return Ok(Err(Reason::HoldsAnswered));
                }
            }
        }
        change
            .check_empty_import(ctx, session.cluster(), &plan)
            .await?;
        if let Some(scope) = applier.scope {
            scope.admit(&plan, Round::First)?;
        }
        applier.review(&change.request, &plan).await?;
        let source = Some((&change.origin, &change.precondition));
        let submitted =
            applier.submit_first(&mut change.request, &plan, source, &change.other_names);
        Ok(submitted.await?.map(|()| Some(plan)))
    }
}

/// Like [`DirectoryAttempt`], for the source that the cluster keeps.
struct StoredAttempt<'a, 'd> {
    applier: &'a mut Applier<'d>,
    request: &'a ConfigurationRequest,
    has_answers: bool,
}

#[async_trait]
impl Attempt for StoredAttempt<'_, '_> {
    type Output = Option<ConfigurationPlan>;

    async fn attempt(&mut self) -> Outcome<Attempted<Self::Output>> {
        let Self {
            applier,
            request,
            has_answers,
        } = self;
        let plan = running::plan(applier.driver.ctx, applier.driver.session, request).await?;
        if !*has_answers && !conflicts::are_in(&plan.summary) {
            match applier.ask_about_holds(request, &plan).await? {
                Asked::Unchanged => {}
                Asked::Deleted if destroys_stack(request) => return Ok(Ok(None)),
                Asked::Resolved | Asked::Deleted => {
                    *has_answers = true;
                    return Ok(Err(Reason::HoldsAnswered));
                }
            }
        }
        applier.review(request, &plan).await?;
        let submitted = applier.submit(request, &plan, None).await?;
        Ok(submitted.map(|()| Some(plan)))
    }
}
