//! `OS::Cinder::VolumeAttachment`: attaches a volume to a server.
//!
//! The physical ID is `SERVER:VOLUME`, so an attachment can be found without an ownership tag.

use anneal_provider_core::{Failure, FailureClass, OnChange, TypeSchema, Values};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Value, json};

use super::{VOLUMES, attach_version};
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, ServiceResponse};
use crate::cloud::find::ReferenceKind;
use crate::flow::{link_id, names_only};
use crate::object::Leftovers;
use crate::object::descriptor::{TypeDescriptor, resolve_ids};
use crate::object::status::Status;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType};

const ATTACHMENT: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Cinder::VolumeAttachment",
    collection: VOLUMES,
    tag: TagLocation::None,
    status: Some(Status {
        field: "status",
        ready: &["in-use"],
        failed: &["error", "error_attaching", "error_detaching"],
        deletes_async: true,
    }),
    fields: &[],
    attributes: &[],
};

pub(super) struct VolumeAttachment;

async fn server_and_volume(
    call: &Call<'_>,
    properties: &Values,
) -> Result<(String, String), Failure> {
    let text = |value: Value| value.as_str().unwrap_or_default().to_owned();
    let of = |name: &str| properties.get(name).cloned().unwrap_or_default();
    let server = resolve_ids(call, ReferenceKind::Server, &of("instance_uuid")).await?;
    let volume = resolve_ids(call, ReferenceKind::Volume, &of("volume_id")).await?;
    Ok((text(server), text(volume)))
}

fn is_attached_to(volume: &Value, server: &str) -> bool {
    let attachments = volume["attachments"].as_array().into_iter().flatten();
    attachments
        .into_iter()
        .any(|attachment| attachment["server_id"] == server)
}

/// Converts Nova's rejection into a transient failure. Nova rejects concurrent requests to attach
/// or detach the same multi-attach volume, so a retry may succeed.
fn busy_error(response: &ServiceResponse) -> Failure {
    Failure::nothing_done(FailureClass::Transient, response.failure().message)
}

#[async_trait]
impl ResourceType for VolumeAttachment {
    fn descriptor(&self) -> &TypeDescriptor {
        &ATTACHMENT
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        // Delete the old attachment before creating its replacement, because a volume must be
        // detached from the old server before being attached to the new server.
        schema.may_share_name = true;
        for property in &mut schema.properties {
            property.update = OnChange::Replace;
        }
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let (server, volume) = server_and_volume(call, properties).await?;
        let mut attachment = json!({ "volumeId": volume });
        if let Some(device) = properties.get("mountpoint").filter(|device| **device != "") {
            attachment["device"] = device.clone();
        }
        let body = json!({ "volumeAttachment": attachment });
        let path = format!("servers/{server}/os-volume_attachments");
        let version = attach_version(call, &volume).await?;
        let request = ServiceRequest::post(Service::Compute, path, &body);
        let response = call
            .cloud
            .execute(call.ctx, ServiceRequest { version, ..request })
            .await?;
        if version.is_some() && response.status == StatusCode::BAD_REQUEST {
            return Err(busy_error(&response));
        }
        response.into_body()?;
        Ok(json!({ "id": format!("{server}:{volume}"), "status": "attaching" }))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let (server, volume) = id.split_once(':').unwrap_or((id, ""));
        let path = format!("servers/{server}/os-volume_attachments/{volume}");
        let request = ServiceRequest::delete(Service::Compute, path);
        let response = call.cloud.execute(call.ctx, request).await?;
        if response.status == StatusCode::BAD_REQUEST {
            return Err(busy_error(&response));
        }
        response.into_optional_body().map(drop)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (server, volume) = id.split_once(':').unwrap_or((id, ""));
        let volume = call.cloud.read(&VOLUMES, volume).await?;
        let is_this = |volume: &Value| {
            // Treat an attachment that is still in progress as existing. The volume does not list
            // the server among its attachments yet, so the only sign is the volume's status.
            is_attached_to(volume, server)
                || matches!(volume["status"].as_str(), Some("attaching" | "reserved"))
        };
        Ok(volume.filter(is_this).map(|mut volume| {
            volume["id"] = id.into();
            volume
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = properties.ok_or_else(|| {
            Failure::cannot_tell(
                "cannot look up the volume attachment because its server and volume are unknown; \
             check whether it exists, then run `anneal resource resolve`",
            )
        })?;
        let (server, volume) = server_and_volume(call, properties).await?;
        let id = format!("{server}:{volume}");
        Ok(self.read(call, &id).await?.map(|_| id))
    }

    fn observed_value(&self, _object: &Value, _property: &str) -> Option<Value> {
        None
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
