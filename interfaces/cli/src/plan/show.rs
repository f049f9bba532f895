//! Prints a saved plan or the plan of a review. Both hold the forms that were rendered when the plan
//! was computed, so what is printed is exactly what an apply would do.

use std::path::Path;

use anneal_client::v1;

use super::directory::print::write_text;
use super::{file, readers};
use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, review};

const JSON_HINT: &str = "create a new plan; the members must run this release, and the plan must \
                         contain no infinite number";

/// Prints the saved plan at `path` as text, or else in Terraform's JSON format.
pub(crate) fn saved(ctx: &CliContext, path: &Path, is_json: bool, has_color: bool) -> Outcome {
    let (saved, name, mut out) = (file::read(path)?, path.display(), Out::new());
    if saved.header.configuration.is_none() {
        let message = format!("{name} is the plan of a template, not of a Terraform configuration");
        return Err(Failure::new(message));
    } else if !is_json {
        write_text(ctx, &mut out, &saved.text, has_color)?;
    } else if !saved.show_json.is_empty() {
        out.bytes(&saved.show_json)?;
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
    out.finish()
}

/// Prints the plan of the open review `id` as text, or else in Terraform's JSON format.
pub(crate) async fn review(
    ctx: &CliContext,
    session: &Session,
    id: &str,
    is_json: bool,
) -> Outcome {
    let request = v1::ShowReviewRequest {
        namespace: ctx.namespace().to_owned(),
        id: id.to_owned(),
        show_secrets: false,
        terraform_json: is_json,
    };
    let details = session.client.show_review(request).await.map_err(failure)?;
    let mut out = Out::new();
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
