//! Applies a plan that only edits the state of a Terraform configuration.

use std::path::Path;

use anneal_client::conflict::Conflict;
use anneal_client::{Goal, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::origin::Stage;
use anneal_tf_workdir::publishing;
use async_trait::async_trait;

use super::directory::staleness;
use crate::conflicts;
use crate::context::Context;
use crate::diagnostics;
use crate::follow::{CommittedChange, wait_quietly};
use crate::options::WaitMode;
use crate::plan::directory::change::{Change, LoadOptions};
use crate::plan::directory::{guard, running};
use crate::plan::review::{self, Terms};
use crate::plan::run::Plan;
use crate::plan_again::{self, Attempt, Attempted, Reason, Retries};
use crate::session::{Purpose, Session};
use crate::terminal::Notice;

/// Decides whether the plan of an edit is applied, given the resources that the edit changes.
pub type Approval<'a> = &'a (dyn Fn(&[v1::PreviewResource]) -> Outcome<bool> + Sync);

/// The result of an edit.
pub enum Edited {
    NoStack,
    ReviewRequested(Box<v1::ReviewDetails>),
    /// The resources that the edit would change, had it been approved.
    Planned(Vec<v1::PreviewResource>),
    /// The resources that the edit has changed.
    Applied(Vec<v1::PreviewResource>),
}

/// Builds the request for `edits` of the working directory's stack.
pub fn load(ctx: &Context<'_>, options: &Plan, edits: Vec<v1::StateEdit>) -> Outcome<Change> {
    let mut change = Change::load(ctx, Path::new("."), &options.change, &options.terraform)?;
    let settings = change.request.header.configuration.get_or_insert_default();
    settings.state_edits = edits;
    Ok(change)
}

/// Moves the stack that `--stack` names to the backend of the working directory's `workspace`.
pub async fn change_backend(ctx: &Context<'_>, options: &Plan, workspace: &str) -> Outcome {
    let Plan {
        change, terraform, ..
    } = options;
    let load = LoadOptions::of_workspace(workspace);
    let mut change = Change::load_with(ctx, Path::new("."), change, terraform, load)?;
    let location = &change.origin.location;
    let settings = change.request.header.configuration.get_or_insert_default();
    if !location.is_supported() || settings.backend.starts_with("local:") {
        let stop = publishing::request(ctx.environment, location, v1::publishing::Mode::Off);
        settings.publishing = Some(stop.map_err(Failure::new)?);
    }
    settings.state_edits = vec![v1::StateEdit {
        kind: v1::state_edit::Kind::ChangeBackend.into(),
        ..Default::default()
    }];
    apply(ctx, change, None, &|_| Ok(true)).await.map(drop)
}

/// Plans the edits in `change`, and applies the plan if `approval` agrees. With the terms of a
/// `review`, only requests that review.
pub async fn apply(
    ctx: &Context<'_>,
    mut change: Change,
    review: Option<&Terms>,
    approval: Approval<'_>,
) -> Outcome<Edited> {
    let settings = change.request.header.configuration.get_or_insert_default();
    let is_import = |edit: &v1::StateEdit| edit.kind() == v1::state_edit::Kind::Import;
    // Only these edits may create the stack, or need the configuration's `provider` blocks.
    let imports = settings.state_edits.iter().any(is_import) || settings.pushes_state();
    if !imports {
        change.request.files.clear();
    }
    if let Some(terms) = review {
        let details = review::request_change(ctx, change, terms).await?;
        return Ok(Edited::ReviewRequested(Box::new(details)));
    }
    let settings = change.request.header.configuration.get_or_insert_default();
    settings.is_part_of_apply = true;
    if !ctx.has_state() {
        if !imports {
            change.refuse_other_place()?;
            return Ok(Edited::NoStack);
        }
        change.consult_backend(ctx, None).await?;
        change.refuse_duplicates()?;
    }
    let session = ctx
        .connector
        .open_or_create(Purpose::ChangeThenExecute)
        .await?;
    let mut attempt = EditAttempt {
        ctx,
        session: &*session,
        change,
        may_create: imports,
        approval,
    };
    let attempted = plan_again::repeat(ctx, Retries::default(), &mut attempt).await;
    let outcome = attempted.and_then(|edited| edited.map_err(|reason| reason.into_failure(ctx)));
    session.close().await;
    outcome
}

struct EditAttempt<'a> {
    ctx: &'a Context<'a>,
    session: &'a dyn Session,
    change: Change,
    may_create: bool,
    approval: Approval<'a>,
}

#[async_trait]
impl Attempt for EditAttempt<'_> {
    type Output = Edited;

    async fn attempt(&mut self) -> Outcome<Attempted<Edited>> {
        let Self { ctx, change, .. } = self;
        change.select_stack(ctx, self.session, true).await?;
        if !change.stack_exists && !self.may_create {
            return Ok(Ok(Edited::NoStack));
        }
        change.refuse_duplicates()?;
        let attempted = try_edit(ctx, self.session, change, self.approval).await?;
        if matches!(attempted, Ok(Edited::Applied(_)))
            && let Some(warning) = change.origin.record(&change.request.header, None)
        {
            ctx.note(&warning);
        }
        Ok(attempted)
    }
}

async fn try_edit(
    ctx: &Context<'_>,
    session: &dyn Session,
    change: &Change,
    approval: Approval<'_>,
) -> Outcome<Attempted<Edited>> {
    let request = &change.request;
    conflicts::refuse(&change.conflicts)?;
    let plan = running::plan(ctx, session, request).await?;
    if plan.resources.is_empty() && !plan.summary.has_changes {
        return Ok(Ok(Edited::Applied(Vec::new())));
    }
    if !approval(&plan.resources)? {
        return Ok(Ok(Edited::Planned(plan.resources)));
    }
    conflicts::refuse(&Conflict::among(&plan.summary.warnings))?;
    diagnostics::require_applicable(ctx, &plan)?;
    ctx.notify(Notice::PlanWarnings(&plan.summary.warnings));
    let (client, stage) = (Some(session.cluster()), Stage::before_apply(&plan.summary));
    guard::check(ctx, client, change.source(), &request.header, stage).await?;
    let stack = &request.stack();
    let reply = session.cluster().apply_configuration(request, &plan);
    let reply = match session.unless_interrupted(reply).await? {
        Ok(reply) => reply,
        Err(error) => {
            return match staleness(&error, stack) {
                Some(failure) => Ok(Err(Reason::StaleEdit(failure))),
                None => Err(diagnostics::rejection(ctx, error)),
            };
        }
    };
    let mut change = CommittedChange::submitted(stack, &reply);
    change.refresh_external = false;
    let revision = reply.revision;
    let goal = Goal::Converged { revision };
    session.start_executing();
    wait_quietly(ctx, session, change, goal, WaitMode::Unlimited).await?;
    Ok(Ok(Edited::Applied(plan.resources)))
}
