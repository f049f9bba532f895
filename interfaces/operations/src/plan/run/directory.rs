//! Plans a directory of Terraform configuration files.

use std::path::Path;

use anneal_client::conflict::Conflict;
use anneal_client::v1::plan_document::Kind;
use anneal_client::{ConfigurationPlan, ConfigurationRequest};
use anneal_report::exit::{Failure, Outcome};

use super::{Plan, Planned};
use crate::conflicts;
use crate::context::Context;
use crate::diagnostics;
use crate::plan::directory::change::{Change, LoadOptions};
use crate::plan::directory::generated::GeneratedFile;
use crate::plan::directory::settings::has_setting;
use crate::plan::directory::{running, text_of};
use crate::plan::{cluster_id, file};
use crate::session::Purpose;
use crate::terminal::Report;

const NO_STATE_NOTE: &str = "note: this directory has no local state, so the plan starts from an \
    empty stack\n  to plan against a cluster, pass --endpoints HOST:PORT or set ANNEAL_ENDPOINTS";

/// Plans `directory`, and saves the plan if `options` asks for that.
pub(super) async fn plan(ctx: &Context<'_>, directory: &Path, options: &Plan) -> Outcome<Planned> {
    let destination = options.destination(ctx)?;
    let generated = options.generate_config_out.as_deref();
    let generated = generated.map(|path| GeneratedFile::new(ctx, path, directory));
    let generated = generated.transpose()?;
    let load = LoadOptions {
        workspace: None,
        is_saved: destination.is_some(),
    };
    let mut change = Change::load_with(ctx, directory, &options.change, &options.terraform, load)?;
    if let Some(setting) = change.encryption.filter(|_| destination.is_some()) {
        return Err(Failure::with_hint(
            format!("{setting} asks for encryption, but Anneal saves plans in plain text"),
            format!(
                "no plan was saved; to keep the plan in a cluster, pass --request-review \
                 instead of --out\n  to accept a file that contains secrets, remove `plan` from {setting}"
            ),
        ));
    }
    // Pipelines for OpenTofu run `show -json` without a cluster, also after `-refresh=false`.
    // Any other compatible plan reads every object, unless ANNEAL_REFRESH is `auto`.
    let needs_complete_json =
        ctx.compatible.is_some() && has_setting(&change.request, |settings| settings.skip_refresh);
    let allows_partial_json = ctx.has_endpoints() && change.is_repeatable() && !needs_complete_json;
    if let Some(settings) = &mut change.request.header.configuration {
        if destination.is_some() {
            let kinds = [Kind::ShowJson, Kind::Messages, Kind::SensitiveText];
            settings.extra_documents = kinds.map(i32::from).into();
            settings.allows_partial_json = allows_partial_json;
        } else {
            settings.is_discarded = true;
        }
    }
    change.files.request_with_plans(&mut change.request);
    change.request.header.downstream = options.downstream.clone();
    let plan = if ctx.has_state() || destination.is_some() {
        let shows_sensitive = options.terraform.show_sensitive;
        let files = (destination.as_deref(), generated.as_ref());
        plan_on_member(ctx, &mut change, files, shows_sensitive).await?
    } else {
        change.consult_backend(ctx, None).await?;
        let mut plan = plan_without_stack(ctx, &mut change.request, generated.as_ref()).await?;
        // Without any state, no stack can be a reader.
        plan.summary.is_downstream = options.downstream.is_some();
        if change.request.terraform_state.is_none() && ctx.compatible.is_none() {
            ctx.note(NO_STATE_NOTE);
        }
        plan
    };
    Ok(Planned::Configuration {
        note: change.duplicates_note(),
        request: Box::new(change.request),
        plan: Box::new(plan),
    })
}

async fn plan_without_stack(
    ctx: &Context<'_>,
    request: &mut ConfigurationRequest,
    generated: Option<&GeneratedFile>,
) -> Outcome<ConfigurationPlan> {
    if let Some(file) = generated {
        let generating = GeneratedFile::request(request);
        let result = ctx.local_state.plan_without_stack(&generating).await?;
        file.write(ctx, &result, request)?;
    }
    ctx.local_state.plan_without_stack(request).await
}

async fn plan_on_member(
    ctx: &Context<'_>,
    change: &mut Change,
    (destination, generated): (Option<&Path>, Option<&GeneratedFile>),
    shows_sensitive: bool,
) -> Outcome<ConfigurationPlan> {
    let session = ctx.connector.open_or_create(Purpose::ReadObjects).await?;
    let outcome = async {
        change
            .select_stack(ctx, &*session, destination.is_some())
            .await?;
        destination.map_or(Ok(()), |_| change.refuse_other_place())?;
        if let Some(file) = generated {
            let request = GeneratedFile::request(&change.request);
            let result = running::plan(ctx, &*session, &request).await?;
            file.write(ctx, &result, &mut change.request)?;
        }
        let mut plan = running::plan(ctx, &*session, &change.request).await?;
        change.add_conflicts(&mut plan);
        // A refused command must leave no saved plan behind.
        let text = text_of(&plan, shows_sensitive)?;
        change
            .files
            .write(ctx, &change.request, plan.files.clone())?;
        if let Some(path) = destination {
            // The apply of a saved plan asks no question, so it cannot accept a conflict.
            if let Some(refusal) = conflicts::failure(&Conflict::among(&plan.summary.warnings)) {
                ctx.report(Report::ConfigurationPlan {
                    stack: &change.request.stack(),
                    plan: &plan,
                    text,
                    has_color: has_setting(&change.request, |settings| settings.color),
                    is_approved: true,
                })?;
                return Err(refusal);
            }
            diagnostics::require_applicable(ctx, &plan)?;
            change
                .check_empty_import(ctx, session.cluster(), &plan)
                .await?;
            file::write(path, &change.saved(cluster_id(&*session).await?, &plan))?;
        }
        Ok(plan)
    }
    .await;
    session.close().await;
    outcome
}
