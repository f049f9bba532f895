//! Applies a plan that only edits the state of a Terraform configuration.

use std::path::Path;

use anneal_client::{Goal, RequestId, v1};
use anneal_tf_workdir::origin::Stage;
use anneal_tf_workdir::publishing;

use super::apply::{note, staleness};
use super::change::Change;
use super::{PlanArgs, guard, print, running};
use crate::cli::WaitMode;
use crate::command::plan::driver::MAX_ATTEMPTS;
use crate::context::{CliContext, Session};
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::follow::{CommittedChange, wait_quietly};

/// The result of an edit.
pub(crate) enum Edited {
    NoStack,
    ReviewRequested,
    /// The resources that the edit has changed, or would change in a dry run.
    Resources(Vec<v1::PreviewResource>),
}

impl PlanArgs {
    /// Plans `edits` for the working directory, and applies the plan without a prompt.
    pub(crate) async fn edit_state(
        self,
        ctx: &CliContext,
        edits: Vec<v1::StateEdit>,
        is_dry_run: bool,
    ) -> Outcome<Edited> {
        let change = Change::load(ctx, Path::new("."), &self.change, &self.configuration)?;
        self.edit(ctx, change, edits, is_dry_run).await
    }

    /// Moves the stack that `--stack` names to the backend of the working directory's `workspace`.
    pub(crate) async fn change_backend(self, ctx: &CliContext, workspace: &str) -> Outcome {
        let (args, flags) = (&self.change, &self.configuration);
        let mut change = Change::load_workspace(ctx, Path::new("."), args, flags, Some(workspace))?;
        let location = &change.origin.location;
        let settings = change.request.header.configuration.get_or_insert_default();
        if !location.is_supported() || settings.backend.starts_with("local:") {
            let stop = publishing::request(location, v1::publishing::Mode::Off);
            settings.publishing = Some(stop.map_err(Failure::new)?);
        }
        let edit = v1::StateEdit {
            kind: v1::state_edit::Kind::ChangeBackend.into(),
            ..Default::default()
        };
        self.edit(ctx, change, vec![edit], false).await.map(drop)
    }

    async fn edit(
        self,
        ctx: &CliContext,
        mut change: Change,
        edits: Vec<v1::StateEdit>,
        is_dry_run: bool,
    ) -> Outcome<Edited> {
        let imports = (edits.iter()).any(|edit| edit.kind() == v1::state_edit::Kind::Import);
        let settings = change.request.header.configuration.get_or_insert_default();
        settings.state_edits = edits;
        if !imports {
            change.request.files.clear();
        }
        if self.request_review && !is_dry_run {
            self.review_change(ctx, change).await?;
            return Ok(Edited::ReviewRequested);
        }
        if !ctx.has_endpoints() && !Embedded::exists() {
            if !imports {
                change.refuse_other_place()?;
                return Ok(Edited::NoStack);
            }
            change.consult_backend(None).await?;
            change.refuse_duplicates()?;
        }
        let session = ctx.open_or_create(Purpose::ChangeThenExecute).await?;
        let outcome = async {
            let mut attempt = 0;
            loop {
                attempt += 1;
                change.select_stack(&session, true).await?;
                if !change.stack_exists && !imports {
                    return Ok(Edited::NoStack);
                }
                change.refuse_duplicates()?;
                let is_last = attempt == MAX_ATTEMPTS;
                let edited = try_edit(ctx, &session, &change, is_dry_run, is_last);
                if let Some(resources) = edited.await? {
                    if !is_dry_run {
                        note(change.origin.record(&change.request.header, None));
                    }
                    return Ok(Edited::Resources(resources));
                }
            }
        }
        .await;
        session.close().await;
        outcome
    }
}

/// Returns `None` if the plan has become stale, unless this is the last attempt.
async fn try_edit(
    ctx: &CliContext,
    session: &Session,
    change: &Change,
    is_dry_run: bool,
    is_last: bool,
) -> Outcome<Option<Vec<v1::PreviewResource>>> {
    let request = &change.request;
    let plan = running::plan(session, request).await?;
    if is_dry_run || (plan.resources.is_empty() && !plan.summary.has_changes) {
        return Ok(Some(plan.resources));
    }
    print::require_applicable(&plan)?;
    print::warnings(&plan);
    let (client, stage) = (Some(&session.client), Stage::before_apply(&plan.summary));
    guard::check(client, change.source(), &request.header, stage).await?;
    let (stack, request_id) = (&request.stack(), RequestId::fresh());
    let reply = (session.client).apply_configuration(&request_id, request, &plan);
    let reply = match session.unless_interrupted(reply).await? {
        Ok(reply) => reply,
        Err(error) => {
            return match staleness(&error, stack) {
                Some(_) if !is_last => Ok(None),
                failure => Err(failure.unwrap_or_else(|| print::rejection(error))),
            };
        }
    };
    let mut change = CommittedChange::submitted(stack, &reply);
    change.refresh_external = false;
    let revision = reply.revision;
    let goal = Goal::Converged { revision };
    session.start_executing();
    wait_quietly(ctx, session, change, goal, WaitMode::Unlimited).await?;
    Ok(Some(plan.resources))
}
