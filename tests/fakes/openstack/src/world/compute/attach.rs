//! Attaches and detaches the ports, volumes and security groups of an existing server.

use serde_json::{Value, json};

use super::{
    actions::require_state,
    boot::{new_port_request, plug},
    errors::{bad_request, error_response, no_route, validate_body},
    server::{Disk, Server},
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, ok_response},
    table::{items, text},
    world::{World, volume},
};

/// Server states that allow attaching and detaching.
const ATTACHABLE_STATES: [&str; 4] = ["active", "paused", "stopped", "suspended"];

impl Server {
    /// Returns the first unused device name, such as `/dev/vdb`.
    pub(super) fn next_device(&self) -> String {
        let first = if self.image.is_some() { 'b' } else { 'a' };
        let mut names = (first..='z').map(|letter| format!("/dev/vd{letter}"));
        let free = names.find(|name| !self.disks.iter().any(|disk| disk.device == *name));
        free.unwrap_or_else(|| "/dev/vdz".to_owned())
    }
}

fn render_interface(request: &ApiRequest, port: &Value) -> Value {
    let mut rendered = json!({
        "port_id": port["id"], "net_id": port["network_id"], "mac_addr": port["mac_address"], "port_state": port["status"],
        "fixed_ips": port["fixed_ips"],
    });
    if request.version >= 70 {
        rendered["tag"] = Value::Null;
    }
    rendered
}

pub(super) fn handle_interfaces(
    world: &mut World,
    request: &ApiRequest,
    id: &str,
    port: Option<&str>,
) -> ApiResult {
    match (request.method.as_str(), port) {
        ("GET", None) => {
            let ports = world
                .network
                .ports_of(id)
                .map(|port| render_interface(request, port));
            ok_response("interfaceAttachments", ports.collect::<Value>())
        }
        ("GET", Some(wanted)) => {
            let port = world.network.ports_of(id).find(|port| port["id"] == wanted);
            let missing = || {
                error_response(
                    404,
                    format!("Instance {id} does not have a port with id {wanted}"),
                )
            };
            ok_response(
                "interfaceAttachment",
                render_interface(request, port.ok_or_else(missing)?),
            )
        }
        ("POST", None) => {
            let spec = &request.body["interfaceAttachment"];
            let (port, network) = (spec["port_id"].as_str(), spec["net_id"].as_str());
            if port.is_some() && network.is_some() {
                return Err(bad_request("Must not input both network_id and port_id"));
            }
            let ip = spec["fixed_ips"][0]["ip_address"].as_str();
            if ip.is_some() && network.is_none() {
                return Err(bad_request("Must input network_id when request IP address"));
            }
            require_state(world, id, "attach_interface", &ATTACHABLE_STATES)?;
            let port = add_interface(world, &request.caller, id, port, network, ip)?;
            let port = world.network.get("ports", &request.caller, &port)?;
            ok_response("interfaceAttachment", render_interface(request, &port))
        }
        ("DELETE", Some(port)) => {
            require_state(world, id, "detach_interface", &ATTACHABLE_STATES)?;
            // Real Nova accepts the request before checking that the port belongs to the server. So
            // return 202 for an unrelated port too, and detach nothing.
            if !world.network.ports_of(id).any(|item| item["id"] == port) {
                return Ok(ApiResponse::empty(202));
            }

            let (id, port) = (id.to_owned(), port.to_owned());
            world.schedule(1, move |world| {
                let server = world.compute.servers.get_mut(&id);
                let created_by_nova = server.is_some_and(|server| server.own_ports.remove(&port));
                world.network.unplug(&port, created_by_nova);
            });
            Ok(ApiResponse::empty(202))
        }
        _ => Err(no_route()),
    }
}

fn add_interface(
    world: &mut World,
    caller: &Caller,
    id: &str,
    port: Option<&str>,
    network: Option<&str>,
    ip: Option<&str>,
) -> Result<String, Box<ApiResponse>> {
    if let Some(port) = port {
        let found = world.network.get("ports", caller, port);
        let found = found
            .map_err(|_| error_response(404, format!("Port id {port} could not be found.")))?;
        if !text(&found["device_id"]).is_empty() {
            return Err(error_response(409, format!("Port {port} is still in use.")));
        }
    }
    let candidates = world.network.networks_for_servers(caller);
    let network = match (port, network, candidates.as_slice()) {
        (Some(_), ..) => "",
        (None, Some(network), _) => {
            let found = world.network.get("networks", caller, network);
            found.map_err(|_| {
                error_response(404, format!("Network {network} could not be found."))
            })?;
            network
        }
        (None, None, [item]) => item,
        (None, None, _) => {
            return Err(error_response(
                409,
                "Multiple possible networks found, use a Network ID to be more specific.",
            ));
        }
    };
    plug(world, id, caller, &new_port_request(port, network, ip), &[])
        .map_err(|error| bad_request(text(&error.body["NeutronError"]["message"])))
}

/// Adds a security group to all ports of a server, or removes the group if `adds` is false.
pub(super) fn change_security_group(
    world: &mut World,
    request: &ApiRequest,
    id: &str,
    name: &str,
    adds: bool,
) -> Result<(), Box<ApiResponse>> {
    let groups = world.network.find_groups(&request.caller, name);
    let group = groups.first().ok_or_else(|| {
        let text = format!(
            "Security group {name} is not found for project {}",
            request.caller.project
        );
        error_response(404, text)
    })?;
    let admin = Caller {
        admin: true,
        ..request.caller.clone()
    };
    let ports: Vec<Value> = world.network.ports_of(id).cloned().collect();
    let mut changed = false;
    for port in ports {
        let mut groups = items(&port["security_groups"]).to_vec();
        let had = groups.iter().any(|item| *item == *group);
        groups.retain(|item| *item != *group);
        if adds {
            groups.push(group.clone().into());
        }
        changed |= adds || had;
        let spec = json!({ "security_groups": groups });
        world
            .network
            .update("ports", &admin, text(&port["id"]), &spec)?;
    }
    if changed {
        return Ok(());
    }
    let text = format!("Security group {name} not associated with the instance {id}");
    Err(error_response(404, text))
}

fn render_attachment(request: &ApiRequest, server: &str, disk: &Disk) -> Value {
    let mut rendered =
        json!({ "volumeId": disk.volume, "serverId": server, "device": disk.device });
    if request.version < 89 {
        rendered["id"] = disk.volume.clone().into();
    } else {
        rendered["attachment_id"] = disk.attachment.clone().into();
        rendered["bdm_uuid"] = disk.attachment.clone().into();
    }
    if request.version >= 70 {
        rendered["tag"] = disk.tag.clone();
    }
    if request.version >= 79 {
        rendered["delete_on_termination"] = disk.delete_on_termination.into();
    }
    rendered
}

pub(super) fn handle_volumes(
    world: &mut World,
    request: &ApiRequest,
    id: &str,
    volume: Option<&str>,
) -> ApiResult {
    let Some(server) = world.compute.servers.get(id) else {
        return Err(no_route());
    };
    let found = server
        .disks
        .iter()
        .find(|disk| Some(disk.volume.as_str()) == volume);
    match (request.method.as_str(), volume) {
        ("GET", None) => {
            let disks = server
                .disks
                .iter()
                .map(|disk| render_attachment(request, id, disk));
            ok_response("volumeAttachments", disks.collect::<Value>())
        }
        ("POST", None) => add_volume(world, request, id),
        (method, Some(volume)) => {
            let Some(disk) = found.cloned() else {
                let text = match world.volumes.check_attachable(&request.caller, volume) {
                    Err(None) if method != "GET" => format!("Volume {volume} could not be found."),
                    _ => format!("Instance {id} is not attached to volume {volume}"),
                };
                return Err(error_response(404, text));
            };
            match method {
                "GET" => ok_response("volumeAttachment", render_attachment(request, id, &disk)),
                "PUT" => {
                    let delete_on_termination =
                        request.body["volumeAttachment"]["delete_on_termination"] == true;
                    let server = world.compute.servers.get_mut(id);
                    let mut disks = server.into_iter().flat_map(|server| &mut server.disks);
                    if let Some(disk) = disks.find(|disk| disk.volume == volume) {
                        disk.delete_on_termination = delete_on_termination;
                    }
                    Ok(ApiResponse::empty(202))
                }
                "DELETE" => remove_volume(world, id, disk),
                _ => Err(no_route()),
            }
        }
        _ => Err(no_route()),
    }
}

/// Rejects a multiattach volume if the request's microversion is below 2.60.
pub(super) fn check_multiattach_support(
    world: &World,
    request: &ApiRequest,
    volume: &str,
) -> Result<(), Box<ApiResponse>> {
    if request.version < 60 && world.volumes.is_multiattach(volume) {
        let text = "Multiattach volumes are only supported starting with compute API version 2.60.";
        return Err(bad_request(text));
    }
    Ok(())
}

fn add_volume(world: &mut World, request: &ApiRequest, id: &str) -> ApiResult {
    let known = ["volumeId", "device", "tag", "delete_on_termination"];
    let known = match request.version {
        79.. => &known,
        49.. => &known[..3],
        _ => &known[..2],
    };
    let spec = validate_body(&request.body, "volumeAttachment", &known[..1], known)?;
    let volume = text(&spec["volumeId"]).to_owned();

    require_state(world, id, "attach_volume", &ATTACHABLE_STATES)?;
    if let Err(state) = world.volumes.check_attachable(&request.caller, &volume) {
        return Err(match state {
            None => error_response(404, format!("Volume {volume} could not be found.")),
            Some(state) if state == "in-use" => {
                let users = world.volumes.attached_servers(&volume);
                bad_request(format!(
                    "Invalid volume: volume {volume} is already attached to instances: {users}"
                ))
            }
            Some(state) => volume::not_reservable(world, &volume, &state),
        });
    }
    check_multiattach_support(world, request, &volume)?;
    let reserved = volume::reserve(world, &request.caller, &volume, id)?;
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(no_route());
    };
    let disk = Disk {
        device: spec["device"]
            .as_str()
            .map_or_else(|| server.next_device(), str::to_owned),
        delete_on_termination: spec["delete_on_termination"] == true,
        tag: spec["tag"].clone(),
        attachment: reserved,
        volume,
    };
    let mut rendered = render_attachment(request, id, &disk);
    if let Some(fields) = rendered.as_object_mut() {
        // Match real Nova: the response to attaching a volume always has `id`, and never has
        // `attachment_id` or `bdm_uuid`. A `GET` of the attachment differs in these fields.
        fields.shift_remove("attachment_id");
        fields.shift_remove("bdm_uuid");
    }
    rendered["id"] = disk.volume.clone().into();
    server.disks.push(disk.clone());
    let id = id.to_owned();
    world.schedule(1, move |world| {
        volume::complete_attachment(world, &disk.volume, &disk.attachment, &id, &disk.device);
    });
    ok_response("volumeAttachment", rendered)
}

fn remove_volume(world: &mut World, id: &str, disk: Disk) -> ApiResult {
    let server = require_state(world, id, "detach_volume", &ATTACHABLE_STATES)?;
    if server.image.is_none()
        && server
            .disks
            .first()
            .is_some_and(|first| first.volume == disk.volume)
    {
        return Err(bad_request("Cannot detach a root device volume"));
    }
    if world.volumes.status(&disk.volume) != "in-use" {
        return Err(bad_request(
            "Invalid volume: Invalid input received: Invalid volume: Unable to detach volume. Volume status must be \
             'in-use' and attach_status must be 'attached' to detach. (HTTP 400)",
        ));
    }
    let id = id.to_owned();
    volume::begin_detach(world, &disk.volume);
    world.schedule(1, move |world| {
        if let Some(server) = world.compute.servers.get_mut(&id) {
            server.disks.retain(|item| item.volume != disk.volume);
        }
        volume::detach(world, &disk.volume, &disk.attachment);
    });
    Ok(ApiResponse::empty(202))
}
