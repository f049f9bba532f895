//! Runs previews. A preview uses the same job queues, evaluation limits and memory pool as a
//! submission.

use std::sync::Arc;

use crate::submission::{ReceivedSubmission, SubmitError};
use anneal_plan_summary::PlanReport;
use anneal_policy::PolicyScope;
use anneal_proto::v1;
use anneal_provider_core::Sandbox;
use anneal_statemachine::id::StackId;

use super::Submitter;
use crate::preview::{Draft, LeftoverResults, LeftoverSearch, PlanSources};

/// Previews a submission. Returns a summary followed by every resource, sorted by name.
///
/// # Errors
/// Returns the same errors as submitting the change.
pub async fn preview(
    submitter: &Submitter,
    received: Arc<ReceivedSubmission>,
) -> Result<Vec<v1::PreviewItem>, SubmitError> {
    let header = &received.header;
    if header.configuration.is_some() {
        return submitter.preview_configuration(&received).await;
    }
    submitter
        .wait_for_pending_change(&header.namespace, &header.name)
        .await?;
    let (owned, monitor) = (Arc::clone(&received), submitter.monitor.clone());
    let kept = Arc::clone(&submitter.previews);
    let Draft {
        mut summary,
        mut resources,
        questions: checks,
        leftovers,
        documents,
    } = submitter
        .run_submission_job(&received, move |compiler, replica| {
            let sources = PlanSources {
                compiler,
                replica,
                monitor: monitor.as_deref(),
                kept: &kept,
            };
            (Sandbox::current().for_plans()).sync_scope(|| sources.draft(&owned))
        })
        .await?;
    let duplicates = leftovers.annotate(&submitter.replica, &header.name, &mut resources);
    summary.warnings.extend(duplicates.await);
    let count = |action: &str| resources.iter().filter(|it| it.action == action).count() as u64;
    summary.create = count("create");
    summary.update = count("update");
    summary.replace = count("replace");
    summary.delete = count("delete");
    summary.take_back = count("take_back");
    summary.unchanged = count("unchanged");
    summary.import = count("import");
    summary.refuse = count("refuse");
    let count = |flag: fn(&v1::PreviewResource) -> bool| {
        resources.iter().filter(|it| flag(it)).count() as u64
    };
    summary.may_replace = count(|it| it.may_be_replaced);
    summary.may_delete = count(|it| it.may_be_deleted);
    summary.drifted = count(|it| it.drifted);
    // Count the changed resources. Do not count a nested stack's own `action`, which reads as an
    // update even if nothing inside changes.
    let acts = count(|it| (it.action != "unchanged" && !it.nests) || it.delete_replaced > 0);
    summary.has_changes |= acts > 0 || !summary.unknown_groups.is_empty();
    let warnings = submitter.check_constraints(checks, &received).await?;
    summary.warnings.extend(warnings);
    if crate::conflicts::forbids_apply(&summary) {
        summary.plan_id.clear();
    }
    let plan = PlanReport {
        summary,
        resources,
        documents,
    };
    Ok(plan.into_items())
}

/// After a cluster recovery, searches for objects that the old cluster created for the resources of
/// `stack` but that the recovered state does not record. These objects are adopted when the cluster
/// resumes.
pub async fn find_leftovers(
    submitter: &Submitter,
    stack: StackId,
    name: &str,
) -> Result<LeftoverResults, SubmitError> {
    submitter.check_not_frozen(stack).await?;
    let namespace =
        (submitter.replica).read(|state| Some(state.stack(stack)?.row.namespace.clone()));
    let Some(namespace) = namespace else {
        return Ok(LeftoverResults::default());
    };
    let search = submitter
        .run_job(
            PolicyScope::stored(&namespace, name),
            move |compiler, replica| {
                let (frontend, registry) = (&*compiler.frontend, &compiler.registry);
                LeftoverSearch::for_stack(frontend, registry, replica, stack, &|_, is_pending| {
                    is_pending
                })
            },
        )
        .await?;
    Ok(search.run(&submitter.replica, name).await)
}
