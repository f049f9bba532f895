//! Applies the plan of an approved review.

mod checks;

use anneal_client::{Goal, StackName, v1};
use anneal_report::exit::Outcome;
use anneal_report::own_changes::OwnChanges;
use anneal_tf_workdir::caller_inputs;
use anneal_tf_workdir::run::VariableOption;

use crate::context::Context;
use crate::diagnostics::rejection;
use crate::follow::{CommittedChange, finish_with_goal, watch_before_delete};
use crate::options::{CredentialOptions, WaitMode};
use crate::plan::directory::reviewed::check_review;
use crate::plan::review::{add_ephemeral, fetch};
use crate::session::Session;
use crate::status::{self, VERIFYING};

/// Applies the review `id`, and follows the change. `variables` has its ephemeral variables.
pub async fn apply(
    ctx: &Context<'_>,
    session: &dyn Session,
    id: &str,
    (variables, credentials): (&[VariableOption], &CredentialOptions),
    wait_mode: WaitMode,
) -> Outcome {
    let details = fetch(ctx, session, id, false).await?;
    let inputs = Inputs {
        variables,
        credentials: credentials.complete(ctx, None)?,
        choice: credentials.choice,
    };
    let summary = details.plan.as_ref().and_then(|it| it.summary.as_ref());
    let has_deferred = summary.is_some_and(|it| !it.deferred.is_empty());
    apply_details(ctx, session, details, inputs, wait_mode).await?;
    if has_deferred {
        ctx.note(
            "note: the applied plan did not include the deferred blocks; to request a \
            review of their changes, run `anneal plan --request-review` again",
        );
    }
    Ok(())
}

/// The values that the apply of a review needs from its caller, because no review stores them.
pub(crate) struct Inputs<'a> {
    pub(crate) variables: &'a [VariableOption],
    pub(crate) credentials: Option<v1::PassedCredentials>,
    pub(crate) choice: v1::ClusterCredentials,
}

/// Applies the review in `details`, and follows the change.
pub(crate) async fn apply_details(
    ctx: &Context<'_>,
    session: &dyn Session,
    details: v1::ReviewDetails,
    inputs: Inputs<'_>,
    wait_mode: WaitMode,
) -> Outcome {
    let reviewed = details.review.unwrap_or_default();
    let id = &reviewed.id;
    let client = session.cluster();
    let stack = &StackName::within(&reviewed.namespace, &reviewed.stack);
    session.follow_provider_log(stack).await;
    let mut message = v1::ApplyReviewRequest {
        namespace: reviewed.namespace,
        id: id.clone(),
        credentials: inputs.credentials,
        cluster_credentials: inputs.choice.into(),
        ..Default::default()
    };
    let mut watch = None;
    if let Some(plan) = &details.plan {
        add_ephemeral(
            ctx,
            inputs.variables,
            &mut message.variables,
            &plan.ephemeral_variables,
        )?;
        message.caller_inputs.clone_from(&plan.caller_inputs);
        caller_inputs::describe(ctx.environment, &mut message.caller_inputs);
        if plan.has_backend_precondition {
            let details = fetch(ctx, session, id, true).await?;
            let check = check_review(ctx, client, details, &message.variables);
            session.unless_interrupted(check).await??;
            message.is_backend_precondition_checked = true;
        }
        if reviewed.deletes_stack {
            watch = watch_before_delete(client, stack, wait_mode).await?;
        }
    }
    let reply = status::during(ctx, VERIFYING, client.apply_review(message));
    let reply = session.unless_interrupted(reply);
    let reply = reply.await?.map_err(|error| rejection(ctx, error))?;
    let goal = match (reviewed.deletes_stack, reply.revision) {
        (true, _) => Goal::Deleted,
        (false, revision) => Goal::Converged { revision },
    };
    let mut change = CommittedChange::submitted(stack, &reply).with_watch(watch);
    // After waiting for a change, the CLI normally re-reads the stack's external objects, which the
    // stack uses but does not manage. Skip that step here, because finding drift could start
    // repairs that were not in the plan.
    change.refresh_external = false;
    // Only the plan of a Terraform configuration has a text.
    let configuration = (details.plan.as_ref()).filter(|plan| !plan.text.is_empty());
    change.own_changes = configuration.map(|plan| OwnChanges::of(&plan.resources));
    finish_with_goal(ctx, session, change, goal, wait_mode).await?;
    let summary = details.plan.and_then(|it| it.summary);
    if (summary.as_ref()).is_some_and(|it| it.checks() == v1::CheckOutcome::Pending) {
        Box::pin(checks::report(ctx, session, id, wait_mode)).await?;
    }
    Ok(())
}
