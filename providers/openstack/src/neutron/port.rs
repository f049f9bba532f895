//! `OS::Neutron::Port`.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, HandoverStep, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::table::{STATUS, neutron_value, put_tags};
use super::value_specs;
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::Predecessor;
use crate::object::compare::satisfies;
use crate::object::descriptor::{
    Field, PropertyFilter, TypeDescriptor, attributes, fields, id, is_wanted, resolve_ids,
};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome, update_fields};
use crate::ordering::comes_after;

const PORT: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Neutron::Port",
    collection: Collection::network("ports", "port", "ports"),
    tag: TagLocation::Description,
    status: Some(STATUS),
    fields: &[
        Field::id_of("network", "network_id", ReferenceKind::Network),
        Field::id_of(
            "security_groups",
            "security_groups",
            ReferenceKind::SecurityGroup,
        ),
        Field::id_of("qos_policy", "qos_policy_id", ReferenceKind::QosPolicy),
        Field::entries("value_specs"),
        Field::custom("fixed_ips"),
        Field::custom("no_fixed_ips"),
        Field::custom("device_id"),
        Field::custom("device_owner"),
        Field::custom("replacement_policy"),
        Field::custom("tags"),
    ],
    attributes: &[],
};

const DEVICE_FIELDS: [&str; 2] = ["device_id", "device_owner"];

pub(super) struct Port;

#[async_trait]
impl ResourceType for Port {
    fn descriptor(&self) -> &TypeDescriptor {
        &PORT
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        // Create a port after the subnets of its network. A port that is created before the network
        // has a subnet never receives an address.
        comes_after(schema, &[("OS::Neutron::Subnet", "network", "network")]);
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        port_body(call, properties, wanted).await
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let previous = before.and_then(|record| record.previous.as_ref());
        let cleared = match previous {
            Some(previous) => clear_device(call, object, previous, properties).await?,
            None => None,
        };
        let object = cleared.as_ref().unwrap_or(object);
        let tagged = put_tags(call, &PORT, object, properties, changed).await?;
        Ok(tagged.or(cleared))
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let properties = &value_specs::for_update(object, properties);
        update_fields(self, call, object, properties, changed).await?;
        Ok(UpdateOutcome::Applied)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("tags")
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "fixed_ips" | "security_groups" | "allowed_address_pairs" => {
                let mut items = object[property].as_array().cloned().unwrap_or_default();
                items.sort_by_key(Value::to_string);
                Some(items.into())
            }
            // These fields are set by the service that binds the port, so they are not checked for
            // drift.
            "device_id" | "device_owner" => None,
            _ => neutron_value(&PORT, object, property),
        }
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut values = attributes(&PORT, object);
        let networks = Collection::network("networks", "network", "networks");
        let network = object["network_id"].as_str().unwrap_or_default();
        let network = call.cloud.read_cached(&networks, network).await?;
        values.insert("network".to_owned(), network.unwrap_or_default());
        let collection = Collection::network("subnets", "subnet", "subnets");
        let mut subnets = Vec::new();
        for address in object["fixed_ips"].as_array().into_iter().flatten() {
            let subnet = address["subnet_id"].as_str().unwrap_or_default();
            subnets.extend(call.cloud.read_cached(&collection, subnet).await?);
        }
        values.insert("subnets".to_owned(), subnets.into());
        Ok(values)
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
                if resolve_ids(call, ReferenceKind::Network, &network).await? != port["network_id"]
                {
                    return Ok(());
                }
                without_addresses_of(successor, &current)
            }
            HandoverStep::Restore => {
                let recorded = predecessor
                    .attributes
                    .and_then(|it| it.get("fixed_ips")?.as_array());
                // The replacement failed, so give the old port its original addresses back. The
                // `Release` step only removed addresses. If the port has gained an address, it was
                // changed by other means, so leave it alone.
                match recorded.filter(|recorded| current.iter().all(|it| recorded.contains(it))) {
                    Some(recorded) => recorded.clone(),
                    None => return Ok(()),
                }
            }
            _ => return Ok(()),
        };
        if wanted.len() != current.len() {
            let body = json!({ "port": { "fixed_ips": wanted } });
            let path = PORT.collection.object_path(predecessor.id);
            call.send(ServiceRequest::put(Service::Network, path, &body))
                .await?;
        }
        Ok(())
    }
}

/// Clears the device fields that the template no longer declares, and returns the updated port.
/// A value that Nova or a router has set in the meantime is kept.
async fn clear_device(
    call: &Call<'_>,
    port: &Value,
    previous: &Values,
    properties: &Values,
) -> Result<Option<Value>, Failure> {
    let is_removed = |name: &&str| {
        port[*name] != ""
            && previous.get(*name) == Some(&port[*name])
            && properties.get(*name).is_none_or(|value| value == "")
    };
    let removed = DEVICE_FIELDS.into_iter().filter(is_removed);
    let body: Values = removed.map(|name| (name.to_owned(), json!(""))).collect();
    if body.is_empty() {
        return Ok(None);
    }
    let body = json!({ "port": body });
    let path = PORT.collection.object_path(id(port)?);
    let request = ServiceRequest::put(Service::Network, path, &body);
    Ok(Some(call.send(request).await?["port"].take()))
}

/// Builds the request fields of a port. Also used for the implicit ports of servers.
pub(crate) async fn port_body(
    call: &Call<'_>,
    properties: &Values,
    wanted: PropertyFilter<'_>,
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
        // Fall back to the default group, because a port without security groups blocks all
        // traffic.
        let default = call
            .cloud
            .resolve_name(ReferenceKind::SecurityGroup, "default")
            .await?;
        body.insert("security_groups".to_owned(), json!([default]));
    }
    for name in DEVICE_FIELDS {
        let given = properties.get(name).filter(|value| **value != "");
        if let Some(value) = given.filter(|_| is_wanted(wanted, name)) {
            body.insert(name.to_owned(), value.clone());
        }
    }
    Ok(body)
}

/// Converts `fixed_ips` entries to Neutron's format, resolving subnet names to IDs.
pub(super) async fn addresses_body(call: &Call<'_>, addresses: &[Value]) -> Result<Value, Failure> {
    let mut entries = Vec::with_capacity(addresses.len());
    for address in addresses {
        let mut body = address.as_object().cloned().unwrap_or_default();
        if let Some(subnet) = body.remove("subnet") {
            body.insert(
                "subnet_id".to_owned(),
                resolve_ids(call, ReferenceKind::Subnet, &subnet).await?,
            );
        }
        entries.push(Value::Object(body));
    }
    Ok(entries.into())
}

/// Returns `addresses` without the IP addresses that the replacement port needs. `successor` holds
/// the properties of that port, including its `fixed_ips`.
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
