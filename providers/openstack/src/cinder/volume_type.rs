//! `OS::Cinder::VolumeType`. Requires the admin role.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::listing::Collection;
use crate::object::access::{AccessApi, projects};
use crate::object::compare::{Comparison, by_access, by_fields};
use crate::object::descriptor::{Field, TypeDescriptor, field_value, fields, id, set_name_and_tag};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};

const TYPE: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Cinder::VolumeType",
    collection: Collection {
        service: Service::Volume,
        path: "types",
        key: "volume_type",
        list_key: "volume_types",
        details: "types",
        takes_ids: false,
        version: None,
    },
    tag: TagLocation::Description,
    status: None,
    fields: &[
        Field::renamed("is_public", "os-volume-type-access:is_public"),
        Field::renamed("metadata", "extra_specs"),
        Field::custom("projects"),
    ],
    attributes: &[],
};

pub(super) struct VolumeType;

#[async_trait]
impl ResourceType for VolumeType {
    fn descriptor(&self) -> &TypeDescriptor {
        &TYPE
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let is_private = properties.get("is_public") == Some(&Value::Bool(false));
        if changed.contains("projects") && is_private {
            let wanted = projects(call, properties, "projects").await?;
            ACCESS.set_projects(call, id(object)?, &wanted).await?;
        }
        Ok(None)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        properties
            .get("projects")
            .is_none_or(|projects| *projects == json!([]))
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let volume_type = id(object)?;
        let plain = ["name", "description", "is_public"]
            .map(str::to_owned)
            .into();
        if !changed.is_disjoint(&plain) {
            let mut body = fields(call, &TYPE, properties, Some(&plain)).await?;
            set_name_and_tag(call, &TYPE, properties, &mut body);
            if let Some(is_public) = body.remove("os-volume-type-access:is_public") {
                body.insert("is_public".to_owned(), is_public);
            }
            let body = json!({ "volume_type": body });
            call.send(ServiceRequest::put(
                Service::Volume,
                TYPE.collection.object_path(volume_type),
                &body,
            ))
            .await?;
        }
        if changed.contains("metadata") {
            put_specs(call, object, properties).await?;
        }
        Ok(UpdateOutcome::Applied)
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        field_value(&TYPE, object, property)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        match name {
            "projects" => by_access(&ACCESS, call, object, properties, name).await,
            _ => by_fields(self, call, object, properties, name).await,
        }
    }
}

async fn put_specs(call: &Call<'_>, object: &Value, properties: &Values) -> Result<(), Failure> {
    let path = format!("types/{}/extra_specs", id(object)?);
    let wanted = properties
        .get("metadata")
        .cloned()
        .unwrap_or_else(|| json!({}));
    for (key, _) in object["extra_specs"].as_object().into_iter().flatten() {
        if wanted.get(key).is_none() {
            let request =
                ServiceRequest::delete(Service::Volume, format!("{path}/{}", url_encode(key)));
            call.cloud
                .execute(call.ctx, request)
                .await?
                .into_optional_body()?;
        }
    }
    if wanted != json!({}) {
        let body = json!({ "extra_specs": wanted });
        call.send(ServiceRequest::post(Service::Volume, path, &body))
            .await?;
    }
    Ok(())
}

const ACCESS: AccessApi = AccessApi {
    service: Service::Volume,
    path: "types",
    list: "os-volume-type-access",
    list_key: "volume_type_access",
    project: "project",
    add: "addProjectAccess",
    remove: "removeProjectAccess",
};
