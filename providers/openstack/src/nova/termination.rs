//! Keeps Nova from deleting a pre-existing volume together with its server. Volumes that Nova
//! created for the server are not protected.
//!
//! Nova deletes a volume if its attachment has the `delete_on_termination` flag. That is a risk in
//! three cases: the flag may differ from the template, Nova acts on the flag even if the server
//! failed to boot, and the volume may belong to another resource.

use anneal_provider_core::value::as_boolean;
use anneal_provider_core::{Failure, ObjectClaim, Values};
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::SERVERS;
use super::block_device::disks;
use crate::cinder::VOLUMES;
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::{ReferenceKind, is_uuid};
use crate::object::compare::if_resolved;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord};

/// First Nova microversion that reports `delete_on_termination` for a server's volumes.
const REPORTED_FLAGS: &str = "2.3";
/// First Nova microversion that can change `delete_on_termination` on an attached volume.
const MUTABLE_ATTACHMENTS: &str = "2.85";

/// Key in [`ObjectRecord::own`] for the pre-existing volumes that a new server attaches. The list
/// protects these volumes if the create fails, and is dropped once the create completes.
const KEY: &str = "volumes";

/// A pre-existing volume that the template attaches to a server.
#[derive(Serialize, Deserialize)]
pub(super) struct DeclaredVolume {
    /// The volume's id or name.
    reference: String,
    delete_on_termination: bool,
}

/// Returns the pre-existing volumes in `block_device_mapping` and `block_device_mapping_v2`.
pub(super) fn declared(properties: &Values) -> Vec<DeclaredVolume> {
    let volume = |disk: &Value| {
        let reference = disk["volume_id"].as_str().filter(|it| !it.is_empty())?;
        Some(DeclaredVolume {
            reference: reference.to_owned(),
            delete_on_termination: as_boolean(&disk["delete_on_termination"]).unwrap_or_default(),
        })
    };
    disks(properties).filter_map(volume).collect()
}

/// Returns the initial [`ObjectRecord::own`] of a server, which lists its pre-existing volumes. If
/// the create fails, the engine stores no properties. This list then tells the cleanup which
/// volumes must not be deleted with the server.
pub(super) fn record(properties: &Values) -> Value {
    json!({ KEY: declared(properties) })
}

/// Returns the pre-existing volumes that must survive the server's deletion. Normally, these are
/// the volumes declared without `delete_on_termination`, and those of other resources. If the
/// server's creation failed, all pre-existing volumes must survive.
pub(super) async fn protected(
    call: &Call<'_>,
    record: &ObjectRecord,
) -> Result<Vec<DeclaredVolume>, Failure> {
    let mut volumes = Vec::new();
    for volume in record.previous.as_ref().map(declared).unwrap_or_default() {
        if !record.whole || !volume.delete_on_termination || is_managed(call, &volume).await? {
            volumes.push(volume);
        }
    }
    if !record.whole
        && let Ok(recorded) = Vec::<DeclaredVolume>::deserialize(&record.own[KEY])
    {
        volumes.extend(recorded);
    }
    Ok(volumes)
}

/// Returns whether the volume belongs to a resource of its own. Only the deletion of that resource
/// may destroy the volume, so that plans, consent, `protect` and `deletion_policy` all apply.
async fn is_managed(call: &Call<'_>, volume: &DeclaredVolume) -> Result<bool, Failure> {
    let resolved = call
        .cloud
        .resolve_name(ReferenceKind::Volume, &volume.reference);
    let Some(id) = if_resolved(resolved.await)? else {
        // The volume may have been renamed, so its owner is unknown.
        return Ok(true);
    };
    Ok(match call.ctx.claim_on("OS::Cinder::Volume", &id) {
        // The volume is about to be deleted anyway. Leave the flag set, because an old Nova cannot
        // clear it.
        ObjectClaim::Released => false,
        // A tag shows that the volume was retained, or belongs to another cluster.
        ObjectClaim::Unclaimed => {
            let found = call.cloud.read(&VOLUMES, &id).await?;
            found.is_some_and(|found| TagLocation::Metadata.instance_on(&found).is_some())
        }
        _ => true,
    })
}

/// Clears `delete_on_termination` on the attachments of these volumes. Fails unless Nova then
/// reports that it would keep all of the volumes.
pub(super) async fn preserve(
    call: &Call<'_>,
    server: &str,
    volumes: &[DeclaredVolume],
) -> Result<(), Failure> {
    let at_risk = volumes_at_risk(call, server, volumes).await?;
    if at_risk.is_empty() {
        return Ok(());
    }
    for volume in at_risk {
        clear_flag(call, server, &volume).await?;
    }
    match volumes_at_risk(call, server, volumes).await?.first() {
        Some(volume) => Err(would_delete(
            server,
            volume,
            "the change had no visible effect",
        )),
        None => Ok(()),
    }
}

/// Returns the IDs of those `volumes` that Nova may delete together with the server.
async fn volumes_at_risk(
    call: &Call<'_>,
    server: &str,
    volumes: &[DeclaredVolume],
) -> Result<Vec<String>, Failure> {
    if volumes.is_empty() {
        return Ok(Vec::new());
    }
    let request = ServiceRequest::get(Service::Compute, SERVERS.object_path(server))
        .with_version(REPORTED_FLAGS);
    let Some(response) = call
        .cloud
        .execute(call.ctx, request)
        .await?
        .into_optional_body()?
    else {
        return Ok(Vec::new());
    };
    let attached = response["server"]["os-extended-volumes:volumes_attached"].as_array();
    let mut at_risk = Vec::new();
    for volume in volumes {
        let id = if_resolved(
            call.cloud
                .resolve_name(ReferenceKind::Volume, &volume.reference)
                .await,
        )?;
        let Some(attached) = attached else {
            at_risk.extend(id.filter(|_| volume.delete_on_termination));
            continue;
        };
        let is_named = |it: &Value| id.as_ref().is_some_and(|id| it["id"] == *id);
        // If no attached volume has the declared name, the volume may have been renamed. Any
        // attachment could then be that volume, so protect all attachments.
        let is_unknown = !is_uuid(&volume.reference) && !attached.iter().any(is_named);
        let is_deleted = |it: &Value| {
            as_boolean(&it["delete_on_termination"]).unwrap_or(volume.delete_on_termination)
        };
        let matching = attached
            .iter()
            .filter(|it| (is_unknown || is_named(it)) && is_deleted(it));
        at_risk.extend(matching.filter_map(|it| Some(it["id"].as_str()?.to_owned())));
    }
    at_risk.sort();
    at_risk.dedup();
    Ok(at_risk)
}

async fn clear_flag(call: &Call<'_>, server: &str, volume: &str) -> Result<(), Failure> {
    let attachment = json!({ "volumeId": volume, "delete_on_termination": false });
    let body = json!({ "volumeAttachment": attachment });
    let path = format!("servers/{server}/os-volume_attachments/{volume}");
    let request =
        ServiceRequest::put(Service::Compute, path, &body).with_version(MUTABLE_ATTACHMENTS);
    let response = call.cloud.execute(call.ctx, request).await?;
    if matches!(
        response.status,
        StatusCode::NOT_ACCEPTABLE | StatusCode::FORBIDDEN
    ) {
        return Err(would_delete(server, volume, &response.message()));
    }
    response.into_optional_body().map(drop)
}

fn would_delete(server: &str, volume: &str, cause: &str) -> Failure {
    Failure::refused(format!(
        "server {server} was not deleted, because Nova would also delete volume {volume} and \
         refuses to clear `delete_on_termination` ({cause}). If the volume is no longer needed, \
         delete the server with `openstack server delete`, then retry"
    ))
}
