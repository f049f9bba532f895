//! `OS::Neutron::Port`.

use std::collections::BTreeSet;

use anneal_provider::{Failure, HandoverStep, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::table::{STATUS, put_tags, seen};
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::Predecessor;
use crate::object::compare::satisfies;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, Wanted, attributes, fields, ids, is_wanted};
use crate::object::{Call, Kept, ResourceType};
use crate::ordering::comes_after;

const PORT: Object = Object {
    type_name: "OS::Neutron::Port",
    collection: Collection::network("ports", "port", "ports"),
    mark: Mark::Description,
    status: Some(STATUS),
    fields: &[
        Field::id_of("network", "network_id", Named::Network),
        Field::id_of("security_groups", "security_groups", Named::SecurityGroup),
        Field::id_of("qos_policy", "qos_policy_id", Named::QosPolicy),
        Field::entries("value_specs"),
        Field::apart("fixed_ips"),
        Field::apart("no_fixed_ips"),
        Field::apart("device_id"),
        Field::apart("device_owner"),
        Field::apart("replacement_policy"),
        Field::apart("tags"),
    ],
    attributes: &[],
};

/// A port: addresses on the subnets of a network.
pub(super) struct Port;

#[async_trait]
impl ResourceType for Port {
    fn object(&self) -> &Object {
        &PORT
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        // Without a subnet a port gets no address, and never will.
        comes_after(schema, &[("OS::Neutron::Subnet", "network", "network")]);
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: Wanted<'_>,
    ) -> Result<Values, Failure> {
        port_body(call, properties, wanted).await
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        _before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        put_tags(call, &PORT, object, properties, changed).await
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("tags")
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "fixed_ips" | "security_groups" | "allowed_address_pairs" => {
                let mut items = object[property].as_array().cloned().unwrap_or_default();
                items.sort_by_key(Value::to_string);
                Some(items.into())
            }
            // Whatever the port is given to writes these.
            "device_id" | "device_owner" => None,
            _ => seen(&PORT, object, property),
        }
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _kept: &Kept,
    ) -> Result<Values, Failure> {
        let mut told = attributes(&PORT, object);
        let networks = Collection::network("networks", "network", "networks");
        let network = object["network_id"].as_str().unwrap_or_default();
        let network = call.cloud.recall(&networks, network).await?;
        told.insert("network".to_owned(), network.unwrap_or_default());
        let collection = Collection::network("subnets", "subnet", "subnets");
        let mut subnets = Vec::new();
        for address in object["fixed_ips"].as_array().into_iter().flatten() {
            let subnet = address["subnet_id"].as_str().unwrap_or_default();
            subnets.extend(call.cloud.recall(&collection, subnet).await?);
        }
        told.insert("subnets".to_owned(), subnets.into());
        Ok(told)
    }

    async fn hand_over(
        &self,
        call: &Call<'_>,
        predecessor: &Predecessor<'_>,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let Some(port) = predecessor.read(call, self).await? else {
            return Ok(());
        };
        let current = port["fixed_ips"].as_array().cloned().unwrap_or_default();
        let wanted = match step {
            HandoverStep::Release { successor } => {
                let network = successor.get("network").cloned().unwrap_or_default();
                if ids(call, Named::Network, &network).await? != port["network_id"] {
                    return Ok(());
                }
                without_addresses_of(successor, &current)
            }
            HandoverStep::Restore => {
                let recorded = predecessor
                    .attributes
                    .and_then(|it| it.get("fixed_ips")?.as_array());
                // Any other difference is not the result of a release.
                match recorded.filter(|recorded| current.iter().all(|it| recorded.contains(it))) {
                    Some(recorded) => recorded.clone(),
                    None => return Ok(()),
                }
            }
            _ => return Ok(()),
        };
        if wanted.len() != current.len() {
            let body = json!({ "port": { "fixed_ips": wanted } });
            let path = PORT.collection.of(predecessor.id);
            call.done(Ask::put(Service::Network, path, &body)).await?;
        }
        Ok(())
    }
}

/// The fields of a port, as they are also of ports that servers ask for.
pub(crate) async fn port_body(
    call: &Call<'_>,
    properties: &Values,
    wanted: Wanted<'_>,
) -> Result<Values, Failure> {
    let mut body = fields(call, &PORT, properties, wanted).await?;
    if properties.get("no_fixed_ips") == Some(&Value::Bool(true)) {
        if is_wanted(wanted, "no_fixed_ips") || is_wanted(wanted, "fixed_ips") {
            body.insert("fixed_ips".to_owned(), json!([]));
        }
    } else if is_wanted(wanted, "fixed_ips")
        && let Some(Value::Array(addresses)) = properties.get("fixed_ips")
        && !addresses.is_empty()
    {
        body.insert(
            "fixed_ips".to_owned(),
            addresses_body(call, addresses).await?,
        );
    }
    if wanted.is_some_and(|wanted| wanted.contains("security_groups"))
        && !properties.contains_key("security_groups")
    {
        // Without any group nothing would come through.
        let default = call.cloud.id_of(Named::SecurityGroup, "default").await?;
        body.insert("security_groups".to_owned(), json!([default]));
    }
    for name in ["device_id", "device_owner"] {
        let given = properties.get(name).filter(|value| **value != "");
        if let Some(value) = given.filter(|_| is_wanted(wanted, name)) {
            body.insert(name.to_owned(), value.clone());
        }
    }
    Ok(body)
}

/// Addresses with their subnets by id.
pub(super) async fn addresses_body(call: &Call<'_>, addresses: &[Value]) -> Result<Value, Failure> {
    let mut told = Vec::with_capacity(addresses.len());
    for address in addresses {
        let mut body = address.as_object().cloned().unwrap_or_default();
        if let Some(subnet) = body.remove("subnet") {
            body.insert(
                "subnet_id".to_owned(),
                ids(call, Named::Subnet, &subnet).await?,
            );
        }
        told.push(Value::Object(body));
    }
    Ok(told.into())
}

/// The addresses of a port that its successor does not declare.
fn without_addresses_of(successor: &Values, addresses: &[Value]) -> Vec<Value> {
    let declared = successor.get("fixed_ips").and_then(Value::as_array);
    let is_needed = |address: &Value| {
        let mut declared = declared.into_iter().flatten();
        declared.any(|it| satisfies("ip_address", &it["ip_address"], &address["ip_address"]))
    };
    addresses
        .iter()
        .filter(|it| !is_needed(it))
        .cloned()
        .collect()
}
