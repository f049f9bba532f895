//! Import of a server: compares it with the template, and records which interfaces are declared.

use anneal_provider_core::{Failure, Values};
use serde_json::{Value, json};

use super::block_device::declared_volumes;
use super::interfaces::{DECLARED, interfaces};
use super::networks::{PORTS, needs_implicit_port};
use super::selector::{Matching, selectors};
use super::server::{Server, metadata};
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::object::compare::{Comparison, Mismatch, by_fields, if_resolved, mismatch, missing};
use crate::object::descriptor::{id, resolve_ids, string_set};
use crate::object::tag::{TagLocation, format_tag};
use crate::object::{Call, ObjectRecord};

/// Key in [`ObjectRecord::own`] for the ports that were imported as part of a server, and have no
/// port resource of their own. The value maps each port ID to its `port_extra_properties`.
///
/// These ports have no ownership tag at first. The first change to `networks` tags them and removes
/// this key.
pub(super) const PORTS_KEY: &str = "imported_ports";

/// During an import, Anneal adds this field to the server's JSON to list the ports that are
/// imported with the server. The list is later persisted under [`PORTS_KEY`].
pub(super) const PORTS_NOTE: &str = "anneal:imported_ports";

/// Compares one property of a server.
pub(super) async fn compare(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    name: &str,
) -> Comparison {
    let Some(declared) = properties.get(name).filter(|value| **value != "") else {
        return Ok(None);
    };
    Ok(match name {
        "flavor" | "image" => {
            let named = if name == "flavor" {
                ReferenceKind::Flavor
            } else {
                ReferenceKind::Image
            };
            mismatch(
                name,
                &resolve_ids(call, named, declared).await?,
                &server[name]["id"],
            )
        }
        "metadata" => {
            let desired = TagLocation::Metadata.strip(name, &metadata(call, properties, None));
            mismatch(name, &desired, &server[name])
        }
        "networks" => {
            let selectors = selectors(call, properties).await?;
            let mut matching = Matching::new(&selectors, interfaces(call, id(server)?).await?);
            matching.assign(|_, _| true);
            let is_incomplete = matching.open().next().is_some();
            is_incomplete.then(|| Mismatch {
                desired: declared.clone(),
                found: super::addresses::fixed_addresses(server),
            })
        }
        "tags" => {
            let request =
                ServiceRequest::get(Service::Compute, format!("servers/{}/tags", id(server)?));
            let response = call
                .send(request.with_version(super::server::TAGS_VERSION))
                .await?;
            missing(
                &string_set(Some(declared)),
                &string_set(response.get("tags")),
            )
        }
        "block_device_mapping" | "block_device_mapping_v2" => {
            let only = Values::from_iter([(name.to_owned(), declared.clone())]);
            let wanted = declared_volumes(call, &only).await?;
            let attached = super::block_device::attached_volumes(server);
            attached.and_then(|attached| missing(&wanted, &attached))
        }
        // Do not compare this property, because the cloud may force a config drive on every server.
        "config_drive" => None,
        _ => by_fields(&Server, call, server, properties, name).await?,
    })
}

/// Writes this instance's ownership tag to the ports that Anneal originally created for an imported
/// server.
///
/// Those ports are recognized by having the same tag as the server, so call this function before
/// changing the server's tag.
pub(super) async fn tag_ports(call: &Call<'_>, server: &Value) -> Result<(), Failure> {
    let previous = TagLocation::Metadata.instance_on(server);
    let Some(previous) = previous.filter(|it| *it != call.ctx.instance_id) else {
        return Ok(());
    };
    let attached = format!("device_id={}", url_encode(id(server)?));
    for port in call.cloud.list(&PORTS, &attached).await? {
        if TagLocation::Description.instance_on(&port) == Some(previous) {
            let body = json!({ "port": { "description": format_tag(call.ctx) } });
            let path = PORTS.object_path(id(&port)?);
            call.send(ServiceRequest::put(Service::Network, path, &body))
                .await?;
        }
    }
    Ok(())
}

/// Records which interfaces of an imported server match the template, and which of their ports
/// belong to the server rather than to a port resource. Any other interface is assumed to have been
/// added by the operator, and is never detached.
pub(super) async fn annotate(
    call: &Call<'_>,
    server: &mut Value,
    properties: &Values,
) -> Result<(), Failure> {
    let selectors = if_resolved(selectors(call, properties).await)?.unwrap_or_default();
    let mut matching = Matching::new(&selectors, interfaces(call, id(server)?).await?);
    matching.assign(|_, _| true);
    let (mut declared, mut ports) = (Vec::new(), Values::new());
    for (selector, interface) in matching.pairs() {
        declared.push(interface["mac_addr"].clone());
        if let Some(port) = interface["port_id"].as_str()
            && needs_implicit_port(&selector.entry)
        {
            let extra = selector.entry.get("port_extra_properties").cloned();
            ports.insert(port.to_owned(), extra.unwrap_or_else(|| json!({})));
        }
    }
    server[DECLARED] = declared.into();
    if !ports.is_empty() {
        server[PORTS_NOTE] = ports.into();
    }
    Ok(())
}

/// Returns the ports that were imported as part of this server. Skips ports that were deleted, and
/// ports whose ownership tag now names another instance in this cluster.
pub(super) async fn imported_ports(
    call: &Call<'_>,
    record: &ObjectRecord,
) -> Result<Vec<Value>, Failure> {
    let is_claimed = |port: &Value| {
        let owner = TagLocation::Description.instance_on(port);
        owner.is_some_and(|it| it != call.ctx.instance_id && !call.ctx.is_of_another_cluster(it))
    };
    let mut ports = Vec::new();
    for port in record.own[PORTS_KEY]
        .as_object()
        .into_iter()
        .flat_map(Values::keys)
    {
        let port = call.cloud.read(&PORTS, port).await?;
        ports.extend(port.filter(|port| !is_claimed(port)));
    }
    Ok(ports)
}

/// Deletes the ports that were imported together with a server, after that server has been deleted.
/// Skips ports that another device now uses.
pub(super) async fn delete_ports(call: &Call<'_>, record: &ObjectRecord) -> Result<(), Failure> {
    for port in imported_ports(call, record).await? {
        if port["device_id"] == "" {
            let request = ServiceRequest::delete(Service::Network, PORTS.object_path(id(&port)?));
            call.cloud
                .execute(call.ctx, request)
                .await?
                .into_optional_body()?;
        }
    }
    Ok(())
}
