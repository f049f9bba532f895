//! Replaces a server in the same order as Heat: the old server releases its ports first, and is
//! deleted only after the new server is active.

use anneal_provider::{Failure, HandoverStep, Values};
use serde_json::Value;

use super::block_device::{attached_volumes, declared_volumes};
use super::interfaces::{associate_if_unused, attach_all, detach, interfaces};
use super::ports::implicit_ports;
use super::selector::{Matching, selectors};
use super::server::Server;
use super::termination;
use crate::cinder::attach_version;
use crate::object::Predecessor;
use crate::object::compare::if_resolved;
use crate::object::tag::TagLocation;
use crate::object::{Call, ResourceType};

/// Runs `step` on a server that is being replaced. For example, a step releases the ports that the
/// new server needs, or reattaches them after a failed replacement. Does nothing if the old server
/// no longer exists.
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
        HandoverStep::Restore => restore(call, old).await,
        HandoverStep::Preserve => {
            termination::preserve(call, old.id, &termination::declared(old.properties)).await
        }
        _ => Ok(()),
    }
}

async fn release(
    call: &Call<'_>,
    old: &Predecessor<'_>,
    server: &Value,
    successor: &Values,
) -> Result<(), Failure> {
    // A server that never booted holds no data, and Nova cannot detach ports from a server in
    // `ERROR`, so delete the server instead.
    if !old.kept.whole
        && server["status"] == "ERROR"
        && TagLocation::Metadata.is_on(call.ctx, server)
    {
        Server.delete(call, old.id, Some(old.kept)).await?;
        if let Some(status) = &Server.descriptor().status {
            status.wait_deleted(call, &Server, old.id).await?;
        }
        return Server.clean_up(call, Some(old.kept)).await;
    }
    refuse_attached_volumes(call, old, server, successor).await?;
    let selectors = selectors(call, successor).await?;
    if !selectors.iter().any(|selector| selector.is_exclusive()) {
        return Ok(());
    }
    let mut held = interfaces(call, old.id).await?;
    held.retain(|interface| selectors.iter().any(|it| it.is_blocked_by(interface)));
    // Detaching a port does not free its address, so also delete the implicit ports (those that
    // Anneal created for the old server). Keep any port that the new server refers to by ID.
    let mut implicit = implicit_ports(call, old.kept).await?;
    implicit.retain(|port| !selectors.iter().any(|it| it.port == port["id"]));
    detach(call, old.id, &held, &implicit).await
}

/// Fails if the replacement server, whose properties are `successor`, needs a volume that is still
/// attached to the old server. Volumes are never moved: Nova cannot detach a boot volume, and Heat
/// does not move other volumes either.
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
            declared.unwrap_or_default()
        }
    };
    for volume in declared_volumes(call, successor).await? {
        let is_multiattach = attach_version(call, &volume).await?.is_some();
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

/// After a failed replacement, gives the old server back the ports and addresses that [`release`]
/// may have taken away.
///
/// Interfaces are only attached, never detached. A name in the old properties may now refer to
/// another object, so a valid interface could look undeclared.
async fn restore(call: &Call<'_>, old: &Predecessor<'_>) -> Result<(), Failure> {
    let selectors = selectors(call, old.properties).await?;
    let matched = async || {
        let mut matching = Matching::new(&selectors, interfaces(call, old.id).await?);
        matching.assign(|_, _| true);
        Ok::<_, Failure>(matching)
    };
    let mut matching = matched().await?;
    let released = matching.open().filter(|selector| selector.is_exclusive());
    let released: Vec<Value> = released.map(|it| it.entry.clone().into()).collect();
    if !released.is_empty() {
        let mut properties = old.properties.clone();
        properties.insert("networks".to_owned(), released.into());
        attach_all(call, old.id, &properties).await?;
        matching = matched().await?;
    }
    for (selector, interface) in selectors.iter().zip(&matching.assigned) {
        let address = selector.entry.get("floating_ip").and_then(Value::as_str);
        if let (Some(address), Some(interface)) = (address, interface) {
            associate_if_unused(call, address, &interface["port_id"]).await?;
        }
    }
    Ok(())
}
