//! Applies the saved plan of a Terraform configuration.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anneal_client::ConfigurationRequest;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::caller_inputs;
use anneal_tf_workdir::origin::{BackendPrecondition, Origin, StartMode};
use anneal_tf_workdir::run::{add_ephemeral_variables, origin_of_plan, relocate_plan};

use super::applier::Applier;
use super::compatible;
use crate::apply::driver::Driver;
use crate::apply::saved::check_stack;
use crate::context::Context;
use crate::options::{ChangeOptions, Execution, TerraformOptions};
use crate::plan::check_cluster;
use crate::plan::directory::guard::refuse_duplicates;
use crate::plan::directory::returned::ReturnedFiles;
use crate::plan::directory::settings::{check_format, cleans_workdir};
use crate::plan::file::SavedPlan;
use crate::select::configuration::{self, refused};
use crate::session::Purpose;

/// Shows the saved plan at `path`, and applies the plan if the operator confirms.
pub(crate) async fn apply_saved(
    ctx: &Context<'_>,
    (path, saved): (&Path, &SavedPlan),
    args: &ChangeOptions,
    flags: &TerraformOptions,
    execution: Execution,
) -> Outcome {
    let (mut request, plan) = saved.configuration();
    if plan.record.is_empty() {
        return Err(Failure::with_hint(
            "the plan was saved by a user with the planner role, so an operator must approve it \
             in a review before it can be applied",
            "plan again with --request-review instead of --out",
        ));
    }
    check_format(ctx, flags)?;
    compatible::check_environment(ctx, saved)?;
    // Wrappers repeat the plan's variables. The member rejects a value that differs.
    let (ephemeral, options) = (&saved.ephemeral_variables, &flags.variables);
    if let Some(settings) = &mut request.header.configuration
        && !(ephemeral.is_empty() && options.is_empty())
    {
        add_ephemeral_variables(ctx.environment, &mut settings.variables, ephemeral, options)
            .map_err(Failure::new)?;
    }
    check_stack(ctx, args, &request.stack(), path)?;
    if !args.state.start_empty {
        refuse_duplicates(saved.state_at_risk())?;
    }
    let settings = saved.header.configuration.as_ref();
    let publishing = settings.and_then(|settings| settings.publishing.as_ref());
    let planned = publishing.map(|publishing| publishing.mode());
    if args
        .state
        .publish_state
        .is_some_and(|mode| planned != Some(mode))
    {
        let problem = "a saved plan contains its options; pass --publish-state to the plan too";
        return Err(Failure::Usage(problem.into()));
    }
    check_workspace(
        ctx,
        settings.map_or("", |settings| &settings.workspace),
        path,
    )?;
    if cleans_workdir(ctx, flags) && settings.is_some_and(|it| !it.clean_workdir && !it.destroy) {
        let problem = "a saved plan contains its options; pass --clean-workdir to the plan too";
        return Err(Failure::Usage(problem.into()));
    }
    request.credentials =
        (flags.credentials).complete(ctx, request.header.configuration.as_mut())?;
    let mut precondition =
        BackendPrecondition::from_json(&saved.backend_precondition).map_err(Failure::new)?;
    if args.state.start_empty && precondition.imported.is_none() {
        precondition.start = StartMode::Empty;
    }
    let mut origin = find_origin(ctx, &request, &precondition, path)?;
    if let Some(origin) = &mut origin {
        origin.cluster_id.clone_from(&saved.cluster_id);
        origin.location.lock_timeout = flags.lock_timeout;
    }
    if let Some(settings) = &mut request.header.configuration {
        settings.lock_timeout_ms = flags.lock_timeout_ms();
        // The plans of deferred blocks and of `check` blocks get this apply's credentials.
        settings.is_part_of_apply = true;
        caller_inputs::describe(ctx.environment, &mut settings.caller_inputs);
    }
    if let Some(origin) = origin.as_ref().filter(|_| ctx.compatible.is_some()) {
        let cwd = ctx.original_directory;
        relocate_plan(&mut request.header, origin.location.directory(), cwd);
    } else if let Some(local) = settings.filter(|settings| !settings.local_directory.is_empty()) {
        configuration::enter(ctx, &Path::new(&local.local_directory).join(&local.root))?;
    }
    let session = ctx.connector.open(Purpose::ChangeThenExecute).await?;
    let checkout = origin.as_ref().filter(|_| ctx.has_endpoints());
    let saved_at = UNIX_EPOCH + Duration::from_millis(saved.saved_ms);
    let files = checkout.map(|origin| {
        ReturnedFiles::new(
            ctx,
            origin.location.directory(),
            saved_at,
            saved.writes_files,
        )
    });
    let driver = Driver {
        ctx,
        session: &*session,
        execution,
    };
    let mut applier = Applier::new(driver, flags, files.unwrap_or_default());
    let outcome = async {
        check_cluster(&*session, &saved.cluster_id, path).await?;
        session.follow_provider_log(&request.stack()).await;
        let source = origin.as_ref().map(|origin| (origin, &precondition));
        if compatible::destroys_nothing(ctx, &*session, &request, &plan.summary).await? {
            applier.check_backend(&request, &plan, source).await?;
            return compatible::report_nothing_to_destroy(ctx);
        }
        applier.review(&request, &plan).await?;
        let submitted = applier.submit_first(&mut request, &plan, source, &saved.other_names);
        submitted
            .await?
            .map_err(|reason| reason.into_failure(ctx))?;
        applier.apply_deferred(&mut request, plan, source).await?;
        applier.conclude(&request, &saved.checks).await
    }
    .await;
    session.close().await;
    outcome
}

/// Finds the directory of the saved plan at `path`. A compatible command requires the working
/// directory to select the plan's stack, whereas `anneal apply FILE` may run anywhere.
fn find_origin(
    ctx: &Context<'_>,
    request: &ConfigurationRequest,
    precondition: &BackendPrecondition,
    path: &Path,
) -> Outcome<Option<Origin>> {
    let find = |directory: &str| {
        let invocation = configuration::invocation(ctx, Path::new(directory), &[]);
        let find = || origin_of_plan(&invocation, ctx.endpoints, &request.header, path);
        tokio::task::block_in_place(find).map_err(refused)
    };
    if ctx.compatible.is_some() {
        return find(".").map(Some);
    }
    match find(&precondition.directory).or_else(|_| find(".")) {
        Err(failure) if precondition.needs_directory => Err(failure),
        found => Ok(found.ok()),
    }
}

/// Fails if `TF_WORKSPACE` selects another workspace than that of the saved plan at `path`.
fn check_workspace(ctx: &Context<'_>, workspace: &str, path: &Path) -> Outcome {
    let selected = ctx.environment.variable("TF_WORKSPACE");
    let selected = selected.and_then(|name| name.to_str()).unwrap_or_default();
    if ["", workspace].contains(&selected.trim()) {
        return Ok(());
    }
    Err(Failure::with_hint(
        format!(
            "{} is a plan for the workspace {workspace}, not {selected}",
            path.display()
        ),
        "nothing was changed; check TF_WORKSPACE",
    ))
}
