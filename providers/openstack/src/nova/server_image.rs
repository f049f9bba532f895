//! `OS::Nova::ServerImage`: an image of a server's root disk. Heat has no such type; stack
//! snapshots use it.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{Failure, Values, physical_name};
use async_trait::async_trait;
use serde_json::{Value, json};

use super::SERVERS;
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::listing::Collection;
use crate::cloud::waiting::Poller;
use crate::object::descriptor::{Field, TypeDescriptor, id};
use crate::object::status::Status;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType};

/// First Nova microversion that returns the new image's ID in the response body.
const IMAGE_ID_VERSION: &str = "2.45";

const SERVER_IMAGE: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Nova::ServerImage",
    collection: Collection::plain(Service::Image, "images", "", "images"),
    // Keep the ownership tag out of the image's metadata. If a server boots from this image, any
    // image taken of that server would inherit the tag.
    tag: TagLocation::Name,
    status: Some(Status {
        field: "status",
        ready: &["active", "deactivated"],
        failed: &["killed"],
        deletes_async: false,
    }),
    fields: &[Field::renamed("server_id", "instance_uuid")],
    attributes: &[],
};

pub(super) struct ServerImage;

fn server_id(properties: &Values) -> String {
    let server = properties.get("server_id").and_then(as_text);
    server.unwrap_or_default()
}

#[async_trait]
impl ResourceType for ServerImage {
    fn descriptor(&self) -> &TypeDescriptor {
        &SERVER_IMAGE
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let server = server_id(properties);
        let existing = call.cloud.read(&SERVERS, &server).await?;
        if existing.is_some_and(|existing| !existing["image"].is_object()) {
            // For a server that boots from a volume, Nova would create volume snapshots. These
            // outlive the image and block the deletion of their volumes.
            return Err(Failure::refused(format!(
                "server {server} boots from a volume: back up the volume with OS::Cinder::Backup"
            )));
        }
        let path = format!("servers/{}/action", url_encode(&server));
        let body = json!({ "createImage": { "name": physical_name(call.ctx) } });
        let request = ServiceRequest {
            version: Some(IMAGE_ID_VERSION),
            ..ServiceRequest::post(Service::Compute, path, &body)
        };
        let image = json!({ "id": call.send(request).await?["image_id"] });
        id(&image)?;
        Ok(image)
    }

    /// Waits until Nova has released the server, which happens shortly after the image is active.
    /// Until then, Nova rejects other actions on the server.
    async fn complete(
        &self,
        call: &Call<'_>,
        _object: &Value,
        properties: &Values,
        _changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let is_busy = |server: Value| {
            let task = server["OS-EXT-STS:task_state"].as_str();
            task.is_some_and(|task| task.starts_with("image_"))
        };
        let server = server_id(properties);
        let mut poller = Poller::begin(call.ctx);
        while call
            .cloud
            .read(&SERVERS, &server)
            .await?
            .is_some_and(is_busy)
        {
            poller.pause().await;
        }
        Ok(None)
    }
}
