//! Plans a directory that has no local state yet.

use anneal_client::v1::{PlanProgress, plan_document::Kind};
use anneal_client::{ConfigurationPlan, ConfigurationRequest};
use anneal_node::submit::SubmitError;
use anneal_provider_core::activity::Activity;

use super::diagnostics;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::plan_status;

/// Computes the plan for a stack that does not exist yet. Planning runs in this process, so no
/// member is needed and no local state is written.
pub(crate) fn plan(ctx: &CliContext, request: &ConfigurationRequest) -> Outcome<ConfigurationPlan> {
    let limits = ctx.template_limits();
    let state = request.terraform_state.as_ref().map(|it| &it.data[..]);
    let planned = tokio::task::block_in_place(|| {
        let activity = Activity::recording();
        let shown = activity.clone();
        let _line = plan_status::show(move || progress(&shown));
        activity.sync_scope(|| {
            anneal_node::configuration::preview_without_stack(&request.header, state, &limits)
        })
    });
    let planned = planned.map_err(|error| match error {
        SubmitError::Invalid(it) => diagnostics::errors(&it.problems, it.total - it.problems.len()),
        other => Failure::new(other.to_string()),
    })?;
    let mut plan = ConfigurationPlan::default();
    plan.summary = planned.summary;
    plan.resources = planned.resources;
    plan.document = planned.document.into();
    let mut documents = planned.extra_documents.into_iter();
    let messages = documents.find(|(kind, _)| *kind == Kind::Messages);
    crate::output::stream::plan(&messages.unwrap_or_default().1)?;
    Ok(plan)
}

fn progress(activity: &Activity) -> PlanProgress {
    let snapshot = activity.snapshot();
    PlanProgress {
        running: snapshot.running,
        running_count: snapshot.running_count,
        finished: snapshot.finished_reads,
    }
}
