//! Reads Terraform's state again for a review, as the apply of a saved plan does.

use std::path::Path;

use anneal_client::v1;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::origin::{BackendPrecondition, Origin, REVIEW_HINT, Stage};
use anneal_tf_workdir::run::origin_of_plan;

use super::guard;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::select::configuration;

/// Fails unless the working directory's backend still matches the plan of `details`, which must
/// include its secrets. `variables` are the ephemeral variables.
pub(crate) async fn check_review(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    details: v1::ReviewDetails,
    variables: &[v1::VariableSource],
) -> Outcome {
    let (review, settings) = (details.review.unwrap_or_default(), details.configuration);
    let plan_label = format!("review {}", review.id);
    let closed = || {
        Failure::new(format!(
            "{plan_label} is no longer open; nothing was changed"
        ))
    };
    let mut settings = settings.ok_or_else(closed)?;
    settings.variables.splice(..0, variables.iter().cloned());
    let header = v1::SubmitHeader {
        namespace: review.namespace,
        name: review.stack,
        configuration: Some(settings),
        ..Default::default()
    };
    let origin = origin_in_working_directory(ctx, &header, &plan_label)?;
    check_backend_unchanged(ctx, client, &origin, &header).await
}

/// Uses only the working directory, because the plan's author must not choose which files another
/// user's credentials are used with.
fn origin_in_working_directory(
    ctx: &Context<'_>,
    header: &v1::SubmitHeader,
    plan_label: &str,
) -> Outcome<Origin> {
    let invocation = configuration::invocation(ctx, Path::new("."), &[]);
    let find = || origin_of_plan(&invocation, ctx.endpoints, header, Path::new(plan_label));
    tokio::task::block_in_place(find)
        .map_err(|refusal| Failure::with_hint(refusal.message, REVIEW_HINT))
}

async fn check_backend_unchanged(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    origin: &Origin,
    header: &v1::SubmitHeader,
) -> Outcome {
    let precondition =
        BackendPrecondition::from_json(precondition(header)).map_err(Failure::new)?;
    // A plan that must not create objects, but does, is neither saved nor sent to a review.
    let check = guard::check(
        ctx,
        Some(client),
        (origin, &precondition),
        header,
        Stage::Apply,
    );
    Box::pin(check).await.map(drop)
}

fn precondition(header: &v1::SubmitHeader) -> &str {
    (header.configuration.as_ref()).map_or("", |settings| &settings.backend_precondition)
}
