//! Replaces a server in the same order as Heat: the old server releases its ports first, and is
//! deleted only after the new server is active.

use anneal_provider_core::{Failure, HandoverStep, Values};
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

/// Performs the old server's part in a replacement. Depending on `step`, releases the ports that
/// the new server needs, reattaches them after a failure, or protects volumes from deletion. Does
/// nothing if the old server no longer exists.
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
    // Nova cannot detach ports from a server in `ERROR`. If the server never booted, it holds no
    // data, so free its ports by deleting it.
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

/// Fails if the new server, whose properties are `successor`, needs a volume that is still attached
/// to the old server.
///
/// Anneal does not move volumes between servers. For a boot volume, Nova does not allow it. For
/// other volumes, this matches Heat's behavior.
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
/// Never detaches an interface, even if it matches nothing in the old properties. For example, a
/// network name in those properties may resolve to a different network by now, while the interface
/// is still correct.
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
