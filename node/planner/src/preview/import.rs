//! What a resource would change of an object that it took over: read now, by its id, from this member. Changes nothing.

use std::{collections::HashMap, time::Duration};

use anneal_definition::Evaluator;
use anneal_proto::v1;
use anneal_provider::{
    BootTime, CallContext, Observed, PlanRequest, PlannedAction, Prior, PropertyPath, Registry,
    shown_id,
};
use anneal_resource::{config::Configured, mask::masked, refer, secrets};
use anneal_statemachine::{command::Difference, id::StackId, outcome::Rejection};
use anneal_store::replica::Replica;
use tokio::sync::watch;

use super::looking::looking;
use crate::submit::{
    Refused, Stored as _,
    values::{Secret, StackValues},
};

/// How long the object may take to answer.
const READ_TIME: Duration = Duration::from_secs(30);

/// The ids that a change imports, by resource name.
pub(super) fn named(difference: &Difference) -> HashMap<String, String> {
    let imports = difference.imports.iter();
    imports
        .filter(|import| !import.object.is_whatever_is_left() && import.object.private.is_empty())
        .map(|it| {
            (
                it.resource.to_string(),
                shown_id(&it.object.physical_id).into(),
            )
        })
        .collect()
}

/// Shows the resources that import an object by id as imports instead of creates.
pub(super) fn label(imported: &HashMap<String, String>, resources: &mut [v1::PreviewResource]) {
    for resource in resources.iter_mut().filter(|it| it.action == "create") {
        if let Some(id) = imported.get(&resource.name) {
            resource.action = "import".to_owned();
            resource.because = format!("{id} is imported if it matches the template");
        }
    }
}

/// Reads the object with this id as if it were the resource's.
///
/// # Errors
/// If the resource is not declared, or nothing can be read here.
pub async fn preview_import(
    evaluator: &dyn Evaluator,
    replica: &Replica,
    registry: &Registry,
    (stack, stack_name): (StackId, &str),
    resource: &str,
    id: &str,
) -> Result<v1::CheckReply, Refused> {
    let definition = replica
        .desired(stack, resource)
        .and_then(|it| it.definition);
    let definition = definition.ok_or_else(|| Rejection::ResourceNotFound {
        name: resource.into(),
    })?;
    let definition = replica.definition(definition)?;
    let type_name = &*definition.type_name;
    let (Some(schema), Some(provider)) = (registry.schema(type_name), registry.provider(type_name))
    else {
        let message = format!("this member has no provider of {type_name}");
        return Err(Refused::Argument(message));
    };
    let values = StackValues {
        replica,
        registry,
        stack,
        secret: Secret::Any,
    };
    let wanted = evaluator
        .evaluate_partial(&definition.body, &values)
        .map_err(Refused::storage)?;
    let parameters = replica.read(|state| state.stack(stack)?.row.parameters);
    let configured = {
        let reader = replica.rows();
        Configured::read(&reader.newest(), Some(schema), &definition.body, parameters)
    };
    let configured = configured.map_err(Refused::storage)?.unwrap_or_default();
    let (_lease, lease) = watch::channel(BootTime::NEVER);
    let ctx = CallContext {
        host_bound: schema.is_host_bound(&wanted.properties),
        stack: stack_name.into(),
        ..looking(replica, resource, &configured, READ_TIME, lease)
    };
    let question = refer::question(type_name, id, &wanted.properties, Prior::default());
    let read = tokio::time::timeout(READ_TIME, provider.read(&ctx, question)).await;
    let mut hidden = secrets::Secrets::at(&wanted.properties, &wanted.sensitive);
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
                "no answer within {} s",
                READ_TIME.as_secs()
            )));
        }
        Ok(Err(failure)) => return Ok(failed(failure.message)),
        Ok(Ok(Observed::Absent { because })) => {
            let because = because.map(|because| format!(": {because}"));
            let because = because.unwrap_or_default();
            return Ok(failed(format!(
                "nothing is there under the id {id}{because}"
            )));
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
        properties: &wanted.properties,
        unknown: &[],
        config: &configured.config,
    });
    if let Ok(PlannedAction::Replace { because }) = planned.await.map(|plan| plan.action) {
        let paths: Vec<String> = because.iter().map(PropertyPath::to_string).collect();
        let message = format!(
            "it would be refused: {} can't be changed in place",
            paths.join(", ")
        );
        return Ok(failed(message));
    }
    // What is not said of it stays, and what marks it as somebody's is no property.
    let mut differences = found.differences;
    differences.retain(|it| {
        let name = it.path.top();
        name.is_some_and(|name| wanted.properties.contains_key(name))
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
