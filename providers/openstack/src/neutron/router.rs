//! The `OS::Neutron::Router` resource type.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::Value;

use super::port::addresses_body;
use super::table::{STATUS, neutron_value, put_tags};
use super::value_specs;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::descriptor::{
    Field, PropertyFilter, TypeDescriptor, fields, is_wanted, resolve_ids,
};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome, update_fields};
use crate::ordering::comes_after;

const ROUTER: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Neutron::Router",
    collection: Collection::network("routers", "router", "routers"),
    tag: TagLocation::Description,
    status: Some(STATUS),
    fields: &[
        Field::entries("value_specs"),
        Field::custom("external_gateway_info"),
        Field::custom("l3_agent_id"),
        Field::custom("l3_agent_ids"),
        Field::custom("tags"),
    ],
    attributes: &[],
};

pub(super) struct Router;

#[async_trait]
impl ResourceType for Router {
    fn descriptor(&self) -> &TypeDescriptor {
        &ROUTER
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        let after = (
            "OS::Neutron::Subnet",
            "external_gateway_info.network",
            "network",
        );
        comes_after(schema, &[after]);
        for property in &mut schema.properties {
            if property.name.starts_with("l3_agent_id") {
                property.refused =
                    Some("scheduling routers to specific L3 agents is not supported".to_owned());
            }
        }
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        let mut body = fields(call, &ROUTER, properties, wanted).await?;
        if is_wanted(wanted, "external_gateway_info") {
            let given = properties.get("external_gateway_info");
            let gateway = match given.and_then(Value::as_object) {
                Some(given) => gateway_body(call, given).await?,
                None => Value::Null,
            };
            body.insert("external_gateway_info".to_owned(), gateway);
        }
        Ok(body)
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        put_tags(call, &ROUTER, object, properties, changed).await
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
            "external_gateway_info" => Some(object[property]["network_id"].clone()),
            _ => neutron_value(&ROUTER, object, property),
        }
    }
}

async fn gateway_body(call: &Call<'_>, given: &Values) -> Result<Value, Failure> {
    let mut gateway = given.clone();
    if let Some(network) = gateway.remove("network") {
        gateway.insert(
            "network_id".to_owned(),
            resolve_ids(call, ReferenceKind::Network, &network).await?,
        );
    }
    if let Some(Value::Array(addresses)) = gateway.get("external_fixed_ips") {
        let addresses = addresses_body(call, addresses).await?;
        gateway.insert("external_fixed_ips".to_owned(), addresses);
    }
    Ok(gateway.into())
}
