//! Ports, volumes and security groups that a server gets and loses while it runs.

use serde_json::{Value, json};

use super::{
    actions::ready,
    boot::{plug, wish_for},
    refusal::{bad, checked, nothing_there, refused},
    server::{Disk, Server},
};
use crate::{
    call::{Answer, Call, Outcome, Who, told},
    table::{items, text},
    world::{World, volume},
};

/// States in which a server can get and lose things.
const CALM: [&str; 4] = ["active", "paused", "stopped", "suspended"];

impl Server {
    /// The name of the next disk.
    pub(super) fn next_device(&self) -> String {
        let first = if self.image.is_some() { 'b' } else { 'a' };
        let mut names = (first..='z').map(|letter| format!("/dev/vd{letter}"));
        let free = names.find(|name| !self.disks.iter().any(|disk| disk.device == *name));
        free.unwrap_or_else(|| "/dev/vdz".to_owned())
    }
}

fn interface(call: &Call, port: &Value) -> Value {
    let mut shown = json!({
        "port_id": port["id"], "net_id": port["network_id"], "mac_addr": port["mac_address"], "port_state": port["status"],
        "fixed_ips": port["fixed_ips"],
    });
    if call.version >= 70 {
        shown["tag"] = Value::Null;
    }
    shown
}

pub(super) fn interfaces(world: &mut World, call: &Call, id: &str, port: Option<&str>) -> Outcome {
    match (call.method.as_str(), port) {
        ("GET", None) => {
            let ports = world.network.ports_of(id).map(|port| interface(call, port));
            told("interfaceAttachments", ports.collect::<Value>())
        }
        ("GET", Some(wanted)) => {
            let port = world.network.ports_of(id).find(|port| port["id"] == wanted);
            let missing = || {
                refused(
                    404,
                    format!("Instance {id} does not have a port with id {wanted}"),
                )
            };
            told(
                "interfaceAttachment",
                interface(call, port.ok_or_else(missing)?),
            )
        }
        ("POST", None) => {
            let said = &call.body["interfaceAttachment"];
            let (port, network) = (said["port_id"].as_str(), said["net_id"].as_str());
            if port.is_some() && network.is_some() {
                return Err(bad("Must not input both network_id and port_id"));
            }
            let ip = said["fixed_ips"][0]["ip_address"].as_str();
            if ip.is_some() && network.is_none() {
                return Err(bad("Must input network_id when request IP address"));
            }
            ready(world, id, "attach_interface", &CALM)?;
            let port = add_interface(world, &call.who, id, port, network, ip)?;
            let port = world.network.get("ports", &call.who, &port)?;
            told("interfaceAttachment", interface(call, &port))
        }
        ("DELETE", Some(port)) => {
            ready(world, id, "detach_interface", &CALM)?;
            // Nova answers before it looks whether the port is the server's at all.
            if !world.network.ports_of(id).any(|one| one["id"] == port) {
                return Ok(Answer::empty(202));
            }

            let (id, port) = (id.to_owned(), port.to_owned());
            world.later(1, move |world| {
                let server = world.compute.servers.get_mut(&id);
                let own = server.is_some_and(|server| server.own_ports.remove(&port));
                world.network.unplug(&port, own);
            });
            Ok(Answer::empty(202))
        }
        _ => Err(nothing_there()),
    }
}

fn add_interface(
    world: &mut World,
    who: &Who,
    id: &str,
    port: Option<&str>,
    network: Option<&str>,
    ip: Option<&str>,
) -> Result<String, Box<Answer>> {
    if let Some(port) = port {
        let found = world.network.get("ports", who, port);
        let found =
            found.map_err(|_| refused(404, format!("Port id {port} could not be found.")))?;
        if !text(&found["device_id"]).is_empty() {
            return Err(refused(409, format!("Port {port} is still in use.")));
        }
    }
    let own = world.network.networks_for_servers(who);
    let network = match (port, network, own.as_slice()) {
        (Some(_), ..) => "",
        (None, Some(network), _) => {
            let found = world.network.get("networks", who, network);
            found.map_err(|_| refused(404, format!("Network {network} could not be found.")))?;
            network
        }
        (None, None, [one]) => one,
        (None, None, _) => {
            return Err(refused(
                409,
                "Multiple possible networks found, use a Network ID to be more specific.",
            ));
        }
    };
    plug(world, id, who, &wish_for(port, network, ip), &[])
        .map_err(|refusal| bad(text(&refusal.body["NeutronError"]["message"])))
}

/// A server's ports get or lose a security group.
pub(super) fn security_group(
    world: &mut World,
    call: &Call,
    id: &str,
    name: &str,
    adds: bool,
) -> Result<(), Box<Answer>> {
    let groups = world.network.find_groups(&call.who, name);
    let group = groups.first().ok_or_else(|| {
        let text = format!(
            "Security group {name} is not found for project {}",
            call.who.project
        );
        refused(404, text)
    })?;
    let cloud = Who {
        admin: true,
        ..call.who.clone()
    };
    let ports: Vec<Value> = world.network.ports_of(id).cloned().collect();
    let mut changed = false;
    for port in ports {
        let mut groups = items(&port["security_groups"]).to_vec();
        let had = groups.iter().any(|one| *one == *group);
        groups.retain(|one| *one != *group);
        if adds {
            groups.push(group.clone().into());
        }
        changed |= adds || had;
        let said = json!({ "security_groups": groups });
        world
            .network
            .update("ports", &cloud, text(&port["id"]), &said)?;
    }
    if changed {
        return Ok(());
    }
    let text = format!("Security group {name} not associated with the instance {id}");
    Err(refused(404, text))
}

fn attachment(call: &Call, server: &str, disk: &Disk) -> Value {
    let mut shown = json!({ "volumeId": disk.volume, "serverId": server, "device": disk.device });
    if call.version < 89 {
        shown["id"] = disk.volume.clone().into();
    } else {
        shown["attachment_id"] = disk.attachment.clone().into();
        shown["bdm_uuid"] = disk.attachment.clone().into();
    }
    if call.version >= 70 {
        shown["tag"] = disk.tag.clone();
    }
    if call.version >= 79 {
        shown["delete_on_termination"] = disk.goes_with_server.into();
    }
    shown
}

pub(super) fn volumes(world: &mut World, call: &Call, id: &str, volume: Option<&str>) -> Outcome {
    let Some(server) = world.compute.servers.get(id) else {
        return Err(nothing_there());
    };
    let found = server
        .disks
        .iter()
        .find(|disk| Some(disk.volume.as_str()) == volume);
    match (call.method.as_str(), volume) {
        ("GET", None) => {
            let disks = server.disks.iter().map(|disk| attachment(call, id, disk));
            told("volumeAttachments", disks.collect::<Value>())
        }
        ("POST", None) => add_volume(world, call, id),
        (method, Some(volume)) => {
            let Some(disk) = found.cloned() else {
                let text = match world.volumes.usable(&call.who, volume) {
                    Err(None) if method != "GET" => format!("Volume {volume} could not be found."),
                    _ => format!("Instance {id} is not attached to volume {volume}"),
                };
                return Err(refused(404, text));
            };
            match method {
                "GET" => told("volumeAttachment", attachment(call, id, &disk)),
                "PUT" => {
                    let goes = call.body["volumeAttachment"]["delete_on_termination"] == true;
                    let server = world.compute.servers.get_mut(id);
                    let mut disks = server.into_iter().flat_map(|server| &mut server.disks);
                    if let Some(disk) = disks.find(|disk| disk.volume == volume) {
                        disk.goes_with_server = goes;
                    }
                    Ok(Answer::empty(202))
                }
                "DELETE" => remove_volume(world, id, disk),
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}

/// Older clients know nothing of volumes that several servers have.
pub(super) fn check_version(world: &World, call: &Call, volume: &str) -> Result<(), Box<Answer>> {
    if call.version < 60 && world.volumes.is_shared(volume) {
        let text = "Multiattach volumes are only supported starting with compute API version 2.60.";
        return Err(bad(text));
    }
    Ok(())
}

fn add_volume(world: &mut World, call: &Call, id: &str) -> Outcome {
    let known = ["volumeId", "device", "tag", "delete_on_termination"];
    let known = match call.version {
        79.. => &known,
        49.. => &known[..3],
        _ => &known[..2],
    };
    let said = checked(&call.body, "volumeAttachment", &known[..1], known)?;
    let volume = text(&said["volumeId"]).to_owned();

    ready(world, id, "attach_volume", &CALM)?;
    if let Err(state) = world.volumes.usable(&call.who, &volume) {
        return Err(match state {
            None => refused(404, format!("Volume {volume} could not be found.")),
            Some(state) if state == "in-use" => {
                let users = world.volumes.users(&volume);
                bad(format!(
                    "Invalid volume: volume {volume} is already attached to instances: {users}"
                ))
            }
            Some(state) => volume::not_free(world, &volume, &state),
        });
    }
    check_version(world, call, &volume)?;
    let reserved = volume::reserve(world, &call.who, &volume, id)?;
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Err(nothing_there());
    };
    let disk = Disk {
        device: said["device"]
            .as_str()
            .map_or_else(|| server.next_device(), str::to_owned),
        goes_with_server: said["delete_on_termination"] == true,
        tag: said["tag"].clone(),
        attachment: reserved,
        volume,
    };
    let mut shown = attachment(call, id, &disk);
    if let Some(fields) = shown.as_object_mut() {
        // The newer fields and the missing id are the lists' only.
        fields.shift_remove("attachment_id");
        fields.shift_remove("bdm_uuid");
    }
    shown["id"] = disk.volume.clone().into();
    server.disks.push(disk.clone());
    let id = id.to_owned();
    world.later(1, move |world| {
        volume::attached(world, &disk.volume, &disk.attachment, &id, &disk.device);
    });
    told("volumeAttachment", shown)
}

fn remove_volume(world: &mut World, id: &str, disk: Disk) -> Outcome {
    let server = ready(world, id, "detach_volume", &CALM)?;
    if server.image.is_none()
        && server
            .disks
            .first()
            .is_some_and(|first| first.volume == disk.volume)
    {
        return Err(bad("Cannot detach a root device volume"));
    }
    if world.volumes.status(&disk.volume) != "in-use" {
        return Err(bad(
            "Invalid volume: Invalid input received: Invalid volume: Unable to detach volume. Volume status must be \
             'in-use' and attach_status must be 'attached' to detach. (HTTP 400)",
        ));
    }
    let id = id.to_owned();
    volume::detaching(world, &disk.volume);
    world.later(1, move |world| {
        if let Some(server) = world.compute.servers.get_mut(&id) {
            server.disks.retain(|one| one.volume != disk.volume);
        }
        volume::detach(world, &disk.volume, &disk.attachment);
    });
    Ok(Answer::empty(202))
}
