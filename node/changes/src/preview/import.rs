//! Serves `PreviewImport`: reads the object by id from this member and compares it with the
//! resource's definition. Has no side effects.

use std::time::Duration;

use crate::submission::{
    StackReader as _, SubmitError,
    values::{SecretScope, StackValues},
};
use anneal_definition::Evaluator;
use anneal_proto::v1;
use anneal_provider_core::{
    BootTime, CallContext, Observed, PlanRequest, PlannedAction, Prior, PropertyPath, Registry,
};
use anneal_resource::{
    computed::ConfigSources,
    config::{ResolvedConfig, declared_config},
    external_read,
    mask::masked,
    parameters::stored_parameters,
    secrets,
    tokens::TokenCache,
};
use anneal_statemachine::{id::StackId, outcome::Rejection};
use anneal_store::replica::Replica;
use tokio::sync::watch;

use super::read_call::{read_only_context, resolve_prepared};

/// Timeout for reading the object.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the object `id` and reports how it differs from the definition of `resource`.
///
/// # Errors
/// Returns an error if the resource is not declared, or this member has no provider for its type.
pub async fn preview_import(
    evaluator: &dyn Evaluator,
    replica: &Replica,
    registry: &Registry,
    (stack, stack_name): (StackId, &str),
    resource: &str,
    id: &str,
) -> Result<v1::CheckReply, SubmitError> {
    let definition = replica
        .desired(stack, resource)
        .and_then(|it| it.definition);
    let sandbox = replica.read(|state| anneal_resource::sandbox::of_stack(state, stack));
    let found = definition.zip(sandbox);
    let (definition, sandbox) = found.ok_or_else(|| Rejection::ResourceNotFound {
        name: resource.into(),
    })?;
    let definition = replica.definition(definition)?;
    let type_name = &*definition.type_name;
    let (Some(schema), Some(provider)) = (registry.schema(type_name), registry.provider(type_name))
    else {
        let message = format!("this member has no provider for type {type_name}");
        return Err(SubmitError::Argument(message));
    };
    let provider = sandbox.wrap(provider);
    let values = StackValues {
        replica,
        registry,
        stack,
        secret: SecretScope::Any,
    };
    let desired = evaluator
        .evaluate_partial(&definition.body, &values)
        .map_err(SubmitError::storage)?;
    let parameters = replica.read(|state| state.stack(stack)?.row.parameters);
    let parameters = stored_parameters(&replica.rows().newest(), parameters);
    let parameters = parameters.map_err(SubmitError::storage)?;
    let prepared = declared_config(Some(schema), &definition.body).map(|declared| {
        let sources = ConfigSources {
            replica,
            evaluator,
            stack,
            parameters: &parameters,
            applied_to: None,
            new_values: None,
        };
        sources.prepare(&declared)
    });
    let configured = match prepared.transpose() {
        Ok(None) => Ok(ResolvedConfig::default()),
        Ok(Some(prepared)) => {
            let tokens = TokenCache::default();
            let resolving = resolve_prepared(prepared, (evaluator, registry), replica, &tokens);
            sandbox.scope(resolving).await
        }
        Err(error) => Err(error.into()),
    };
    let configured = configured.map_err(|failure| SubmitError::Argument(failure.message))?;
    let (_lease, lease) = watch::channel(BootTime::NEVER);
    let ctx = CallContext {
        host_bound: schema.is_host_bound(&desired.properties),
        stack: stack_name.into(),
        ..read_only_context(replica, resource, &configured, READ_TIMEOUT, lease)
    };
    let request = external_read::read_request(type_name, id, &desired.properties, Prior::default());
    let read = tokio::time::timeout(READ_TIMEOUT, provider.read(&ctx, request)).await;
    let mut hidden = secrets::Secrets::at(&desired.properties, &desired.sensitive);
    hidden.texts.extend(configured.secrets.iter().cloned());
    let failed = |message: String| v1::CheckReply {
        failures: vec![v1::CheckFailure {
            resource: resource.to_owned(),
            message: secrets::masked(message, &hidden.texts),
            code: anneal_statemachine::message::Message::ReadFailed
                .code()
                .to_owned(),
        }],
        ..Default::default()
    };
    let found = match read {
        Err(_) => {
            return Ok(failed(format!(
                "the provider did not respond within {} s",
                READ_TIMEOUT.as_secs()
            )));
        }
        Ok(Err(failure)) => return Ok(failed(failure.message)),
        Ok(Ok(Observed::Absent { because })) => {
            let because = because.map(|because| format!(": {because}"));
            let because = because.unwrap_or_default();
            return Ok(failed(format!("no object with id {id} was found{because}")));
        }
        Ok(Ok(Observed::Present(found))) => found,
    };
    let planned = provider.plan(PlanRequest {
        type_name,
        prior: Some(Prior {
            attributes: Some(&found.made.attributes),
            physical_id: Some(id),
            private: &found.made.private,
            ..Prior::default()
        }),
        properties: &desired.properties,
        unknown: &[],
        config: &configured.config,
    });
    if let Ok(PlannedAction::Replace { because }) = planned.await.map(|plan| plan.action) {
        let paths: Vec<String> = because.iter().map(PropertyPath::to_string).collect();
        let message = format!(
            "the import would be rejected: {} cannot be changed in place",
            paths.join(", ")
        );
        return Ok(v1::CheckReply {
            read: 1,
            ..failed(message)
        });
    }
    // Report only declared properties: undeclared ones are left unchanged, and ownership tags are
    // not properties.
    let mut differences = found.differences;
    differences.retain(|it| {
        let name = it.path.top();
        name.is_some_and(|name| desired.properties.contains_key(name))
    });
    let shown = masked(&differences, Some(&hidden), Some(schema));
    let differences = shown.into_iter().map(|it| v1::PropertyDifference {
        path: it.path,
        desired: it.desired,
        found: it.found,
    });
    let drift = v1::Drift {
        resource: resource.to_owned(),
        vanished: false,
        differences: differences.collect(),
    };
    Ok(v1::CheckReply {
        read: 1,
        drifts: Some(drift)
            .filter(|drift| !drift.differences.is_empty())
            .into_iter()
            .collect(),
        ..Default::default()
    })
}
