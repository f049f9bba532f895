//! `OS::Cinder::VolumeAttachment`: a volume at a server. Known as `SERVER:VOLUME`, and found by that.

use anneal_provider::{Failure, FailureClass, OnChange, TypeSchema, Values};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Value, json};

use super::{VOLUMES, version_for};
use crate::cloud::Service;
use crate::cloud::exchange::{Answer, Ask};
use crate::cloud::find::Named;
use crate::flow::{link_id, names_only};
use crate::object::Leftovers;
use crate::object::mark::Mark;
use crate::object::row::{Object, ids};
use crate::object::status::Status;
use crate::object::{Call, Kept, ResourceType};

const ATTACHMENT: Object = Object {
    type_name: "OS::Cinder::VolumeAttachment",
    collection: VOLUMES,
    mark: Mark::None,
    status: Some(Status {
        field: "status",
        ready: &["in-use"],
        failed: &["error", "error_attaching", "error_detaching"],
        lingers: true,
    }),
    fields: &[],
    attributes: &[],
};

/// A volume at a server.
pub(super) struct VolumeAttachment;

async fn joined(call: &Call<'_>, properties: &Values) -> Result<(String, String), Failure> {
    let text = |value: Value| value.as_str().unwrap_or_default().to_owned();
    let of = |name: &str| properties.get(name).cloned().unwrap_or_default();
    let server = ids(call, Named::Server, &of("instance_uuid")).await?;
    let volume = ids(call, Named::Volume, &of("volume_id")).await?;
    Ok((text(server), text(volume)))
}

fn is_at(volume: &Value, server: &str) -> bool {
    let attachments = volume["attachments"].as_array().into_iter().flatten();
    attachments
        .into_iter()
        .any(|attachment| attachment["server_id"] == server)
}

/// Of the servers that share a volume one at a time gets or loses it: the others are refused until that is done.
fn busy(answer: &Answer) -> Failure {
    Failure::nothing_done(FailureClass::Transient, answer.failure().message)
}

#[async_trait]
impl ResourceType for VolumeAttachment {
    fn object(&self) -> &Object {
        &ATTACHMENT
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        // A volume moves from server to server: it leaves the one first.
        schema.may_share_name = true;
        for property in &mut schema.properties {
            property.update = OnChange::Replace;
        }
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let (server, volume) = joined(call, properties).await?;
        let mut attachment = json!({ "volumeId": volume });
        if let Some(device) = properties.get("mountpoint").filter(|device| **device != "") {
            attachment["device"] = device.clone();
        }
        let body = json!({ "volumeAttachment": attachment });
        let path = format!("servers/{server}/os-volume_attachments");
        let version = version_for(call, &volume).await?;
        let ask = Ask::post(Service::Compute, path, &body);
        let answer = call.cloud.ask(call.ctx, Ask { version, ..ask }).await?;
        if version.is_some() && answer.status == StatusCode::BAD_REQUEST {
            return Err(busy(&answer));
        }
        answer.done()?;
        Ok(json!({ "id": format!("{server}:{volume}"), "status": "attaching" }))
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let (server, volume) = id.split_once(':').unwrap_or((id, ""));
        let path = format!("servers/{server}/os-volume_attachments/{volume}");
        let ask = Ask::delete(Service::Compute, path);
        let answer = call.cloud.ask(call.ctx, ask).await?;
        if answer.status == StatusCode::BAD_REQUEST {
            return Err(busy(&answer));
        }
        answer.found().map(drop)
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let (server, volume) = id.split_once(':').unwrap_or((id, ""));
        let volume = call.cloud.look(&VOLUMES, volume).await?;
        let is_this = |volume: &Value| {
            // On its way there it is at no server yet.
            is_at(volume, server)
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
            Failure::cannot_tell("which volume was to go to which server is not known any more: look, and say whether it is there")
        })?;
        let (server, volume) = joined(call, properties).await?;
        let id = format!("{server}:{volume}");
        Ok(self.look(call, &id).await?.map(|_| id))
    }

    fn seen(&self, _object: &Value, _property: &str) -> Option<Value> {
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
