//! Builds the metadata for the deployment agent that runs on a server, such as `os-collect-config`:
//! the software deployments to apply, and the agent's own configuration.

use std::collections::BTreeSet;

use anneal_definition::stack_name::deployment_stack_prefix;
use anneal_provider_core::agent::{CONFIG, DEPLOYMENTS, TOKEN_DIGEST};
use anneal_resource::values::canonical;
use anneal_statemachine::{
    StateMachine,
    digest::value_digest,
    id::{InstanceId, Text},
};
use anneal_store::replica::{Replica, Rows};
use serde_json::{Map, Value};

/// The metadata key under which the agent finds its configuration.
const CONFIG_KEY: &str = "os-collect-config";

/// Extends `metadata` with the software configs for the agent on `server`, sorted by name.
pub(super) fn add_agent_metadata(
    replica: &Replica,
    server: InstanceId,
    metadata: &mut Map<String, Value>,
) -> std::io::Result<()> {
    let Some((id, deployments)) = replica.read(|state| deployments_of(state, server)) else {
        return Ok(());
    };
    let has_agent = replica.read(|state| has_attribute(state, server, TOKEN_DIGEST));
    let reader = replica.rows();
    let rows = reader.newest();
    let mut configs = Vec::new();
    for deployment in deployments {
        configs.extend(map_attribute(&rows, deployment, DEPLOYMENTS)?.remove(&*id));
    }
    configs.sort_by_key(|config| config["name"].as_str().unwrap_or_default().to_owned());
    if has_agent || !configs.is_empty() {
        metadata.insert(DEPLOYMENTS.to_owned(), configs.into());
    }
    let mut config = map_attribute(&rows, server, CONFIG)?;
    if has_agent && !config.is_empty() {
        // Merge in the agent settings that the template declares, such as the polling interval.
        // Generated settings take precedence.
        if let Some(Value::Object(declared)) = metadata.remove(CONFIG_KEY) {
            config = declared.into_iter().chain(config).collect();
        }
        metadata.insert(CONFIG_KEY.to_owned(), config.into());
    }
    Ok(())
}

fn map_attribute(
    rows: &Rows<'_>,
    instance: InstanceId,
    name: &str,
) -> std::io::Result<Map<String, Value>> {
    let row = rows.attribute(instance, Some(&Text::from(name)))?;
    let map = row.and_then(|row| serde_json::from_slice(&row.bytes).ok());
    Ok(map.unwrap_or_default())
}

fn has_attribute(state: &StateMachine, instance: InstanceId, name: &str) -> bool {
    state.instance(instance).is_some_and(|instance| {
        let mut outputs = instance.row.outputs.iter();
        outputs.any(|output| output.name.as_deref() == Some(name))
    })
}

/// Returns the server's physical id, and the software deployments in the same namespace that may
/// target the server. Includes deployments that were replaced but not yet deleted, because they may
/// still have to run a script for the `DELETE` action.
fn deployments_of(
    state: &StateMachine,
    server: InstanceId,
) -> Option<(Text, BTreeSet<InstanceId>)> {
    let id = state.instance(server)?.row.physical_id.clone()?;
    let namespace = state.namespace_of(server)?;
    let target = value_digest(&canonical(&Value::from(&*id)));
    let targeting = state.instances_targeting(target);
    let deployments = targeting
        .filter(|other| state.namespace_of(*other) == Some(namespace))
        // Also search the server's dependents. Deployments stored by older releases are not indexed
        // by target, so `instances_targeting` misses them.
        .chain(state.dependent_instances(server))
        .chain(standalone_deployments(state, namespace, &id))
        .filter(|other| has_attribute(state, *other, DEPLOYMENTS))
        .collect();
    Some((id, deployments))
}

/// Returns the software deployments that Heat clients have created for a server outside of any
/// template.
fn standalone_deployments(state: &StateMachine, namespace: &str, id: &str) -> Vec<InstanceId> {
    let prefix = deployment_stack_prefix(id);
    let own = state.stacks_after(namespace, &prefix).take_while(|id| {
        let stack = state.stack(*id);
        stack.is_some_and(|stack| stack.row.name.starts_with(&prefix))
    });
    let resources = own.flat_map(|stack| state.resources_after(stack, None));
    let current = |id| Some(state.resource(id)?.current?.id);
    resources.filter_map(current).collect()
}
