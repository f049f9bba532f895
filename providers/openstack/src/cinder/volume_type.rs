//! `OS::Cinder::VolumeType`: for administrators.

use std::collections::BTreeSet;

use anneal_provider::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::listing::Collection;
use crate::object::access::{Access, projects};
use crate::object::compare::{Compared, by_access, by_fields};
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, fields, id, named_and_marked, seen};
use crate::object::{Call, Change, Kept, ResourceType};

const TYPE: Object = Object {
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
    mark: Mark::Description,
    status: None,
    fields: &[
        Field::renamed("is_public", "os-volume-type-access:is_public"),
        Field::renamed("metadata", "extra_specs"),
        Field::apart("projects"),
    ],
    attributes: &[],
};

/// A volume type.
pub(super) struct VolumeType;

#[async_trait]
impl ResourceType for VolumeType {
    fn object(&self) -> &Object {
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
        _before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        let is_private = properties.get("is_public") == Some(&Value::Bool(false));
        if changed.contains("projects") && is_private {
            let wanted = projects(call, properties, "projects").await?;
            ACCESS.put(call, id(object)?, &wanted).await?;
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
    ) -> Result<Change, Failure> {
        let volume_type = id(object)?;
        let plain = ["name", "description", "is_public"]
            .map(str::to_owned)
            .into();
        if !changed.is_disjoint(&plain) {
            let mut body = fields(call, &TYPE, properties, Some(&plain)).await?;
            named_and_marked(call, &TYPE, properties, &mut body);
            if let Some(is_public) = body.remove("os-volume-type-access:is_public") {
                body.insert("is_public".to_owned(), is_public);
            }
            let body = json!({ "volume_type": body });
            call.done(Ask::put(
                Service::Volume,
                TYPE.collection.of(volume_type),
                &body,
            ))
            .await?;
        }
        if changed.contains("metadata") {
            put_specs(call, object, properties).await?;
        }
        Ok(Change::Made)
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        seen(&TYPE, object, property)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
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
            let ask = Ask::delete(Service::Volume, format!("{path}/{}", in_query(key)));
            call.cloud.ask(call.ctx, ask).await?.found()?;
        }
    }
    if wanted != json!({}) {
        let body = json!({ "extra_specs": wanted });
        call.done(Ask::post(Service::Volume, path, &body)).await?;
    }
    Ok(())
}

const ACCESS: Access = Access {
    service: Service::Volume,
    path: "types",
    list: "os-volume-type-access",
    list_key: "volume_type_access",
    project: "project",
    add: "addProjectAccess",
    remove: "removeProjectAccess",
};
