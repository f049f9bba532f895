//! Prints a saved plan or the plan of a review. What is printed is exactly what an apply would do:
//! it was rendered when the plan was computed, or comes from a repetition that matched the plan.

use std::path::Path;

use anneal_client::{Error, v1};
use anneal_operations::plan::cluster_id;
use anneal_operations::plan::directory::text_of;
use anneal_operations::plan::file::{self, SavedPlan};
use anneal_tf_workdir::run::state::Format;
use bytes::Bytes;

use super::plan::write_text;
use super::problems::permission_warnings;
use super::readers;
use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, review};

const JSON_HINT: &str = "create a new plan, which must contain no infinite number";

const STALE_WARNING: &str = "warning: this plan is stale or was applied, so its JSON has every \
                             change, but not the unchanged objects that the plan skipped";

/// Prints the saved plan at `path` as text, or else in Terraform's JSON format.
pub(crate) async fn plan(
    ctx: &CliContext,
    path: &Path,
    format: Format,
    has_color: bool,
    mut out: Out,
) -> Outcome {
    let saved = file::read(crate::process::environment(), path)?;
    let name = path.display();
    if saved.header.configuration.is_none() {
        let message = format!("{name} is the plan of a template, not of a Terraform configuration");
        return Err(Failure::new(message));
    } else if let Format::Text { shows_sensitive } = format {
        let plan = saved.configuration().1;
        write_text(ctx, &mut out, text_of(&plan, shows_sensitive)?, has_color)?;
    } else if !saved.show_json.is_empty() {
        out.bytes(&Box::pin(json(ctx, &saved, path)).await?)?;
    } else if saved.configuration().1.record.is_empty() {
        return Err(Failure::with_hint(
            format!(
                "{name} was saved with the planner role, which may not read the JSON plan's secrets"
            ),
            "request a review, whose JSON plan an operator can print with `show -json -review=ID`",
        ));
    } else {
        let message = format!("{name} does not contain the plan in JSON format");
        return Err(Failure::with_hint(message, JSON_HINT));
    }
    // Only the compatible command line shows a saved plan.
    let (request, plan) = saved.configuration();
    readers::note(
        &mut out,
        &output::readers::render(&request.stack(), &plan.summary),
    )?;
    out.finish()?;
    if matches!(format, Format::Text { .. }) {
        permission_warnings(&plan);
    }
    Ok(())
}

/// Returns the JSON form of `saved`. If the plan has skipped unchanged blocks, only the cluster can
/// add their objects. A policy check must see them as long as the plan can be applied.
async fn json(ctx: &CliContext, saved: &SavedPlan, path: &Path) -> Outcome<Bytes> {
    let (request, plan) = saved.configuration();
    if !plan.summary.is_json_partial {
        return Ok(saved.show_json.clone());
    }
    let incomplete = |advice: &str| {
        let name = path.display();
        Failure::with_hint(
            format!("the JSON form of {name} needs the unchanged objects, which its cluster has"),
            format!("{advice}, or pass -refresh=true to `plan` to save the complete JSON"),
        )
    };
    if !ctx.has_endpoints() {
        return Err(incomplete("set ANNEAL_ENDPOINTS"));
    }
    let session = ctx.open(Purpose::RequestOnly).await?;
    let complete = async {
        // The request has the plan's files and variables.
        if cluster_id(&session).await? != saved.cluster_id {
            return Err(incomplete("select the cluster that made the plan"));
        }
        match session.client.complete_plan_json(&request, &plan).await {
            Ok(json) => Ok(json),
            Err(error) if is_stale(&error) => {
                output::note(STALE_WARNING);
                Ok(saved.show_json.clone())
            }
            Err(error) => Err(failure(error)),
        }
    };
    let json = complete.await;
    session.close().await;
    json
}

fn is_stale(error: &Error) -> bool {
    matches!(error, Error::NotFound(_) | Error::BaseMoved(_))
        || (error.refusal()).is_some_and(|refusal| refusal.reason == "plan_stale")
}

/// Prints the plan of the open review `id` as text, or else in Terraform's JSON format.
pub(crate) async fn review(
    ctx: &CliContext,
    session: &Session,
    id: &str,
    is_json: bool,
    mut out: Out,
) -> Outcome {
    let request = v1::ShowReviewRequest {
        namespace: ctx.namespace().to_owned(),
        id: id.to_owned(),
        show_secrets: false,
        terraform_json: is_json,
    };
    let details = session.client.show_review(request).await.map_err(failure)?;
    if details.plan.is_none() {
        return Err(Failure::new(format!(
            "review {id} is closed, so its plan is no longer stored"
        )));
    } else if !is_json {
        readers::print_review(ctx, &mut out, &details)?;
    } else if details.terraform_json.is_empty() {
        let message = format!(
            "review {id} has no plan in Terraform's JSON format, which is stored only for a \
             Terraform configuration, and only within the review's size limit"
        );
        return Err(Failure::with_hint(message, JSON_HINT));
    } else {
        out.bytes(&details.terraform_json)?;
        readers::note(&mut out, &review::readers(&details))?;
    }
    out.finish()
}
