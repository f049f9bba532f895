//! `OS::Cinder::EncryptedVolumeType`: the encryption settings of a volume type. Requires the admin
//! role.
//!
//! A volume type has at most one encryption object, so the ID of the volume type is the physical
//! ID.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::flow::{link_id, names_only};
use crate::object::Leftovers;
use crate::object::descriptor::{Field, TypeDescriptor, fields, id, resolve_ids};
use crate::object::tag::{TagLocation, require_properties};
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};

const ENCRYPTION: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Cinder::EncryptedVolumeType",
    collection: Collection::plain(Service::Volume, "types", "encryption", ""),
    tag: TagLocation::None,
    status: None,
    fields: &[Field::custom("volume_type"), Field::or_null("cipher")],
    attributes: &[],
};

pub(super) struct EncryptedVolumeType;

async fn volume_type_id(call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
    let reference = properties.get("volume_type").cloned().unwrap_or_default();
    let kind = resolve_ids(call, ReferenceKind::VolumeType, &reference).await?;
    Ok(kind.as_str().unwrap_or_default().to_owned())
}

fn encryption_path(kind: &str) -> String {
    format!("{}/encryption", ENCRYPTION.collection.object_path(kind))
}

#[async_trait]
impl ResourceType for EncryptedVolumeType {
    fn descriptor(&self) -> &TypeDescriptor {
        &ENCRYPTION
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let kind = volume_type_id(call, properties).await?;
        let body = json!({ "encryption": fields(call, &ENCRYPTION, properties, None).await? });
        let request = ServiceRequest::post(Service::Volume, encryption_path(&kind), &body);
        let mut created = call.send(request).await?["encryption"].take();
        created["id"] = kind.into();
        Ok(created)
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let mut body = fields(call, &ENCRYPTION, properties, None).await?;
        for name in changed {
            // Cinder keeps a field that the request omits, so reset removed properties explicitly.
            body.entry(name).or_insert(Value::Null);
        }
        let body = json!({ "encryption": body });
        let encryption_id = object["encryption_id"].as_str().unwrap_or_default();
        let path = format!("{}/{encryption_id}", encryption_path(id(object)?));
        call.send(ServiceRequest::put(Service::Volume, path, &body))
            .await?;
        Ok(UpdateOutcome::Applied)
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let Some(existing) = self.read(call, id).await? else {
            return Ok(());
        };
        let encryption_id = existing["encryption_id"].as_str().unwrap_or_default();
        let request = ServiceRequest::delete(
            Service::Volume,
            format!("{}/{encryption_id}", encryption_path(id)),
        );
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let request = ServiceRequest::get(Service::Volume, encryption_path(id));
        let found = call
            .cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
        let found = found.filter(|found| found["encryption_id"].is_string());
        Ok(found.map(|mut found| {
            found["id"] = id.into();
            found
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let kind = volume_type_id(call, require_properties(properties)?).await?;
        Ok(self.read(call, &kind).await?.map(|_| kind))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        names_only(given, id)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        link_id(self, call, given, properties).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}
