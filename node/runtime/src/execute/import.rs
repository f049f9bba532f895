//! Imports an existing object. A failed import leaves the object unchanged.

use anneal_provider::{
    Applied, ApplyRequest, CallContext, Failure, FailureClass, ImportRequest, LookUpRequest,
    PlanRequest, PlannedAction, Prior, PropertyPath, Provider, TypeSchema, Values, Verdict,
    shown_id,
};
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::row::Action;
use bytes::Bytes;

use super::call::Said;
use super::facts::Facts;
use super::verdict::{self, Used};

/// The stored properties of an object between its import and its first successful update. Every
/// release reads this JSON value as "properties unknown".
pub(super) const NO_PROPERTIES: &[u8] = b"null";

/// The result of a successful import. A type without an external object has nothing to protect, so
/// it is stored without [`NO_PROPERTIES`].
pub(super) fn result(
    schema: &TypeSchema,
    facts: &Facts,
    used: Option<Used>,
    applied: Applied,
) -> ActionResult {
    let used = Used {
        properties: (!facts.traits.derived_id).then_some(Bytes::from_static(NO_PROPERTIES)),
        ..used.unwrap_or_default()
    };
    let result = verdict::of_apply(schema, used, Ok(applied));
    match facts.assignment.action {
        Action::Look => verdict::looked_by_import(result),
        _ => result,
    }
}

/// The error for a provider that demands the replacement of an object that was just imported.
pub(super) fn not_replaced(because: &[PropertyPath]) -> String {
    format!(
        "the imported object was left untouched: a change of {} would replace it. Declare the object \
         as it is, or replace it with `anneal resource mark`",
        joined(because)
    )
}

fn joined(paths: &[PropertyPath]) -> String {
    let paths: Vec<String> = paths.iter().map(PropertyPath::to_string).collect();
    paths.join(", ")
}

/// Has the provider take over what another cluster has left of the resource. If there is nothing, it is made.
pub(super) async fn adopt(
    provider: &dyn Provider,
    ctx: &CallContext,
    sought: LookUpRequest<'_>,
) -> Said {
    let type_name = sought.type_name;
    let nothing = Values::new();
    let properties = sought.properties.unwrap_or(&nothing);
    match provider.left_by_another_cluster(ctx, sought).await {
        Err(failure) => Said::Applied(Err(Failure {
            verdict: Verdict::NothingDone,
            ..failure
        })),
        Ok(Some(physical_id)) => {
            let request = ImportRequest {
                type_name,
                physical_id: &physical_id,
                properties,
                private: &[],
            };
            take_over(provider, ctx, request).await
        }
        Ok(None) => {
            let request = ApplyRequest::Create {
                type_name,
                properties,
            };
            Said::Applied(provider.apply(ctx, request).await)
        }
    }
}

/// Has the provider take the object over, unless it would have to be replaced at once: that would delete what was to be kept.
pub(super) async fn take_over(
    provider: &dyn Provider,
    ctx: &CallContext,
    request: ImportRequest<'_>,
) -> Said {
    match checked_import(provider, ctx, request).await {
        Ok(applied) => Said::Imported(applied),
        Err(failure) => Said::Applied(Err(failure)),
    }
}

async fn checked_import(
    provider: &dyn Provider,
    ctx: &CallContext,
    request: ImportRequest<'_>,
) -> Result<Applied, Failure> {
    let id = shown_id(request.physical_id);
    let made = provider
        .import(ctx, request)
        .await
        .map_err(|failure| Failure {
            message: format!("{id} can't be imported: {}", failure.message),
            verdict: Verdict::NothingDone,
            ..failure
        })?;
    let planned = provider.plan(PlanRequest {
        type_name: request.type_name,
        prior: Some(Prior {
            properties: None,
            attributes: Some(&made.attributes),
            physical_id: Some(&made.physical_id),
            private: &made.private,
        }),
        properties: request.properties,
        unknown: &[],
        config: &ctx.config,
    });
    // Without a plan nobody knows what would become of it.
    let planned = planned.await.map_err(|failure| Failure {
        message: format!("{id} is not taken over yet: {}", failure.message),
        verdict: Verdict::NothingDone,
        ..failure
    })?;
    match planned.action {
        PlannedAction::Replace { because } => Err(Failure::nothing_done(
            FailureClass::Permanent,
            format!(
                "{id} is not taken over: it would have to be replaced, since {} can't be changed in place. Declare it \
                     as it is",
                joined(&because)
            ),
        )),
        _ => Ok(Applied::Done(made)),
    }
}
