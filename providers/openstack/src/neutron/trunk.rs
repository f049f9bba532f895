//! `OS::Neutron::Trunk`: a parent port that carries the traffic of subports on other networks.
//!
//! Subports are added and removed with dedicated requests.
//!
//! The create request appends the ownership tag to the description. If the trunk has a description
//! of its own, the ownership tag is then moved to the trunk's `tags` field, which templates cannot
//! set.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, FailureClass, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::descriptor::{Field, PropertyFilter, TypeDescriptor, fields, id, resolve_ids};
use crate::object::tag::{self, TagLocation, format_tag, instance_in, strip_tag};
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome, update_fields};

const TRUNK: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Neutron::Trunk",
    collection: Collection::network("trunks", "trunk", "trunks"),
    tag: TagLocation::Description,
    status: None,
    fields: &[Field::id_of("port", "port_id", ReferenceKind::Port)],
    attributes: &[],
};

pub(super) struct Trunk;

/// Converts the declared subports to Neutron's format.
async fn sub_ports(call: &Call<'_>, properties: &Values) -> Result<Vec<Value>, Failure> {
    let declared = properties.get("sub_ports").and_then(Value::as_array);
    let mut sub_ports = Vec::new();
    for declared in declared.into_iter().flatten() {
        sub_ports.push(json!({
            "port_id": resolve_ids(call, ReferenceKind::Port, &declared["port"]).await?,
            "segmentation_type": declared["segmentation_type"],
            "segmentation_id": declared["segmentation_id"],
        }));
    }
    Ok(sub_ports)
}

fn description(trunk: &Value) -> &str {
    trunk["description"].as_str().unwrap_or_default()
}

/// Returns whether the trunk is administratively down. Neutron refuses to delete such a trunk or to
/// change its subports.
fn is_disabled(trunk: &Value) -> bool {
    trunk["admin_state_up"] == false
}

/// Returns whether the ownership tag should move from the trunk's description to its Neutron tags.
/// That is the case if the description contains other text besides the tag.
fn has_tag_to_move(trunk: &Value) -> bool {
    instance_in(description(trunk)).is_some() && !strip_tag(description(trunk)).is_empty()
}

/// Writes the ownership tag to the trunk's Neutron tags, and then removes any ownership tag from
/// the description. Returns the updated trunk, or `None` if Neutron refuses the tags.
async fn move_tag(call: &Call<'_>, trunk: &Value) -> Result<Option<Value>, Failure> {
    let service = TRUNK.collection.service;
    let path = TRUNK.collection.object_path(id(trunk)?);
    let mut tags = trunk["tags"].as_array().cloned().unwrap_or_default();
    tags.retain(|tag| tag.as_str().and_then(instance_in).is_none());
    tags.push(format_tag(call.ctx).into());
    let mut moved = trunk.clone();
    moved["tags"] = tags.into();
    if moved["tags"] != trunk["tags"] {
        let body = json!({ "tags": moved["tags"] });
        let request = ServiceRequest::put(service, format!("{path}/tags"), &body);
        match call.send(request).await {
            Err(failure) if failure.class == FailureClass::Permanent => return Ok(None),
            response => response?,
        };
    }
    if instance_in(description(trunk)).is_some() {
        moved["description"] = strip_tag(description(trunk)).into();
        let body = json!({ "trunk": { "description": moved["description"] } });
        call.send(ServiceRequest::put(service, path, &body)).await?;
    }
    Ok(Some(moved))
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

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        if has_tag_to_move(object) && TRUNK.tag.is_on(call.ctx, object) {
            move_tag(call, object).await
        } else {
            Ok(None)
        }
    }

    fn is_complete(&self, object: &Value, _properties: &Values) -> bool {
        !has_tag_to_move(object)
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let uses_tags =
            !strip_tag(description(object)).is_empty() || tag::instance_in_tags(object).is_some();
        if uses_tags && move_tag(call, object).await?.is_some() {
            return Ok(());
        }
        tag::tag_existing(call, &TRUNK, object).await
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
            // Neutron refuses to change the subports of a disabled trunk. Apply the other
            // properties first, because they may enable the trunk.
            if is_disabled(object) {
                update_fields(self, call, object, properties, &plain).await?;
                plain.clear();
            }
            let wanted = sub_ports(call, properties).await?;
            let existing = object["sub_ports"].as_array().cloned().unwrap_or_default();
            let difference = |left: &[Value], right: &[Value]| -> Vec<Value> {
                let others = left.iter().filter(|item| !right.contains(item));
                others.cloned().collect()
            };
            let trunk_path = TRUNK.collection.object_path(id(object)?);
            // Remove subports before adding any. A subport whose segmentation ID changed is in both
            // lists, and must be removed before being added again.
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

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let (service, path) = (TRUNK.collection.service, TRUNK.collection.object_path(id));
        if self.read(call, id).await?.as_ref().is_some_and(is_disabled) {
            let body = json!({ "trunk": { "admin_state_up": true } });
            call.send(ServiceRequest::put(service, path.clone(), &body))
                .await?;
        }
        let request = ServiceRequest::delete(service, path);
        let response = call.cloud.execute(call.ctx, request).await?;
        response.into_optional_body().map(drop)
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        let mut seen = crate::object::descriptor::field_value(&TRUNK, object, property)?;
        if let Some(sub_ports) = seen.as_array_mut() {
            sub_ports.sort_by_key(Value::to_string);
        }
        Some(seen)
    }
}
