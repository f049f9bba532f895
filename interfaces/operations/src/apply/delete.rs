//! Deletes a stack without showing a plan.

use anneal_client::{Error, Goal, StackName, Submission, SubmitOptions, v1};
use anneal_report::exit::Outcome;

use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::follow::{CommittedChange, finish_with_goal, watch_before_delete};
use crate::options::WaitMode;
use crate::plan::directory::guard::check_backend_before_deletion;
use crate::plan::edited_deletes;
use crate::plan::protection::ProtectedResources;
use crate::plan::request::PlanRequest;
use crate::select::configuration::check_deletion_by_name;
use crate::session::Session;

/// Deletes `stack` without showing a plan, unless the stack's local files protect a resource.
pub async fn delete(
    ctx: &Context<'_>,
    session: &dyn Session,
    stack: &StackName,
    base_revision: Option<u64>,
    wait_mode: WaitMode,
) -> Outcome {
    if !ctx.has_endpoints() {
        ctx.local_state.refuse_copy()?;
    }
    let client = session.cluster();
    check_deletion_by_name(ctx, client, stack).await?;
    let protected = ProtectedResources::find(ctx, client, stack).await?;
    protected.check_unplanned(ctx, client, stack).await?;
    check_backend_before_deletion(ctx, client, stack).await?;
    let template = protected.template_with_deletes();
    let edited = edited_deletes::request(ctx, client, stack, template).await?;
    let watch = watch_before_delete(client, stack, wait_mode).await?;
    if let Some(mut edited) = edited {
        edited.submission.base_revision = base_revision;
        let reply = client.apply(&edited.submission, &edited.options).await;
        let reply = reply.map_err(failure)?;
        edited.warn(ctx, &reply.warnings);
        let mut change = CommittedChange::submitted(stack, &reply).with_watch(watch);
        (change.verb, change.refresh_external) = ("being deleted", false);
        return finish_with_goal(ctx, session, change, Goal::Deleted, wait_mode).await;
    }
    let deletion = client.delete_stack(stack, base_revision);
    let reply = warn_of_kept_data(ctx, client, stack, None, deletion)
        .await
        .map_err(failure)?;
    let change = CommittedChange::from_reply(stack, reply, "being deleted").with_watch(watch);
    finish_with_goal(ctx, session, change, Goal::Deleted, wait_mode).await
}

impl ProtectedResources {
    /// Like [`Self::check`], for a command that shows no plan.
    async fn check_unplanned(
        &self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
        stack: &StackName,
    ) -> Outcome {
        if self.is_empty() {
            return Ok(());
        }
        let request = PlanRequest::new(Submission::delete(stack.clone()), SubmitOptions::default());
        match request.fetch(ctx, client).await {
            Ok(plan) => self.check(client, &plan).await,
            Err(Error::NotFound(_)) => Ok(()),
            Err(error) => Err(failure(error)),
        }
    }
}

/// Runs `deletion`, which removes `stack` or `only` one of its snapshots, and names the stacks of
/// images and backups that remain. The warning is computed here because the client drops response
/// metadata.
pub async fn warn_of_kept_data(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    stack: &StackName,
    only: Option<&str>,
    deletion: impl Future<Output = Result<v1::ChangeReply, Error>>,
) -> Result<v1::ChangeReply, Error> {
    let mut snapshots = match client.snapshots(stack).await {
        Err(error @ Error::Unavailable(_)) => return Err(error),
        // The deletion reports a missing stack or a missing role.
        snapshots => snapshots.unwrap_or_default(),
    };
    snapshots.retain(|snapshot| {
        snapshot.has_data && only.is_none_or(|id| id.eq_ignore_ascii_case(&snapshot.id))
    });
    let reply = deletion.await?;
    for snapshot in snapshots {
        let name = anneal_client::snapshot_stack(&snapshot.id);
        let data = StackName {
            name,
            ..stack.clone()
        };
        let shown = client.show_stack(&data).await;
        let is_kept = match shown {
            Ok(shown) => shown.status != "deleting",
            Err(error) => !matches!(error, Error::NotFound(_)),
        };
        if is_kept {
            let StackName { namespace, name } = data;
            ctx.note(&format!(
                "warning: the images and backups of a snapshot are kept in the stack {name}\n  to \
                 delete them, run `anneal destroy {name} --namespace {namespace}`"
            ));
        }
    }
    Ok(reply)
}
