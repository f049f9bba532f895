//! The compatible commands that only edit the state of a Terraform configuration.

use std::path::Path;

use anneal_client::v1;
use anneal_tf_workdir::publishing;

use super::PlanArgs;
use crate::apply::directory::edit::try_edit;
use crate::apply::directory::note;
use crate::apply::driver::MAX_ATTEMPTS;
use crate::context::CliContext;
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};
use crate::plan::directory::change::Change;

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
        self.check_terms()?;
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
