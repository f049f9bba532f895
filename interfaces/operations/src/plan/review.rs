//! Stores a plan in the cluster, so that someone else can approve it.

use std::time::Duration;

use anneal_client::{ConfigurationPlan, Error, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::run::{VariableOption, add_ephemeral_variables};
use prost::Message as _;

use super::directory::change::Change;
use super::directory::{note_creation, running};
use crate::client_error::failure;
use crate::conflicts;
use crate::context::{Context, Format};
use crate::diagnostics::rejection;
use crate::session::{Purpose, Session};
use crate::status;

/// The size of the largest review that a member accepts, in bytes. A larger request would fail with
/// a transport error.
const MAX_REVIEW_BYTES: usize = 320 << 20;

/// The conditions of a new review.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// `None` leaves the lifetime to the cluster.
    pub expires_in: Option<Duration>,
    /// The new review replaces the stack's open review that has this key.
    pub review_key: Option<String>,
}

/// Creates a review. `explain` words a rejection.
pub async fn request(
    ctx: &Context<'_>,
    session: &dyn Session,
    mut message: v1::CreateReviewRequest,
    terms: &Terms,
    explain: impl FnOnce(Error) -> Failure,
) -> Outcome<v1::ReviewDetails> {
    if session.is_embedded() {
        let problem = "a review needs a cluster: pass --endpoints or set ANNEAL_ENDPOINTS";
        return Err(Failure::Usage(problem.into()));
    }
    if message.encoded_len() > MAX_REVIEW_BYTES {
        let limit = MAX_REVIEW_BYTES >> 20;
        return Err(Failure::with_hint(
            format!("the plan's files and inputs exceed the limit of {limit} MiB for a review"),
            "keep large files, such as archives, in an object store, and refer to them by name",
        ));
    }
    message.key = terms.review_key.clone().unwrap_or_default();
    let lifetime_ms = terms.expires_in.map_or(0, |it| it.as_millis().max(1));
    message.lifetime_ms = lifetime_ms.try_into().unwrap_or(u64::MAX);
    let created = session.cluster().create_review(message);
    let created = status::during(ctx, "computing the plan", created);
    session.unless_interrupted(created).await?.map_err(explain)
}

/// Requests a review of the plan for a directory.
pub(crate) async fn request_change(
    ctx: &Context<'_>,
    mut change: Change,
    terms: &Terms,
) -> Outcome<v1::ReviewDetails> {
    if !ctx.has_endpoints() || ctx.format == Format::TerraformJson {
        let problem = "--request-review needs --endpoints, and cannot be combined with -o \
                       terraform-json";
        return Err(Failure::Usage(problem.into()));
    }
    let session = ctx.connector.open(Purpose::RequestOnly).await?;
    let outcome = async {
        let session = &*session;
        let message = change_request(ctx, session, &mut change).await?;
        note_creation(ctx, &change.request, change.stack_exists.into());
        request(ctx, session, message, terms, |error| rejection(ctx, error)).await
    }
    .await;
    session.close().await;
    outcome
}

/// Selects the stack of `change`, and returns the request for its review.
pub(crate) async fn change_request(
    ctx: &Context<'_>,
    session: &dyn Session,
    change: &mut Change,
) -> Outcome<v1::CreateReviewRequest> {
    change.select_stack(ctx, session, true).await?;
    change.refuse_duplicates()?;
    conflicts::refuse(&change.conflicts)?;
    if change.precondition.imports_nothing() {
        let plan = running::plan(ctx, session, &change.request).await?;
        change
            .check_empty_import(ctx, session.cluster(), &plan)
            .await?;
    }
    let saved = change.saved(String::new(), &ConfigurationPlan::default());
    let mut message = saved.review_request(change.request.credentials.clone());
    if !saved.ephemeral_variables.is_empty()
        && let Some(settings) = &change.request.header.configuration
    {
        message.unstored_variables.clone_from(&settings.variables);
    }
    Ok(message)
}

/// Returns the review `id` of the selected namespace.
pub async fn fetch(
    ctx: &Context<'_>,
    session: &dyn Session,
    id: &str,
    show_secrets: bool,
) -> Outcome<v1::ReviewDetails> {
    let message = v1::ShowReviewRequest {
        namespace: ctx.namespace.to_owned(),
        id: id.to_owned(),
        show_secrets,
        terraform_json: false,
    };
    session
        .cluster()
        .show_review(message)
        .await
        .map_err(failure)
}

/// Adds the values of the `ephemeral` variables, which no plan stores, to those of a `saved` plan.
pub(crate) fn add_ephemeral(
    ctx: &Context<'_>,
    given: &[VariableOption],
    saved: &mut Vec<v1::VariableSource>,
    ephemeral: &[String],
) -> Outcome {
    match (ephemeral.is_empty(), given.is_empty()) {
        (true, true) => Ok(()),
        (true, false) => Err(Failure::Usage(
            "a saved plan contains its variables; pass these flags to `anneal plan` instead".into(),
        )),
        (false, _) => {
            add_ephemeral_variables(ctx.environment, saved, ephemeral, given).map_err(Failure::new)
        }
    }
}
