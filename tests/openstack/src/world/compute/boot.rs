//! A new server gets its ports and volumes, and runs.

use serde_json::{Value, json};

use super::{
    attach,
    refusal::{bad, invalid, refused},
    server::{Disk, Server},
    servers::release,
};
use crate::{
    call::{Answer, Call, Who},
    table::{items, python, text},
    time::now,
    world::{World, volume},
};

/// A port that is there already, or one to be made on a network.
#[derive(Clone, Debug)]
pub(super) struct Wish {
    port: Option<String>,
    network: String,
    ip: Option<String>,
}

/// What was checked when the call came, and is done a moment later.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    who: Who,
    wishes: Vec<Wish>,
    groups: Vec<String>,
    disks: Vec<Value>,
}

pub(super) fn plan(
    world: &World,
    call: &Call,
    said: &Value,
    has_image: bool,
) -> Result<Plan, Box<Answer>> {
    let devices = devices(said);
    let boots = devices
        .iter()
        .any(|disk| disk["boot_index"] == 0 || disk["boot_index"] == "0");
    let disks = disks(world, call, &devices)?;

    if !has_image && !boots {
        return Err(bad("Missing imageRef attribute"));
    }
    let mut groups = Vec::new();
    for group in items(&said["security_groups"]) {
        let name = text(&group["name"]);
        if name != "default" {
            match world.network.find_groups(&call.who, name).as_slice() {
                [one] => groups.push(one.clone()),
                [] => {
                    let text = format!("Unable to find security_group with name or id '{name}'");
                    return Err(bad(text));
                }
                _ => {
                    let text = format!(
                        "Multiple security groups found matching '{name}'. Use an ID to be more specific."
                    );
                    return Err(refused(409, text));
                }
            }
        }
    }
    Ok(Plan {
        who: call.who.clone(),
        wishes: wishes(world, call, &said["networks"])?,
        groups,
        disks,
    })
}

/// The ports that a server shall have.
fn wishes(world: &World, call: &Call, said: &Value) -> Result<Vec<Wish>, Box<Answer>> {
    let who = &call.who;
    match said {
        Value::String(word) if word == "none" && call.version >= 37 => return Ok(Vec::new()),
        Value::Array(list) if !list.is_empty() && list.iter().all(addressed) => {
            return list.iter().map(|one| wish(world, who, one)).collect();
        }
        Value::Null => {}
        Value::Array(list) if list.is_empty() => {}
        Value::String(word) if word == "auto" && call.version >= 37 => {}
        other => {
            let problem = format!(
                "{} is not valid under any of the given schemas",
                python(other)
            );
            return Err(invalid("networks", other, &problem));
        }
    }
    let own = world.network.networks_for_servers(who);
    match own.as_slice() {
        [] if said == "auto" => Err(bad(
            "Unable to automatically allocate a network for project. Ensure the network exists.",
        )),
        [] => Ok(Vec::new()),
        [one] => Ok(vec![Wish {
            port: None,
            network: one.clone(),
            ip: None,
        }]),
        _ => Err(refused(
            409,
            "Multiple possible networks found, use a Network ID to be more specific.",
        )),
    }
}

/// Whether the address that an entry may ask for is one.
fn addressed(said: &Value) -> bool {
    said["fixed_ip"]
        .as_str()
        .is_none_or(|ip| ip.parse::<std::net::IpAddr>().is_ok())
}

fn wish(world: &World, who: &Who, said: &Value) -> Result<Wish, Box<Answer>> {
    let ip = said["fixed_ip"].as_str().map(str::to_owned);
    if let Some(id) = said["port"].as_str() {
        let port = world.network.get("ports", who, id);
        let port = port.map_err(|_| bad(format!("Port id {id} could not be found.")))?;
        if !text(&port["device_id"]).is_empty() {
            return Err(refused(409, format!("Port {id} is still in use.")));
        }
        let network = text(&port["network_id"]).to_owned();
        return Ok(Wish {
            port: Some(id.to_owned()),
            network,
            ip,
        });
    }
    let id = text(&said["uuid"]);
    let network = world.network.get("networks", who, id);
    let network = network.map_err(|_| bad(format!("Network {id} could not be found.")))?;
    if items(&network["subnets"]).is_empty() {
        return Err(bad(format!(
            "Network {id} requires a subnet in order to boot instances on."
        )));
    }
    let holder = ip
        .as_ref()
        .and_then(|ip| Some((ip, world.network.holder(id, ip)?)));
    if let Some((ip, holder)) = holder {
        return Err(bad(format!(
            "Fixed IP address {ip} is already in use on instance {holder}."
        )));
    }

    Ok(Wish {
        port: None,
        network: id.to_owned(),
        ip,
    })
}

/// The block devices that were asked for; those said in the old way in the newer one.
fn devices(said: &Value) -> Vec<Value> {
    let mut devices = items(&said["block_device_mapping_v2"]).to_vec();
    for old in items(&said["block_device_mapping"]) {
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

/// The volumes that a server shall have.
fn disks(world: &World, call: &Call, devices: &[Value]) -> Result<Vec<Value>, Box<Answer>> {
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
            "volume" => world.volumes.usable(&call.who, id).map_err(|_| {
                bad(format!(
                    "Block Device Mapping is Invalid: failed to get volume {id}."
                ))
            }),
            "image" if world.images.0.get(id).is_none() => Err(bad(format!(
                "Block Device Mapping is Invalid: failed to get image {id}."
            ))),
            "snapshot" if !world.volumes.has_snapshot(id) => Err(bad(format!(
                "Block Device Mapping is Invalid: failed to get snapshot {id}."
            ))),
            _ => Ok(()),
        };
        known?;
        if source == "volume" {
            attach::check_version(world, call, id)?;
        }
        if target == "volume" {
            let sized = !disk["volume_size"].is_null();
            if ["image", "blank"].contains(&source) && !sized {
                return Err(bad(
                    "Images with destination_type 'volume' need to have a non-zero size specified",
                ));
            }
            disks.push(disk.clone());
        }
    }
    Ok(disks)
}

/// Ports and volumes are made. What can't be had ends the server in ERROR.
pub(super) fn prepare(world: &mut World, id: &str, plan: Plan) {
    let Some(server) = world
        .compute
        .servers
        .get(id)
        .filter(|one| one.task == Some("scheduling"))
    else {
        return;
    };
    let name = text(&server.name).to_owned();
    if world.failing.iter().any(|pattern| pattern.is_match(&name)) {
        return fail(
            world,
            id,
            "No valid host was found. There are not enough hosts available.",
        );
    }
    for wish in &plan.wishes {
        if plug(world, id, &plan.who, wish, &plan.groups).is_err() {
            let text = format!(
                "Build of instance {id} aborted: Failed to allocate the network(s), not rescheduling."
            );
            return abort(world, id, &text);
        }
    }
    for disk in &plan.disks {
        if let Err(refusal) = add_disk(world, id, &plan.who, disk) {
            let why = text(&refusal.body["badRequest"]["message"]).to_owned();
            return abort(world, id, &format!("Build of instance {id} aborted: {why}"));
        }
    }
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.task = Some("spawning");
    }
    let id = id.to_owned();
    world.later(1, move |world| run(world, &id));
}

/// Ends a build that had begun: what the server has by now it has no more.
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
        server.turn("error", None);
        server.fault = json!({ "code": 500, "created": now(), "message": message, "details": "" });
    }
}

/// It runs as soon as its volumes are there.
fn run(world: &mut World, id: &str) {
    let Some(server) = world
        .compute
        .servers
        .get(id)
        .filter(|one| one.task == Some("spawning"))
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
        return world.later(1, move |world| run(world, &id));
    }
    for disk in &disks {
        volume::attached(world, &disk.volume, &disk.attachment, id, &disk.device);
    }
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.turn("active", None);
        server.launched = Some(now());
    }
}

/// Gives a server a port; one that is made for it goes with it. The port's id.
pub(super) fn plug(
    world: &mut World,
    id: &str,
    who: &Who,
    wish: &Wish,
    groups: &[String],
) -> Result<String, Box<Answer>> {
    let cloud = Who {
        admin: true,
        ..who.clone()
    };
    let mut said =
        json!({ "device_id": id, "device_owner": "compute:nova", "binding:host_id": "mini" });
    if let Some(port) = &wish.port {
        world.network.update("ports", &cloud, port, &said)?;
        return Ok(port.clone());
    }
    said["network_id"] = wish.network.clone().into();
    let network = world.network.get("networks", who, &wish.network)?;
    if !who.owns(&network) && network["shared"] != true {
        return Err(refused(
            403,
            "It is not allowed to create an interface on an external network",
        ));
    }
    if let Some(ip) = &wish.ip {
        said["fixed_ips"] = json!([{ "ip_address": ip }]);
    }
    if !groups.is_empty() {
        said["security_groups"] = json!(groups);
    }
    let port = world.network.create("ports", &cloud, &said)?;
    let port = text(&port["id"]).to_owned();
    if let Some(server) = world.compute.servers.get_mut(id) {
        server.own_ports.insert(port.clone());
    }
    Ok(port)
}

/// A wish for a port, as `os-interface` has it.
pub(super) fn wish_for(port: Option<&str>, network: &str, ip: Option<&str>) -> Wish {
    Wish {
        port: port.map(str::to_owned),
        network: network.to_owned(),
        ip: ip.map(str::to_owned),
    }
}

/// Reserves a volume for a server, after making it if it must be.
fn add_disk(world: &mut World, id: &str, who: &Who, said: &Value) -> Result<(), Box<Answer>> {
    let source = text(&said["source_type"]);
    let volume = if source == "volume" {
        text(&said["uuid"]).to_owned()
    } else {
        let mut wanted = json!({ "size": said["volume_size"], "name": "", "description": "" });
        let from = match source {
            "image" => "imageRef",
            "snapshot" => "snapshot_id",
            _ => "",
        };
        if !from.is_empty() {
            wanted[from] = said["uuid"].clone();
        }
        if !said["volume_type"].is_null() {
            wanted["volume_type"] = said["volume_type"].clone();
        }
        let made = volume::create(world, who, &wanted)?;
        text(&made["id"]).to_owned()
    };
    let attachment = volume::reserve(world, who, &volume, id)?;
    let Some(server) = world.compute.servers.get_mut(id) else {
        return Ok(());
    };
    let device = said["device_name"]
        .as_str()
        .map_or_else(|| server.next_device(), str::to_owned);
    server.disks.push(Disk {
        volume,
        attachment,
        device,
        goes_with_server: said["delete_on_termination"] == true,
        tag: said["tag"].clone(),
    });
    Ok(())
}
