//! Plans one root, and refuses the plans that `--all` must not apply.

use anneal_client::conflict::Conflict;
use anneal_client::{ConfigurationPlan, Error};
use anneal_report::exit::{Failure, Outcome};
use anneal_report::repository::RootPlan;
use bytes::Bytes;

use super::{Root, coverage, discovery};
use crate::conflicts;
use crate::context::Context;
use crate::diagnostics;
use crate::plan::directory::change::Change;
use crate::plan::directory::running;
use crate::plan::directory::settings::has_setting;
use crate::session::Session;
use crate::terminal::Notice;

/// The purpose of a command's plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Show,
    Apply,
    Review,
}

/// Loads `root` for a request of `--all`. `ctx` is the root's own.
pub(super) fn load(ctx: &Context<'_>, root: &Root, mode: Mode) -> Outcome<Change> {
    let mut change = discovery::load(ctx, root)?;
    change.preferred_name.clone_from(&root.id.stack);
    let settings = change.request.header.configuration.get_or_insert_default();
    settings.color = false;
    match mode {
        Mode::Show => settings.is_discarded = true,
        Mode::Review => {}
        Mode::Apply => {
            settings.is_part_of_apply = true;
            change.files.request_with_plans(&mut change.request);
            coverage::prepare(&mut change.request);
        }
    }
    Ok(change)
}

/// Plans `change` with the planned outputs of its sources. The plan has no id if it has used any.
pub(super) async fn plan(
    ctx: &Context<'_>,
    session: &dyn Session,
    change: &mut Change,
    mode: Mode,
    sealed_sources: Vec<Bytes>,
    explain: impl FnOnce(Error) -> Failure,
) -> Outcome<ConfigurationPlan> {
    change
        .select_stack(ctx, session, mode == Mode::Apply)
        .await?;
    change.refuse_duplicates().map_err(with_directory_hint)?;
    refuse_conflicts(&change.conflicts)?;
    let must_be_applicable = sealed_sources.is_empty();
    let mut request = change.request.clone();
    request.header.seals_outputs = true;
    request.header.sealed_sources = sealed_sources;
    let plan = running::try_plan(ctx, session, &request).await?;
    let plan = plan.map_err(explain)?;
    refuse_conflicts(&Conflict::among(&plan.summary.warnings))?;
    if must_be_applicable {
        diagnostics::require_applicable(ctx, &plan)?;
    }
    ctx.notify(Notice::PlanWarnings(&plan.summary.warnings));
    require_objects(&plan)?;
    check_import(ctx, change, &plan)?;
    change
        .check_empty_import(ctx, session.cluster(), &plan)
        .await?;
    Ok(plan)
}

/// Refuses every conflict, because a single answer covers all roots.
fn refuse_conflicts(found: &[Conflict]) -> Outcome {
    conflicts::refuse(found).map_err(|mut failure| {
        if let Failure::General { hint, .. } = &mut failure {
            hint.push_str(
                "\n  a flag that --all refuses needs a separate `anneal apply` in the root's directory",
            );
        }
        failure
    })
}

/// The hints of a separate command name flags that `--all` refuses.
fn with_directory_hint(mut failure: Failure) -> Failure {
    if let Failure::General { hint, .. } = &mut failure {
        hint.push_str(
            "\n  --stack and --import-state FILE need a separate `anneal apply` in the root's \
             directory, as does --start-empty unless the root has an empty remote backend",
        );
    }
    failure
}

/// Fails if the cluster would refuse to apply `plan`, because the import changes objects.
fn check_import(ctx: &Context<'_>, change: &Change, plan: &ConfigurationPlan) -> Outcome {
    let request = &change.request;
    if request.terraform_state.is_none() || has_setting(request, |it| it.accept_changes) {
        return Ok(());
    }
    let summary = &plan.summary;
    let certain = summary.create + summary.replace + summary.delete;
    if certain > 0 && !summary.plan_id.is_empty() {
        return Err(Failure::with_hint(
            format!("the import would change objects: {}", summary.changes),
            "to review and make these changes, add --accept-changes",
        ));
    }
    // The cluster accepts an update that only marks a value as sensitive, and the real outputs of a
    // source may make any action needless.
    if certain + summary.update > 0 {
        ctx.warn("the import will be refused if it changes objects\n  to allow that, add --accept-changes");
    }
    Ok(())
}

/// Fails if a provider has found none of its objects. One set of credentials serves all roots, so
/// those of another account are more likely than a loss, and the plan would duplicate the objects.
pub(super) fn require_objects(plan: &ConfigurationPlan) -> Outcome {
    let providers = &plan.summary.providers_without_objects;
    if providers.is_empty() {
        return Ok(());
    }
    Err(Failure::with_hint(
        format!(
            "none of the stack's own objects was found by {}, so this run may have the credentials \
             or the settings of another account",
            providers.join(", ")
        ),
        "check those first; if the objects are really gone, a separate `anneal apply` in the root's \
         directory still works",
    ))
}

/// Returns the part of `plan` that a report shows.
pub(super) fn describe(plan: &ConfigurationPlan) -> RootPlan {
    let mut summary = plan.summary.clone();
    summary.sealed_outputs.clear();
    RootPlan {
        summary,
        resources: plan.resources.clone(),
        text: String::from_utf8_lossy(&plan.document).into_owned(),
        ..RootPlan::default()
    }
}
