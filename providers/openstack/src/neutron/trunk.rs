//! `OS::Neutron::Trunk`: a parent port that carries the traffic of subports on other networks.
//!
//! Subports are added and removed with dedicated requests.

use std::collections::BTreeSet;

use anneal_provider::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::descriptor::{Field, PropertyFilter, TypeDescriptor, fields, id, resolve_ids};
use crate::object::tag::TagLocation;
use crate::object::{Call, ResourceType, UpdateOutcome, update_fields};

const TRUNK: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Neutron::Trunk",
    collection: Collection::network("trunks", "trunk", "trunks"),
    tag: TagLocation::Description,
    status: None,
    fields: &[Field::id_of("port", "port_id", Named::Port)],
    attributes: &[],
};

pub(super) struct Trunk;

/// Converts the declared subports to Neutron's format.
async fn sub_ports(call: &Call<'_>, properties: &Values) -> Result<Vec<Value>, Failure> {
    let declared = properties.get("sub_ports").and_then(Value::as_array);
    let mut sub_ports = Vec::new();
    for declared in declared.into_iter().flatten() {
        sub_ports.push(json!({
            "port_id": resolve_ids(call, Named::Port, &declared["port"]).await?,
            "segmentation_type": declared["segmentation_type"],
            "segmentation_id": declared["segmentation_id"],
        }));
    }
    Ok(sub_ports)
}

#[async_trait]
impl ResourceType for Trunk {
    fn descriptor(&self) -> &TypeDescriptor {
        &TRUNK
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.holds = vec![("sub_ports".to_owned(), "port".to_owned())];
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        let mut body = fields(call, &TRUNK, properties, wanted).await?;
        if body.contains_key("sub_ports") {
            let sub_ports = sub_ports(call, properties).await?;
            body.insert("sub_ports".to_owned(), sub_ports.into());
        }
        Ok(body)
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let mut plain = changed.clone();
        if plain.remove("sub_ports") {
            let wanted = sub_ports(call, properties).await?;
            let existing = object["sub_ports"].as_array().cloned().unwrap_or_default();
            let difference = |left: &[Value], right: &[Value]| -> Vec<Value> {
                let others = left.iter().filter(|item| !right.contains(item));
                others.cloned().collect()
            };
            let trunk_path = TRUNK.collection.object_path(id(object)?);
            // Remove first, so that a subport with a new segmentation ID can be added again.
            for (action, ports) in [
                ("remove_subports", difference(&existing, &wanted)),
                ("add_subports", difference(&wanted, &existing)),
            ] {
                if !ports.is_empty() {
                    let body = json!({ "sub_ports": ports });
                    let path = format!("{trunk_path}/{action}");
                    call.send(ServiceRequest::put(TRUNK.collection.service, path, &body))
                        .await?;
                }
            }
        }
        update_fields(self, call, object, properties, &plain).await?;
        Ok(UpdateOutcome::Applied)
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        let mut seen = crate::object::descriptor::field_value(&TRUNK, object, property)?;
        if let Some(sub_ports) = seen.as_array_mut() {
            sub_ports.sort_by_key(Value::to_string);
        }
        Some(seen)
    }
}
