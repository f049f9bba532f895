//! Continues the delete of a software deployment that is waiting for signals from the agents on its
//! servers. First checks which of those servers still exist.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use anneal_definition::body::external_id;
use anneal_provider_core::agent::{DEPLOYMENTS, SERVER_TYPES};
use anneal_provider_core::{
    CallContext, ContinueDeleteRequest, Failure, FailureClass, Observed, Prior, ReadRequest,
};
use anneal_resource::config::ResolvedConfig;
use anneal_statemachine::StateMachine;
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_store::cluster_id::id_at_creation;
use futures_util::FutureExt;

use super::call::{ProviderResponse, wait_for_abort};
use super::executor::Executor;
use super::prior_state::PriorState;
use super::request::ProviderRequest;

/// Timeout for checking whether a software deployment's target server still exists. After a
/// timeout, the server is assumed to exist.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// The target server of a software deployment, with the details needed to read the server through
/// its provider.
struct Server {
    instance: InstanceId,
    origin: InstanceId,
    definition: Digest,
    stack: Text,
    resource: Text,
    parameters: Option<Digest>,
}

/// Resumes the delete of a software deployment that is waiting for signals from its servers. Checks
/// which servers no longer exist, and then calls the provider.
pub(super) async fn continue_delete(
    shared: &Executor,
    ctx: &CallContext,
    prepared: &ProviderRequest,
    request: ContinueDeleteRequest<'_>,
) -> ProviderResponse {
    let call = async {
        let configs = request.prior.attributes.and_then(|it| it.get(DEPLOYMENTS));
        let configs = configs.and_then(|configs| configs.as_object());
        let ids: Vec<&String> = configs.map_or_else(Vec::new, |it| it.keys().collect());
        let mut missing = Vec::new();
        for id in ids {
            if is_missing(shared, ctx, &prepared.snapshot.namespace, id).await {
                missing.push(id.clone());
            }
        }
        let mut request = request;
        request.missing_servers = &missing;
        prepared.provider.continue_delete(ctx, request).await
    };
    let lost = |message| Err(Failure::unknown_outcome(FailureClass::Transient, message));
    ProviderResponse::Applied(tokio::select! {
        result = AssertUnwindSafe(call).catch_unwind() => {
            result.unwrap_or_else(|_| lost("the provider panicked while continuing a delete"))
        }
        message = wait_for_abort(ctx) => lost(message),
    })
}

/// Returns whether the server `id` is gone, so that its deployment agent will never respond. A
/// server counts as gone if no stack in the namespace has that server, or if its provider reports
/// it absent.
async fn is_missing(shared: &Executor, ctx: &CallContext, namespace: &str, id: &str) -> bool {
    let Some(server) = shared.replica.read(|machine| find(machine, namespace, id)) else {
        return true;
    };
    let observed = tokio::time::timeout(READ_TIMEOUT, read(shared, ctx, &server, id)).await;
    matches!(observed, Ok(Some(Observed::Absent { .. })))
}

fn find(machine: &StateMachine, namespace: &str, id: &str) -> Option<Server> {
    let types = SERVER_TYPES.into_iter();
    let mut holders = types.flat_map(|type_name| machine.instances_with_id(type_name, id));
    let instance = holders.find(|holder| machine.namespace_of(*holder) == Some(namespace))?;
    let row = machine.instance(instance)?.row;
    let resource = machine.resource(row.resource)?;
    let stack = machine.stack(resource.stack)?.row;
    Some(Server {
        instance,
        origin: row.origin,
        definition: row.definition,
        stack: stack.name.clone(),
        resource: resource.name.clone(),
        parameters: stack.parameters,
    })
}

/// Reads the server through its provider. Uses the provider configuration of the stack that owns
/// the server, which may differ from the deployment's stack. Returns `None` if the read fails.
async fn read(shared: &Executor, ctx: &CallContext, server: &Server, id: &str) -> Option<Observed> {
    let registry = &shared.env.registry;
    let (definition, stored, config) = {
        let reader = shared.replica.rows();
        let rows = reader.newest();
        let definition = rows.definition(server.definition).ok()??;
        let schema = registry.schema(&definition.type_name);
        let config = ResolvedConfig::read(&rows, schema, &definition.body, server.parameters);
        let stored = PriorState::load(&rows, server.instance).ok()?;
        (definition, stored, config.ok()??.config)
    };
    let cluster = id_at_creation(&shared.env.cluster_id, server.origin);
    let ctx = CallContext {
        instance_id: format!("{cluster}-{}", server.origin),
        fencing_token: 0,
        stack: server.stack.clone(),
        resource: server.resource.clone(),
        config,
        progress: None,
        ..ctx.clone()
    };
    let request = ReadRequest {
        type_name: &definition.type_name,
        prior: Prior {
            properties: stored.properties.as_ref(),
            attributes: Some(&stored.attributes),
            physical_id: Some(id),
            private: &stored.private,
        },
        aim: None,
    };
    let provider = registry.provider(&definition.type_name)?;
    match external_id(&definition.body) {
        Some(_) => provider.read_external(&ctx, request).await.ok(),
        None => provider.read(&ctx, request).await.ok(),
    }
}
