//! Shows one plan of a Terraform configuration, asks for confirmation, and submits the plan.

use std::sync::atomic::{AtomicBool, Ordering};

use anneal_client::{ConfigurationPlan, ConfigurationRequest, Error, StackName};
use anneal_report::exit::{Failure, Outcome};
use anneal_report::own_changes::OwnChanges;
use anneal_report::summary::Totals;
use anneal_tf_workdir::backend::objects_of;
use anneal_tf_workdir::origin::{Origin, Stage, leftover_warning};
use async_trait::async_trait;

use super::{checks, compatible};
use crate::apply::driver::{Commit, Driver};
use crate::apply::holds::Asked;
use crate::conflicts;
use crate::context::Context;
use crate::diagnostics;
use crate::options::{TerraformOptions, WaitMode};
use crate::plan::directory::guard::{self, Source};
use crate::plan::directory::returned::ReturnedFiles;
use crate::plan::directory::settings::has_setting;
use crate::plan::directory::{note_creation, text_of};
use crate::plan_again::{
    self, Attempt, Attempted, Reason, Retries, is_outdated, running_action, stale_plan,
};
use crate::resolve::question::{self, Intent};
use crate::resolve::requests::ReadOptions;
use crate::select::configuration::{self, refused};
use crate::status::{self, VERIFYING};
use crate::terminal::{Notice, Report};

/// Limits an approval that was given before a plan existed.
pub(crate) trait Scope: Sync {
    /// Fails unless the approval covers `plan`.
    fn admit(&self, plan: &ConfigurationPlan, round: Round) -> Outcome;
}

/// Whether the command has already applied a plan to the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    First,
    Deferred,
}

/// Applies the plans of one command.
pub(super) struct Applier<'a> {
    pub(super) driver: Driver<'a>,
    pub(super) scope: Option<&'a dyn Scope>,
    pub(super) has_color: bool,
    shows_sensitive: bool,
    files: ReturnedFiles,
    /// The changes of the plans that have been applied so far.
    total: Totals,
    /// Whether the report of the last plan has shown a value for every output.
    has_all_outputs: AtomicBool,
    /// The codes of the conflicts that the user has accepted with the last plan.
    accepted: Vec<String>,
}

impl<'a> Applier<'a> {
    pub(super) fn new(driver: Driver<'a>, flags: &TerraformOptions, files: ReturnedFiles) -> Self {
        Self {
            driver,
            scope: None,
            has_color: flags.color,
            shows_sensitive: flags.show_sensitive,
            files,
            total: Totals::default(),
            has_all_outputs: AtomicBool::default(),
            accepted: Vec::new(),
        }
    }

    /// Reports the failures among the `checks`, the totals and the outputs of a finished apply.
    pub(super) async fn conclude(
        &self,
        request: &ConfigurationRequest,
        checks: &[String],
    ) -> Outcome {
        if self.driver.execution.wait_mode == WaitMode::UntilCommitted {
            return Ok(());
        }
        // Even without changes, the plan has left the checks that call `timestamp` undecided.
        Box::pin(checks::report(
            self.driver.ctx,
            self.driver.session,
            request,
            checks,
        ))
        .await?;
        // Evaluating the outputs again takes a storage read for each attribute that they use.
        if self.driver.ctx.compatible.is_none() && self.has_all_outputs.load(Ordering::Relaxed) {
            return Ok(());
        }
        let total = self.total;
        compatible::conclude(
            self.driver.ctx,
            self.driver.session,
            request,
            total,
            self.shows_sensitive,
        )
        .await
    }

    /// Asks about the held creates that `plan`, which has not been shown, leaves unsettled.
    pub(super) async fn ask_about_holds(
        &self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Outcome<Asked> {
        let intent = Intent {
            destroys: has_setting(request, |settings| settings.destroy),
            source: question::Source::Configuration {
                planned: &plan.resources,
            },
        };
        let options = ReadOptions {
            credentials: request.credentials.clone(),
            uses_cluster_credentials: has_setting(request, |settings| {
                settings.cluster_credentials() == anneal_client::v1::ClusterCredentials::Run
            }),
            skips_read: false,
        };
        let stack = request.stack();
        Box::pin(self.driver.ask_about_holds(&stack, intent, &options)).await
    }

    /// Shows `plan`, and asks for confirmation unless the plan has neither a change nor a conflict.
    pub(super) async fn review(
        &mut self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Outcome {
        let ctx = self.driver.ctx;
        let warnings = &plan.summary.warnings;
        if !conflicts::are_in(&plan.summary) {
            diagnostics::require_applicable(ctx, plan)?;
        }
        self.files.write(ctx, request, plan.files.clone())?;
        let stack = request.stack();
        self.show(&stack, plan)?;
        // The note is meant for whoever approves the plan, and a scope has its approval already.
        if self.scope.is_none() {
            note_creation(ctx, request, plan.summary.base_revision);
        }
        let shown = conflicts::present(ctx, self.driver.execution, warnings)?;
        diagnostics::require_applicable(ctx, plan)?;
        if destroys_stack(request) || plan.summary.has_changes || !shown.is_empty() {
            (self.driver.confirm(&stack, destroys_stack(request), None)).await?;
        }
        self.accepted = shown;
        Ok(())
    }

    /// Fails unless Terraform's state still permits `plan`. `source` is `None` for a stored source,
    /// and for a saved plan that needs no directory, and whose directory was not found.
    pub(super) async fn check_backend(
        &self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
        source: Option<Source<'_>>,
    ) -> Outcome {
        let Some(source) = source else {
            return Ok(());
        };
        if plan.summary.create > 0
            && let Some(stack) =
                configuration::find_stack(self.driver.session.cluster(), &request.stack()).await?
        {
            source.0.check_revision(&stack).map_err(refused)?;
        }
        let (session, stage) = (self.driver.session, Stage::before_apply(&plan.summary));
        let check = guard::check(
            self.driver.ctx,
            Some(session.cluster()),
            source,
            &request.header,
            stage,
        );
        session.unless_interrupted(Box::pin(check)).await?.map(drop)
    }

    /// Submits `plan` and waits for the result.
    ///
    /// Even a plan without changes is submitted. The stack also stores source files, credentials
    /// and lifecycle settings, which may need updating. `source` is `None` for a follow-up plan.
    pub(super) async fn submit(
        &mut self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
        source: Option<Source<'_>>,
    ) -> Outcome<Attempted<()>> {
        let ctx = self.driver.ctx;
        let (client, stack) = (self.driver.session.cluster(), &request.stack());
        self.check_backend(request, plan, source).await?;
        self.has_all_outputs.store(false, Ordering::Relaxed);
        let commit = Commit {
            has_all_outputs: Some(&self.has_all_outputs),
            stack,
            destroys_stack: destroys_stack(request),
            planned: Some(&plan.resources),
            // A plan that an earlier release has saved does not list its changes.
            own_changes: (!plan.resources.is_empty() && plan.summary.deferred.is_empty())
                .then(|| OwnChanges::of(&plan.resources)),
            is_last: destroys_stack(request) || plan.summary.deferred.is_empty(),
        };
        let send = async {
            let step = if has_setting(request, |settings| settings.lock_timeout_ms > 0) {
                "checking the plan, and waiting for any lock on the backend"
            } else {
                VERIFYING
            };
            let mut accepting = request.clone();
            let accepted = &mut accepting.header.accepted_conflicts;
            accepted.extend_from_slice(&self.accepted);
            let reply = client.apply_configuration(&accepting, plan);
            let reply = status::during(ctx, step, reply).await?;
            note(
                ctx,
                source.and_then(|(origin, _)| origin.record(&request.header, Some(&reply))),
            );
            Ok(reply)
        };
        let explain = |error| {
            // There is nothing to approve, and the job may only want the stack's files.
            if matches!(&error, Error::Refused(refusal) if refusal.reason == "review_required")
                && !(plan.summary.has_changes || destroys_stack(request))
            {
                ctx.note("note: the stack keeps its source, which only a review can change.");
                return Ok(Ok(()));
            }
            match staleness(&error, stack) {
                Some(failure) => Ok(Err(Reason::Stale(failure))),
                None => Err(diagnostics::rejection(ctx, error)),
            }
        };
        let deleted = self.files.deleted_by(ctx, client, request, plan).await?;
        let committed = self.driver.commit(commit, send, explain).await;
        // As with OpenTofu, a failed apply leaves the files that it has written.
        if matches!(committed, Ok(Ok(())) | Err(Failure::StackFailed(_)))
            && self.driver.execution.wait_mode != WaitMode::UntilCommitted
        {
            let fetched = self.files.update(ctx, client, request, deleted).await;
            committed.as_ref().map_or(Ok(()), |_| fetched)?;
        }
        if let stale @ Err(_) = committed? {
            return Ok(stale);
        }
        match source {
            Some((origin, _)) if destroys_stack(request) => {
                Box::pin(forget_origin(ctx, origin, request)).await;
            }
            Some((origin, precondition)) => {
                note(ctx, origin.import_note(&request.header, precondition))
            }
            None => {}
        }
        self.total.add(&plan.summary);
        Ok(Ok(()))
    }

    /// Submits the command's first plan. A new stack gets one of `other_names` if a stack of another
    /// configuration has taken the planned name in the meantime.
    pub(super) async fn submit_first(
        &mut self,
        request: &mut ConfigurationRequest,
        plan: &ConfigurationPlan,
        source: Option<Source<'_>>,
        other_names: &[String],
    ) -> Outcome<Attempted<()>> {
        let ctx = self.driver.ctx;
        let mut submission = FirstSubmission {
            applier: self,
            planned_name: request.header.name.clone(),
            request,
            plan,
            source,
            other_names: other_names.iter(),
        };
        // Only the caller can plan again, so a stale plan ends these attempts.
        let submitted = plan_again::repeat(ctx, Retries::default(), &mut submission).await?;
        let settings = request.header.configuration.get_or_insert_default();
        settings.planned_name.clear();
        Ok(submitted)
    }

    pub(super) fn show(&self, stack: &StackName, plan: &ConfigurationPlan) -> Outcome {
        let ctx = self.driver.ctx;
        ctx.report(Report::ConfigurationPlan {
            stack,
            plan,
            text: text_of(plan, self.shows_sensitive)?,
            has_color: self.has_color,
            is_approved: self.driver.execution.is_approved,
        })?;
        let warnings = conflicts::other_warnings(&plan.summary.warnings);
        ctx.notify(Notice::PlanWarnings(&warnings));
        Ok(())
    }
}

struct FirstSubmission<'a, 'd> {
    applier: &'a mut Applier<'d>,
    request: &'a mut ConfigurationRequest,
    plan: &'a ConfigurationPlan,
    source: Option<Source<'a>>,
    planned_name: String,
    other_names: std::slice::Iter<'a, String>,
}

#[async_trait]
impl Attempt for FirstSubmission<'_, '_> {
    type Output = ();

    async fn attempt(&mut self) -> Outcome<Attempted<()>> {
        let submitted = self
            .applier
            .submit(self.request, self.plan, self.source)
            .await?;
        let cluster = self.applier.driver.session.cluster();
        let stack = self.request.stack();
        let header = &mut self.request.header;
        let settings = header.configuration.get_or_insert_default();
        if submitted.is_err()
            && let Some(name) = self.other_names.next()
            && let Some(holder) = configuration::find_stack(cluster, &stack).await?
            && !holder.tags.contains(&settings.identity)
        {
            settings.planned_name.clone_from(&self.planned_name);
            header.name.clone_from(name);
            return Ok(Err(Reason::NameTaken {
                taken: stack.name,
                next: name.clone(),
            }));
        }
        Ok(submitted)
    }
}

/// Drops the record of a destroyed stack, and warns if Terraform's state still lists objects.
pub(super) async fn forget_origin(
    ctx: &Context<'_>,
    origin: &Origin,
    request: &ConfigurationRequest,
) {
    if origin.forget(&request.header) {
        let found = guard::read_state(ctx, &origin.location).await;
        note(ctx, leftover_warning(found.and_then(objects_of)));
    }
}

fn note(ctx: &Context<'_>, text: Option<String>) {
    text.iter().for_each(|text| ctx.note(text));
}

pub(super) fn destroys_stack(request: &ConfigurationRequest) -> bool {
    has_setting(request, anneal_client::v1::Configuration::destroys_stack)
}

/// Checks whether the cluster rejected a plan as out of date, for example because the stack changed
/// after planning. If so, returns the error to show to the user.
pub(crate) fn staleness(error: &Error, stack: &StackName) -> Option<Failure> {
    if matches!(error, Error::BaseMoved(_) | Error::AlreadyExists(_)) {
        return Some(stale_plan(stack));
    }
    if let Some(message) = running_action(error) {
        let hint = "nothing was changed; create and review a new plan afterwards";
        return Some(Failure::with_hint(
            format!("the plan is stale: {message}"),
            hint,
        ));
    }
    let refusal = error.refusal().filter(|_| is_outdated(error))?;
    let hint = "nothing was changed; create and review a new plan";
    Some(Failure::with_hint(refusal.message.clone(), hint))
}
