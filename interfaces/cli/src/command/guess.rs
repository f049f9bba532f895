//! Safety checks for commands that may have selected the wrong stack or template, for example
//! because the stack name was derived from a file name.
//!
//! `plan` and `apply` add a warning to the plan. `up` and `down` ask for confirmation on a
//! terminal. Without a terminal they only warn, because scripts written for earlier releases must
//! keep working.

use std::collections::BTreeSet;

use anneal_client::{Client, Read, StackName, v1};
use anneal_template::Limits;

use super::plan::request::PlanRequest;
use crate::client_error::with_sources;
use crate::confirm::{self, Confirmation};
use crate::context::{CliContext, Session};
use crate::exit::Outcome;
use crate::output::{self, text};

/// Size, in bytes, above which the CLI does not check whether a template belongs to a different
/// stack. The check parses the template an extra time, which would slow down every `anneal up` of a
/// large template.
const MAX_COMPARED_TEMPLATE_BYTES: usize = 8 << 20;

/// The reason to suspect that a template was submitted to the wrong stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mismatch {
    /// The template declares no resources, but the stack has some.
    Empty,
    /// The template replaces most of the stack's resources with resources of other names.
    Unrelated,
}

/// Asks for confirmation before deleting a stack that the operator did not name. The stack was
/// selected because the cluster has no other stack.
pub(super) async fn confirm_only_stack(
    session: &Session,
    confirmation: Confirmation,
    stack: &StackName,
) -> Outcome {
    if confirmation.yes {
        return Ok(());
    }
    output::note(&format!(
        "warning: no stack was specified, and {stack} is the only stack in the cluster\n  \
         to delete it explicitly, run `anneal destroy {}`",
        stack.name
    ));
    if confirm::is_attended() {
        let question = format!("Delete stack {stack} and all its resources?");
        confirmation.require(session, &question).await
    } else {
        Ok(())
    }
}

/// Asks for confirmation if the template may have been submitted by mistake. This is the case if
/// the template would remove every resource, or if the stack name was derived from the file name
/// and most resource names differ.
///
/// After confirmation, stores the plan's id in `request`, so that exactly that plan is applied.
pub(super) async fn confirm_template(
    ctx: &CliContext,
    session: &Session,
    confirmation: Confirmation,
    request: &mut PlanRequest,
) -> Outcome {
    let submission = &request.submission;
    if confirmation.yes || submission.plan_id.is_some() || submission.verb != v1::Verb::Up {
        return Ok(());
    }
    let Some(mismatch) = find_mismatch(&session.client, request, &ctx.template_limits()).await
    else {
        return Ok(());
    };
    // The template's resource names do not match the stack's. This is harmless if the resources
    // were only renamed. Compute a plan, and warn only if the plan deletes a resource.
    let fetched = session.unless_interrupted(request.fetch(&session.client));
    let plan = match fetched.await? {
        Ok(plan) if plan.summary.delete > 0 => plan,
        Err(error) if confirm::is_attended() => {
            return Err(with_sources(error, &request.sources()));
        }
        _ => return Ok(()),
    };
    let warning = warning(mismatch, request, plan.summary.delete);
    if !confirm::is_attended() {
        output::note(&format!(
            "{warning}\n  continuing, because there is no terminal to ask on; to review a change \
             first, use `anneal apply`"
        ));
        return Ok(());
    }
    confirmation.show(ctx, &plan.render())?;
    output::note(&format!("\n{warning}"));
    let question = format!("Apply this plan to stack {}?", request.stack());
    confirmation.require(session, &question).await?;
    request.submission.plan_id = Some(plan.summary.plan_id);
    Ok(())
}

/// Warns if the user may have picked the wrong template for the stack: the template would remove
/// every resource, or seems to belong to another project.
///
/// `deleted` is the number of resources that the plan deletes. A plan without deletions never
/// causes a warning.
pub(super) async fn warn_about_template(
    ctx: &CliContext,
    session: &Session,
    request: &PlanRequest,
    deleted: u64,
) {
    if deleted > 0
        && request.submission.verb == v1::Verb::Up
        && let Some(mismatch) =
            find_mismatch(&session.client, request, &ctx.template_limits()).await
    {
        output::note(&warning(mismatch, request, deleted));
    }
}

/// Formats the warning that a template may be meant for another stack.
fn warning(mismatch: Mismatch, request: &PlanRequest, deleted: u64) -> String {
    let (file, stack) = (&request.submission.document.name, request.stack());
    let deleted = text::pluralize(deleted, "resource");
    match mismatch {
        Mismatch::Empty => format!(
            "warning: {file} declares no resources\n  \
             this empties stack {stack} by deleting {deleted}"
        ),
        Mismatch::Unrelated => format!(
            "warning: stack {stack} already exists, and may belong to another project\n  \
             applying {file} deletes {deleted} from the existing stack\n  \
             to create a separate stack, run `anneal apply {file} --stack NAME`"
        ),
    }
}

/// Checks whether the template seems to belong to a different stack, by comparing the top-level
/// resource names of the template and the stack.
///
/// Returns `None` if the check itself fails. Submitting the template then reports the error.
async fn find_mismatch(
    client: &Client,
    request: &PlanRequest,
    limits: &Limits,
) -> Option<Mismatch> {
    let template = &request.submission.document.data;
    if template.len() > MAX_COMPARED_TEMPLATE_BYTES {
        return None;
    }
    // Compare the template with only the first page of the stack's resources. A sample is enough to
    // tell whether the names mostly match.
    let mut pages = client.list_resources(request.stack(), Read::default(), true);
    let page = pages.next().await.ok()??;
    let names = page.iter().filter(|resource| resource.phase != "unwanted");
    let existing: BTreeSet<&str> = names.filter_map(|it| it.name.split('/').next()).collect();
    if existing.is_empty() {
        return None;
    }
    let template = anneal_template::to_hot_json(str::from_utf8(template).ok()?, limits).ok()?;
    let resources = template.get("resources").and_then(|it| it.as_object());
    let Some(declared) = resources.filter(|declared| !declared.is_empty()) else {
        return Some(Mismatch::Empty);
    };
    let kept = existing.iter().filter(|name| declared.contains_key(**name));
    let kept = kept.count();
    let is_unrelated = kept * 2 < existing.len() && kept * 2 < declared.len();
    // If the template and the stack share few resource names, the template may be meant for another
    // stack. Warn only if the stack name was derived from the template's path. An explicit stack
    // name is trusted.
    (is_unrelated && request.named_after.is_some()).then_some(Mismatch::Unrelated)
}
