//! Replacement of a server in Heat's order: the old server gives up its ports, and is deleted only
//! after its successor is active.

use anneal_provider::{Failure, HandoverStep, Values};
use serde_json::{Value, json};

use super::block_device::{attached_volumes, declared_volumes};
use super::interfaces::{self, detach, interfaces, join_addresses};
use super::ports::implicit_ports;
use super::selector::{Matching, selectors};
use super::server::Server;
use crate::cinder::version_for;
use crate::cloud::Service;
use crate::exchange::Ask;
use crate::flow::Predecessor;
use crate::flow::compare::if_resolved;
use crate::mark::Mark;
use crate::object::{Call, ResourceType};

/// `delete_on_termination` of an attached volume can be changed since this microversion.
const MUTABLE_ATTACHMENTS: &str = "2.85";

/// Carries out one step on the old server.
pub(super) async fn step(
    call: &Call<'_>,
    old: &Predecessor<'_>,
    step: HandoverStep<'_>,
) -> Result<(), Failure> {
    let Some(server) = old.read(call, &Server).await? else {
        return Ok(());
    };
    match step {
        HandoverStep::Release { successor } => release(call, old, &server, successor).await,
        HandoverStep::Restore => restore(call, old, &server).await,
        HandoverStep::Preserve => preserve(call, old).await,
        _ => Ok(()),
    }
}

async fn release(
    call: &Call<'_>,
    old: &Predecessor<'_>,
    server: &Value,
    successor: &Values,
) -> Result<(), Failure> {
    // A server that never booted holds no data, and Nova detaches nothing from a server in ERROR.
    if !old.kept.whole && server["status"] == "ERROR" && Mark::Metadata.is_on(call.ctx, server) {
        Server.delete(call, old.id, Some(old.kept)).await?;
        if let Some(status) = &Server.object().status {
            status.gone(call, &Server, old.id).await?;
        }
        return Server.sweep(call, Some(old.kept)).await;
    }
    refuse_attached_volumes(call, old, server, successor).await?;
    let selectors = selectors(call, successor).await?;
    if !selectors.iter().any(|selector| selector.is_exclusive()) {
        return Ok(());
    }
    let mut held = interfaces(call, old.id).await?;
    held.retain(|interface| selectors.iter().any(|it| it.is_blocked_by(interface)));
    // An implicit port keeps its address until it is deleted.
    let mut implicit = implicit_ports(call, old.kept).await?;
    implicit.retain(|port| !selectors.iter().any(|it| it.port == port["id"]));
    detach(call, old.id, &held, &implicit).await
}

/// Nova cannot detach a boot volume, and Heat moves no other volume either.
async fn refuse_attached_volumes(
    call: &Call<'_>,
    old: &Predecessor<'_>,
    server: &Value,
    successor: &Values,
) -> Result<(), Failure> {
    let attached = match attached_volumes(server) {
        Some(attached) => attached,
        None => {
            let declared = if_resolved(declared_volumes(call, old.properties).await)?;
            declared.unwrap_or_default().into_keys().collect()
        }
    };
    for volume in declared_volumes(call, successor).await?.into_keys() {
        let is_multiattach = version_for(call, &volume).await?.is_some();
        if attached.contains(&volume) && !is_multiattach {
            return Err(Failure::refused(format!(
                "the replacement needs volume {volume}, which is attached to the old server {}. Both \
                 were left untouched. Revert the change, or set `replacement_policy: delete_first` \
                 to delete the old server first and keep the volume",
                old.id
            )));
        }
    }
    Ok(())
}

async fn restore(call: &Call<'_>, old: &Predecessor<'_>, server: &Value) -> Result<(), Failure> {
    let selectors = selectors(call, old.properties).await?;
    let mut matching = Matching::new(&selectors, interfaces(call, old.id).await?);
    matching.assign(|_, _| true);
    if matching.open().next().is_some() {
        interfaces::change(call, server, old.properties, old.kept).await?;
    }
    join_addresses(call, server, old.properties, None).await?;
    Ok(())
}

/// Keeps Nova from deleting the volumes that the template names, since the successor needs them.
async fn preserve(call: &Call<'_>, old: &Predecessor<'_>) -> Result<(), Failure> {
    for (volume, is_deleted) in declared_volumes(call, old.properties).await? {
        if is_deleted {
            let attachment = json!({ "volumeId": volume, "delete_on_termination": false });
            let body = json!({ "volumeAttachment": attachment });
            let path = format!("servers/{}/os-volume_attachments/{volume}", old.id);
            let request = Ask::put(Service::Compute, path, &body).at(MUTABLE_ATTACHMENTS);
            call.cloud.ask(call.ctx, request).await?.found()?;
        }
    }
    Ok(())
}
