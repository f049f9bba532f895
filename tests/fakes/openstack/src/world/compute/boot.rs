//! Builds a new server: allocates its ports and volumes, then starts the server.

use serde_json::{Value, json};

use super::{
    attach,
    errors::{bad_request, error_response, invalid_field},
    server::{Disk, Server},
    servers::release,
};
use crate::{
    api::{ApiRequest, ApiResponse, Caller},
    table::{items, python_repr, text},
    time::now,
    world::{World, volume},
};

/// A requested interface: either an existing port, or a new port on a network.
#[derive(Clone, Debug)]
pub(super) struct PortRequest {
    port: Option<String>,
    network: String,
    ip: Option<String>,
}

/// The validated parts of a create request. The server is built from them one tick later.
#[derive(Clone, Debug)]
pub(super) struct BuildPlan {
    caller: Caller,
    ports: Vec<PortRequest>,
    groups: Vec<String>,
    disks: Vec<Value>,
}

pub(super) fn plan_build(
    world: &World,
    request: &ApiRequest,
    spec: &Value,
    has_image: bool,
) -> Result<BuildPlan, Box<ApiResponse>> {
    let devices = block_devices(spec);
    let boots = devices
        .iter()
        .any(|disk| disk["boot_index"] == 0 || disk["boot_index"] == "0");
    let disks = validate_disks(world, request, &devices)?;

    if !has_image && !boots {
        return Err(bad_request("Missing imageRef attribute"));
    }
    let mut groups = Vec::new();
    for group in items(&spec["security_groups"]) {
        let name = text(&group["name"]);
        if name != "default" {
            match world.network.find_groups(&request.caller, name).as_slice() {
                [item] => groups.push(item.clone()),
                [] => {
                    let text = format!("Unable to find security_group with name or id '{name}'");
                    return Err(bad_request(text));
                }
                _ => {
                    let text = format!(
                        "Multiple security groups found matching '{name}'. Use an ID to be more specific."
                    );
                    return Err(error_response(409, text));
                }
            }
        }
    }
    Ok(BuildPlan {
        caller: request.caller.clone(),
        ports: port_requests(world, request, &spec["networks"])?,
        groups,
        disks,
    })
}

/// Resolves the request's `networks` field to the ports that the server needs.
fn port_requests(
    world: &World,
    request: &ApiRequest,
    spec: &Value,
) -> Result<Vec<PortRequest>, Box<ApiResponse>> {
    let caller = &request.caller;
    match spec {
        Value::String(word) if word == "none" && request.version >= 37 => return Ok(Vec::new()),
        Value::Array(list) if !list.is_empty() && list.iter().all(has_valid_fixed_ip) => {
            return list
                .iter()
                .map(|item| parse_port_request(world, caller, item))
                .collect();
        }
        Value::Null => {}
        Value::Array(list) if list.is_empty() => {}
        Value::String(word) if word == "auto" && request.version >= 37 => {}
        other => {
            let problem = format!(
                "{} is not valid under any of the given schemas",
                python_repr(other)
            );
            return Err(invalid_field("networks", other, &problem));
        }
    }
    let candidates = world.network.networks_for_servers(caller);
    match candidates.as_slice() {
        [] if spec == "auto" => Err(bad_request(
            "Unable to automatically allocate a network for project. Ensure the network exists.",
        )),
        [] => Ok(Vec::new()),
        [item] => Ok(vec![PortRequest {
            port: None,
            network: item.clone(),
            ip: None,
        }]),
        _ => Err(error_response(
            409,
            "Multiple possible networks found, use a Network ID to be more specific.",
        )),
    }
}

/// Returns whether the entry's `fixed_ip` is absent or a valid IP address.
fn has_valid_fixed_ip(spec: &Value) -> bool {
    spec["fixed_ip"]
        .as_str()
        .is_none_or(|ip| ip.parse::<std::net::IpAddr>().is_ok())
}

fn parse_port_request(
    world: &World,
    caller: &Caller,
    spec: &Value,
) -> Result<PortRequest, Box<ApiResponse>> {
    let ip = spec["fixed_ip"].as_str().map(str::to_owned);
    if let Some(id) = spec["port"].as_str() {
        let port = world.network.get("ports", caller, id);
        let port = port.map_err(|_| bad_request(format!("Port id {id} could not be found.")))?;
        if !text(&port["device_id"]).is_empty() {
            return Err(error_response(409, format!("Port {id} is still in use.")));
        }
        let network = text(&port["network_id"]).to_owned();
        return Ok(PortRequest {
            port: Some(id.to_owned()),
            network,
            ip,
        });
    }
    let id = text(&spec["uuid"]);
    let network = world.network.get("networks", caller, id);
    let network = network.map_err(|_| bad_request(format!("Network {id} could not be found.")))?;
    if items(&network["subnets"]).is_empty() {
        return Err(bad_request(format!(
            "Network {id} requires a subnet in order to boot instances on."
        )));
    }
    let holder = ip
        .as_ref()
        .and_then(|ip| Some((ip, world.network.device_with_address(id, ip)?)));
    if let Some((ip, holder)) = holder {
        return Err(bad_request(format!(
            "Fixed IP address {ip} is already in use on instance {holder}."
        )));
    }

    Ok(PortRequest {
        port: None,
        network: id.to_owned(),
        ip,
    })
}

/// Returns the requested block devices, with legacy mappings converted to the
/// `block_device_mapping_v2` format.
fn block_devices(spec: &Value) -> Vec<Value> {
    let mut devices = items(&spec["block_device_mapping_v2"]).to_vec();
    for old in items(&spec["block_device_mapping"]) {
        let (source, id) = match &old["volume_id"] {
            Value::Null => ("snapshot", &old["snapshot_id"]),
            volume => ("volume", volume),
        };
        let first = text(&old["device_name"]).trim_start_matches("/dev/") == "vda";
        devices.push(json!({
            "source_type": source, "destination_type": "volume", "uuid": id, "volume_size": old["volume_size"],
            "device_name": old["device_name"], "delete_on_termination": old["delete_on_termination"],
            "boot_index": first.then_some(0),
        }));
    }
    devices
}

/// Validates the block devices and returns those that are backed by volumes.
fn validate_disks(
    world: &World,
    request: &ApiRequest,
    devices: &[Value],
) -> Result<Vec<Value>, Box<ApiResponse>> {
    let mut disks = Vec::new();
    for disk in devices {
        let (source, id) = (text(&disk["source_type"]), text(&disk["uuid"]));
        let target = disk["destination_type"].as_str();
        let target = target.unwrap_or(if source == "volume" {
            "volume"
        } else {
            "local"
        });
        let known = match source {
            "volume" => world
                .volumes
                .check_attachable(&request.caller, id)
                .map_err(|_| {
                    bad_request(format!(
                        "Block Device Mapping is Invalid: failed to get volume {id}."
                    ))
                }),
            "image" if world.images.0.get(id).is_none() => Err(bad_request(format!(
                "Block Device Mapping is Invalid: failed to get image {id}."
            ))),
            "snapshot" if !world.volumes.has_snapshot(id) => Err(bad_request(format!(
                "Block Device Mapping is Invalid: failed to get snapshot {id}."
            ))),
            _ => Ok(()),
        };
        known?;
        if source == "volume" {
            attach::check_multiattach_support(world, request, id)?;
        }
        if target == "volume" {
            let sized = !disk["volume_size"].is_null();
            if ["image", "blank"].contains(&source) && !sized {
                return Err(bad_request(
                    "Images with destination_type 'volume' need to have a non-zero size specified",
                ));
            }
            disks.push(disk.clone());
        }
    }
    Ok(disks)
}

/// Allocates the server's ports and volumes. Any failure puts the server in `ERROR`.
pub(super) fn prepare(world: &mut World, id: &str, plan: BuildPlan) {
    let Some(server) = world
        .compute
        .servers
        .get(id)
        .filter(|item| item.task == Some("scheduling"))
    else {
        return;
    };
    let name = text(&server.name).to_owned();
    if world
        .failing_servers
        .iter()
        .any(|pattern| pattern.is_match(&name))
    {
        return fail(
            world,
            id,
            "No valid host was found. There are not enough hosts available.",
        );
    }
    for requested_port in &plan.ports {
        if plug(world, id, &plan.caller, requested_port, &plan.groups).is_err() {
            let text = format!(
                "Build of instance {id} aborted: Failed to allocate the network(s), not rescheduling."
            );
            return abort(world, id, &text);
        }
    }
    for disk in &plan.disks {
        if let Err(error) = add_disk(world, id, &plan.caller, disk) {
            let reason = text(&error.body["badRequest"]["message"]).to_owned();
            return abort(
                world,
                id,
                &format!("Build of instance {id} aborted: {reason}"),
            );
        }
    }
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.task = Some("spawning");
    }
    let id = id.to_owned();
    world.schedule(1, move |world| finish_build(world, &id));
}

/// Aborts a build, releasing the ports and volumes allocated so far.
fn abort(world: &mut World, id: &str, message: &str) {
    if let Some(server) = world.compute.servers.get_mut(id) {
        let had = std::mem::take(&mut server.disks);
        let before = Server {
            disks: had,
            ..server.clone()
        };
        release(world, &before);
    }
    fail(world, id, message);
}

pub(super) fn fail(world: &mut World, id: &str, message: &str) {
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.set_state("error", None);
        server.fault = json!({ "code": 500, "created": now(), "message": message, "details": "" });
    }
}

/// Moves the server to `ACTIVE` once its volumes are ready, checking again every tick.
fn finish_build(world: &mut World, id: &str) {
    let Some(server) = world
        .compute
        .servers
        .get(id)
        .filter(|item| item.task == Some("spawning"))
    else {
        return;
    };
    let disks = server.disks.clone();
    let states: Vec<String> = disks
        .iter()
        .map(|disk| world.volumes.status(&disk.volume))
        .collect();
    if let Some(at) = states.iter().position(|state| state.starts_with("error")) {
        let volume = &disks[at].volume;
        let text = format!(
            "Build of instance {id} aborted: Volume {volume} did not finish being created even after we waited 0 seconds or \
             1 attempts. And its status is error."
        );
        return abort(world, id, &text);
    }
    if states
        .iter()
        .any(|state| state == "creating" || state == "downloading")
    {
        let id = id.to_owned();
        return world.schedule(1, move |world| finish_build(world, &id));
    }
    for disk in &disks {
        volume::complete_attachment(world, &disk.volume, &disk.attachment, id, &disk.device);
    }
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.set_state("active", None);
        server.launched = Some(now());
    }
}

/// Attaches a port to a server and returns the port's ID. A port created here is deleted with the
/// server.
pub(super) fn plug(
    world: &mut World,
    id: &str,
    caller: &Caller,
    requested_port: &PortRequest,
    groups: &[String],
) -> Result<String, Box<ApiResponse>> {
    let admin = Caller {
        admin: true,
        ..caller.clone()
    };
    let mut spec =
        json!({ "device_id": id, "device_owner": "compute:nova", "binding:host_id": "mini" });
    if let Some(port) = &requested_port.port {
        world.network.update("ports", &admin, port, &spec)?;
        return Ok(port.clone());
    }
    spec["network_id"] = requested_port.network.clone().into();
    let network = world
        .network
        .get("networks", caller, &requested_port.network)?;
    if !caller.owns(&network) && network["shared"] != true {
        return Err(error_response(
            403,
            "It is not allowed to create an interface on an external network",
        ));
    }
    if let Some(ip) = &requested_port.ip {
        spec["fixed_ips"] = json!([{ "ip_address": ip }]);
    }
    if !groups.is_empty() {
        spec["security_groups"] = json!(groups);
    }
    let port = world.network.create("ports", &admin, &spec)?;
    let port = text(&port["id"]).to_owned();
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.own_ports.insert(port.clone());
    }
    Ok(port)
}

/// Builds a `PortRequest` from the fields of an `os-interface` request.
pub(super) fn new_port_request(port: Option<&str>, network: &str, ip: Option<&str>) -> PortRequest {
    PortRequest {
        port: port.map(str::to_owned),
        network: network.to_owned(),
        ip: ip.map(str::to_owned),
    }
}

/// Reserves a volume for a server, creating the volume first if necessary.
fn add_disk(
    world: &mut World,
    id: &str,
    caller: &Caller,
    spec: &Value,
) -> Result<(), Box<ApiResponse>> {
    let source = text(&spec["source_type"]);
    let volume = if source == "volume" {
        text(&spec["uuid"]).to_owned()
    } else {
        let mut wanted = json!({ "size": spec["volume_size"], "name": "", "description": "" });
        let from = match source {
            "image" => "imageRef",
            "snapshot" => "snapshot_id",
            _ => "",
        };
        if !from.is_empty() {
            wanted[from] = spec["uuid"].clone();
        }
        if !spec["volume_type"].is_null() {
            wanted["volume_type"] = spec["volume_type"].clone();
        }
        let created = volume::create(world, caller, &wanted)?;
        text(&created["id"]).to_owned()
    };
    let attachment = volume::reserve(world, caller, &volume, id)?;
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Ok(());
    };
    let device = spec["device_name"]
        .as_str()
        .map_or_else(|| server.next_device(), str::to_owned);
    server.disks.push(Disk {
        volume,
        attachment,
        device,
        delete_on_termination: spec["delete_on_termination"] == true,
        tag: spec["tag"].clone(),
    });
    Ok(())
}
