//! One server, and how each microversion tells of it.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    call::{Call, Who},
    table::{items, text},
    time::now,
    world::World,
};

/// A volume that a server has.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) volume: String,
    pub(super) attachment: String,
    pub(super) device: String,
    pub(super) goes_with_server: bool,
    pub(super) tag: Value,
}

/// A server. Its addresses are those of its ports, which Neutron has.
#[derive(Clone, Debug, Default)]
pub(super) struct Server {
    pub(super) id: String,
    pub(super) project: String,
    pub(super) user: String,
    pub(super) name: Value,
    /// Nova's `vm_state`.
    pub(super) state: &'static str,
    pub(super) task: Option<&'static str>,
    pub(super) fault: Value,
    /// The flavor as it was then.
    pub(super) flavor: Value,
    /// The one before a resize that isn't confirmed yet.
    pub(super) old_flavor: Value,
    /// Its id, or nothing when the server boots from a volume.
    pub(super) image: Option<String>,
    /// What was said when it was made, for what never changes.
    pub(super) said: Value,
    pub(super) hints: Value,
    pub(super) metadata: Value,
    pub(super) tags: Value,
    pub(super) description: Value,
    pub(super) locked: bool,
    pub(super) disks: Vec<Disk>,
    /// Ports that Nova made, and deletes with the server.
    pub(super) own_ports: BTreeSet<String>,
    pub(super) created: String,
    pub(super) updated: String,
    pub(super) launched: Option<String>,
}

impl Server {
    pub(super) fn belongs_to(&self, who: &Who) -> bool {
        who.admin || self.project == who.project
    }

    /// Notes a change of state.
    pub(super) fn turn(&mut self, state: &'static str, task: Option<&'static str>) {
        self.state = state;
        self.task = task;
        self.updated = now();
    }

    /// Nova's word for state and task together.
    pub(super) fn status(&self) -> &'static str {
        match (self.state, self.task.unwrap_or_default()) {
            ("active", "rebooting" | "reboot_pending" | "reboot_started") => "REBOOT",
            ("active" | "stopped" | "error", "rebooting_hard" | "reboot_pending_hard") => {
                "HARD_REBOOT"
            }
            ("active" | "stopped" | "error", "rebuilding" | "rebuild_spawning") => "REBUILD",
            ("active" | "stopped", "resize_prep" | "resize_migrating" | "resize_finish") => {
                "RESIZE"
            }
            ("resized", "resize_reverting") => "REVERT_RESIZE",
            ("resized", _) => "VERIFY_RESIZE",
            ("building", _) => "BUILD",
            ("stopped", _) => "SHUTOFF",
            ("paused", _) => "PAUSED",
            ("suspended", _) => "SUSPENDED",
            ("shelved", _) => "SHELVED",
            ("error", _) => "ERROR",
            ("soft-delete", _) => "SOFT_DELETED",
            _ => "ACTIVE",
        }
    }

    fn power(&self) -> u8 {
        match self.state {
            "active" | "resized" => 1,
            "paused" => 3,
            "stopped" | "suspended" | "shelved" => 4,
            _ => 0,
        }
    }

    /// The link to a server.
    pub(super) fn links(&self, url: &str) -> Value {
        links(url, "servers", &self.id)
    }

    /// What `GET /servers/{id}` says at the call's microversion.
    pub(super) fn show(&self, world: &World, call: &Call) -> Value {
        let (url, version) = (&world.url, call.version);
        let status = self.status();
        let placed = self.launched.is_some() || self.task == Some("spawning");
        let mut shown = json!({
            "id": self.id,
            "name": self.name,
            "status": status,
            "tenant_id": self.project,
            "user_id": self.user,
            "metadata": self.metadata,
            "hostId": if placed { "b1c9f0c1cf4f0b9d7ef1e6c1e7d6f2b60a0a9ae4a1cd77a6bd1b4b0f" } else { "" },
            "image": self.image.as_ref().map_or_else(|| json!(""), |id| {
                json!({ "id": id, "links": [{ "rel": "bookmark", "href": format!("{url}/compute/images/{id}") }] })
            }),
            "flavor": self.flavor_at(url, version),
            "created": self.created,
            "updated": self.updated,
            "addresses": addresses(world, &self.id),
            "accessIPv4": self.said["accessIPv4"].as_str().unwrap_or_default(),
            "accessIPv6": self.said["accessIPv6"].as_str().unwrap_or_default(),
            "links": self.links(url),
            "OS-DCF:diskConfig": self.disk_config(),
            "OS-EXT-AZ:availability_zone": if placed { "nova" } else { "" },
            "config_drive": if self.said["config_drive"].as_str().is_some_and(|word| word.eq_ignore_ascii_case("true"))
                || self.said["config_drive"] == true { "True" } else { "" },
            "key_name": self.said["key_name"],
            "OS-SRV-USG:launched_at": self.launched.as_ref().map(|time| format!("{}.000000", time.trim_end_matches('Z'))),
            "OS-SRV-USG:terminated_at": null,
            "OS-EXT-STS:task_state": self.task,
            "OS-EXT-STS:vm_state": self.state,
            "OS-EXT-STS:power_state": self.power(),
            "os-extended-volumes:volumes_attached": self.volumes(version),
        });
        if ["ACTIVE", "BUILD", "REBUILD", "RESIZE", "VERIFY_RESIZE"].contains(&status) {
            shown["progress"] = 0.into();
        }
        if !self.fault.is_null() {
            shown["fault"] = self.fault.clone();
            if !call.who.admin
                && let Some(fault) = shown["fault"].as_object_mut()
            {
                fault.shift_remove("details");
            }
        }
        let ports = world
            .network
            .ports_of(&self.id)
            .flat_map(|port| items(&port["security_groups"]));
        let groups = ports.filter_map(|id| world.network.group(text(id)));
        let names: Vec<Value> = groups
            .map(|group| json!({ "name": group["name"] }))
            .collect();
        if !names.is_empty() {
            shown["security_groups"] = names.into();
        }
        if call.who.admin {
            self.show_to_admin(version, placed, &mut shown);
        }
        self.show_newer(world, version, &mut shown);
        shown
    }

    fn show_newer(&self, world: &World, version: u32, shown: &mut Value) {
        let newer = [
            (9, "locked", json!(self.locked)),
            (19, "description", self.description.clone()),
            (26, "tags", self.tags.clone()),
            (
                63,
                "trusted_image_certificates",
                self.said["trusted_image_certificates"].clone(),
            ),
            (71, "server_groups", world.compute.groups_with(&self.id)),
            (73, "locked_reason", Value::Null),
            (
                90,
                "OS-EXT-SRV-ATTR:hostname",
                self.said["hostname"].clone(),
            ),
            (
                96,
                "pinned_availability_zone",
                self.said["availability_zone"].clone(),
            ),
            (100, "scheduler_hints", self.hints.clone()),
        ];
        for (since, name, value) in newer {
            if version >= since {
                shown[name] = value;
            }
        }
    }

    fn show_to_admin(&self, version: u32, placed: bool, shown: &mut Value) {
        let host = placed.then_some("mini");
        for name in ["host", "hypervisor_hostname"] {
            shown[format!("OS-EXT-SRV-ATTR:{name}")] = host.into();
        }
        shown["OS-EXT-SRV-ATTR:instance_name"] = format!("instance-{}", &self.id[..8]).into();
        if version >= 3 {
            let more = [
                ("hostname", self.said["hostname"].clone()),
                ("kernel_id", json!("")),
                ("ramdisk_id", json!("")),
                ("launch_index", json!(0)),
                ("reservation_id", json!(format!("r-{}", &self.id[..8]))),
                ("root_device_name", json!("/dev/vda")),
                ("user_data", self.said["user_data"].clone()),
            ];
            for (name, value) in more {
                shown[format!("OS-EXT-SRV-ATTR:{name}")] = value;
            }
        }
        if version >= 16 {
            shown["host_status"] = if placed { "UP" } else { "" }.into();
        }
    }

    pub(super) fn disk_config(&self) -> &str {
        self.said["OS-DCF:diskConfig"].as_str().unwrap_or("MANUAL")
    }

    fn volumes(&self, version: u32) -> Value {
        let shown = self.disks.iter().map(|disk| {
            let mut volume = json!({ "id": disk.volume });
            if version >= 3 {
                volume["delete_on_termination"] = disk.goes_with_server.into();
            }
            volume
        });
        shown.collect()
    }

    fn flavor_at(&self, url: &str, version: u32) -> Value {
        let flavor = &self.flavor;
        if version < 47 {
            let id = text(&flavor["id"]);
            let href = format!("{url}/compute/flavors/{id}");
            return json!({ "id": id, "links": [{ "rel": "bookmark", "href": href }] });
        }
        json!({
            "vcpus": flavor["vcpus"], "ram": flavor["ram"], "disk": flavor["disk"],
            "ephemeral": flavor["OS-FLV-EXT-DATA:ephemeral"], "swap": flavor["swap"].as_u64().unwrap_or(0),
            "original_name": flavor["name"], "extra_specs": flavor["extra_specs"],
        })
    }
}

/// The two links that Nova gives with an object.
pub(super) fn links(url: &str, many: &str, id: &str) -> Value {
    json!([
        { "rel": "self", "href": format!("{url}/compute/v2.1/{many}/{id}") },
        { "rel": "bookmark", "href": format!("{url}/compute/{many}/{id}") },
    ])
}

/// The addresses of a server by the names of its networks.
pub(super) fn addresses(world: &World, server: &str) -> Value {
    let mut all = json!({});
    for port in world.network.ports_of(server) {
        let network = world.network.name_of(text(&port["network_id"]));
        if all[network.as_str()].is_null() {
            all[network.as_str()] = json!([]);
        }
        let mut add = |ip: &Value, kind: &str| {
            let address = json!({
                "version": if text(ip).contains(':') { 6 } else { 4 },
                "addr": ip,
                "OS-EXT-IPS:type": kind,
                "OS-EXT-IPS-MAC:mac_addr": port["mac_address"],
            });
            if let Some(list) = all[network.as_str()].as_array_mut() {
                list.push(address);
            }
        };
        for ip in items(&port["fixed_ips"]) {
            add(&ip["ip_address"], "fixed");
            for floating in world.network.floating_of(text(&port["id"])) {
                if floating["fixed_ip_address"] == ip["ip_address"] {
                    add(&floating["floating_ip_address"], "floating");
                }
            }
        }
    }
    all
}

/// The same without what newer answers have of each.
pub(super) fn plain_addresses(world: &World, server: &str) -> Value {
    let mut all = addresses(world, server);
    for address in all
        .as_object_mut()
        .into_iter()
        .flat_map(|all| all.values_mut())
    {
        for one in address.as_array_mut().into_iter().flatten() {
            *one = json!({ "version": one["version"], "addr": one["addr"] });
        }
    }
    all
}

/// The security groups of a server's ports, as Nova once had its own.
pub(super) fn groups_of(world: &World, server: &str) -> Value {
    let mut groups: Vec<Value> = Vec::new();
    for port in world.network.ports_of(server) {
        let found = items(&port["security_groups"])
            .iter()
            .filter_map(|id| world.network.group(text(id)));
        for group in found {
            let shown = json!({
                "id": group["id"], "name": group["name"], "description": group["description"],
                "tenant_id": group["project_id"], "rules": [],
            });
            if !groups.contains(&shown) {
                groups.push(shown);
            }
        }
    }
    groups.into()
}
