//! A server's state and its representation in each microversion.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, Caller},
    table::{items, text},
    time::now,
    world::World,
};

/// A volume attached to a server.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) volume: String,
    pub(super) attachment: String,
    pub(super) device: String,
    pub(super) delete_on_termination: bool,
    pub(super) tag: Value,
}

/// A Nova server. Its IP addresses are read from its Neutron ports rather than stored here.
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
    /// Copy of the flavor, taken when the server was created or resized.
    pub(super) flavor: Value,
    /// Previous flavor, while a resize awaits confirmation.
    pub(super) old_flavor: Value,
    /// Image ID, or `None` if the server boots from a volume.
    pub(super) image: Option<String>,
    /// The body of the request that created the server. Attributes without a dedicated field in
    /// this struct are read from this value.
    pub(super) spec: Value,
    pub(super) hints: Value,
    pub(super) metadata: Value,
    pub(super) tags: Value,
    pub(super) description: Value,
    pub(super) locked: bool,
    pub(super) disks: Vec<Disk>,
    /// Ports that Nova created for the server, which are deleted along with it.
    pub(super) own_ports: BTreeSet<String>,
    pub(super) created: String,
    pub(super) updated: String,
    pub(super) launched: Option<String>,
    /// Advances the launch time, even if a rebuild ends within the same second.
    pub(super) rebuilds: u32,
}

impl Server {
    pub(super) fn belongs_to(&self, caller: &Caller) -> bool {
        caller.admin || self.project == caller.project
    }

    /// Sets the VM state and task state, and updates the modification time.
    pub(super) fn set_state(&mut self, state: &'static str, task: Option<&'static str>) {
        self.state = state;
        self.task = task;
        self.updated = now();
    }

    /// Returns the API `status`, derived from the VM state and the task state.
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

    fn power_state(&self) -> u8 {
        match self.state {
            "active" | "resized" => 1,
            "paused" => 3,
            "stopped" | "suspended" | "shelved" => 4,
            _ => 0,
        }
    }

    pub(super) fn links(&self, url: &str) -> Value {
        links(url, "servers", &self.id)
    }

    /// Renders the server as `GET /servers/{id}` does for the request's microversion.
    pub(super) fn render(&self, world: &World, request: &ApiRequest) -> Value {
        let (url, version) = (&world.url, request.version);
        let status = self.status();
        let is_scheduled = self.launched.is_some() || self.task == Some("spawning");
        let mut rendered = json!({
            "id": self.id,
            "name": self.name,
            "status": status,
            "tenant_id": self.project,
            "user_id": self.user,
            "metadata": self.metadata,
            "hostId": if is_scheduled { "b1c9f0c1cf4f0b9d7ef1e6c1e7d6f2b60a0a9ae4a1cd77a6bd1b4b0f" } else { "" },
            "image": self.image.as_ref().map_or_else(|| json!(""), |id| {
                json!({ "id": id, "links": [{ "rel": "bookmark", "href": format!("{url}/compute/images/{id}") }] })
            }),
            "flavor": self.render_flavor(url, version),
            "created": self.created,
            "updated": self.updated,
            "addresses": addresses(world, &self.id),
            "accessIPv4": self.spec["accessIPv4"].as_str().unwrap_or_default(),
            "accessIPv6": self.spec["accessIPv6"].as_str().unwrap_or_default(),
            "links": self.links(url),
            "OS-DCF:diskConfig": self.disk_config(),
            "OS-EXT-AZ:availability_zone": if is_scheduled { "nova" } else { "" },
            "config_drive": if self.spec["config_drive"].as_str().is_some_and(|word| word.eq_ignore_ascii_case("true"))
                || self.spec["config_drive"] == true { "True" } else { "" },
            "key_name": self.spec["key_name"],
            "OS-SRV-USG:launched_at": self.launched.as_ref().map(|time| format!("{}.{:06}", time.trim_end_matches('Z'), self.rebuilds)),
            "OS-SRV-USG:terminated_at": null,
            "OS-EXT-STS:task_state": self.task,
            "OS-EXT-STS:vm_state": self.state,
            "OS-EXT-STS:power_state": self.power_state(),
            "os-extended-volumes:volumes_attached": self.volumes(version),
        });
        if ["ACTIVE", "BUILD", "REBUILD", "RESIZE", "VERIFY_RESIZE"].contains(&status) {
            rendered["progress"] = 0.into();
        }
        if !self.fault.is_null() {
            rendered["fault"] = self.fault.clone();
            if !request.caller.admin
                && let Some(fault) = rendered["fault"].as_object_mut()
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
            rendered["security_groups"] = names.into();
        }
        if request.caller.admin {
            self.add_admin_fields(version, is_scheduled, &mut rendered);
        }
        self.add_versioned_fields(world, version, &mut rendered);
        rendered
    }

    fn add_versioned_fields(&self, world: &World, version: u32, rendered: &mut Value) {
        let newer = [
            (9, "locked", json!(self.locked)),
            (19, "description", self.description.clone()),
            (26, "tags", self.tags.clone()),
            (
                63,
                "trusted_image_certificates",
                self.spec["trusted_image_certificates"].clone(),
            ),
            (71, "server_groups", world.compute.groups_with(&self.id)),
            (73, "locked_reason", Value::Null),
            (
                90,
                "OS-EXT-SRV-ATTR:hostname",
                self.spec["hostname"].clone(),
            ),
            (
                96,
                "pinned_availability_zone",
                self.spec["availability_zone"].clone(),
            ),
            (100, "scheduler_hints", self.hints.clone()),
        ];
        for (since, name, value) in newer {
            if version >= since {
                rendered[name] = value;
            }
        }
    }

    fn add_admin_fields(&self, version: u32, is_scheduled: bool, rendered: &mut Value) {
        let host = is_scheduled.then_some("mini");
        for name in ["host", "hypervisor_hostname"] {
            rendered[format!("OS-EXT-SRV-ATTR:{name}")] = host.into();
        }
        rendered["OS-EXT-SRV-ATTR:instance_name"] = format!("instance-{}", &self.id[..8]).into();
        if version >= 3 {
            let more = [
                ("hostname", self.spec["hostname"].clone()),
                ("kernel_id", json!("")),
                ("ramdisk_id", json!("")),
                ("launch_index", json!(0)),
                ("reservation_id", json!(format!("r-{}", &self.id[..8]))),
                ("root_device_name", json!("/dev/vda")),
                ("user_data", self.spec["user_data"].clone()),
            ];
            for (name, value) in more {
                rendered[format!("OS-EXT-SRV-ATTR:{name}")] = value;
            }
        }
        if version >= 16 {
            rendered["host_status"] = if is_scheduled { "UP" } else { "" }.into();
        }
    }

    pub(super) fn disk_config(&self) -> &str {
        self.spec["OS-DCF:diskConfig"].as_str().unwrap_or("MANUAL")
    }

    fn volumes(&self, version: u32) -> Value {
        let rendered = self.disks.iter().map(|disk| {
            let mut volume = json!({ "id": disk.volume });
            if version >= 3 {
                volume["delete_on_termination"] = disk.delete_on_termination.into();
            }
            volume
        });
        rendered.collect()
    }

    fn render_flavor(&self, url: &str, version: u32) -> Value {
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

/// Returns the `self` and `bookmark` links of a Nova object.
pub(super) fn links(url: &str, plural: &str, id: &str) -> Value {
    json!([
        { "rel": "self", "href": format!("{url}/compute/v2.1/{plural}/{id}") },
        { "rel": "bookmark", "href": format!("{url}/compute/{plural}/{id}") },
    ])
}

/// Returns a server's addresses, keyed by network name.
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
            for floating in world.network.floating_ips_of(text(&port["id"])) {
                if floating["fixed_ip_address"] == ip["ip_address"] {
                    add(&floating["floating_ip_address"], "floating");
                }
            }
        }
    }
    all
}

/// Returns a server's addresses without the `OS-EXT-IPS` extension fields.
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

/// Returns the security groups of a server's ports in Nova's legacy format.
pub(super) fn security_groups_of(world: &World, server: &str) -> Value {
    let mut groups: Vec<Value> = Vec::new();
    for port in world.network.ports_of(server) {
        let found = items(&port["security_groups"])
            .iter()
            .filter_map(|id| world.network.group(text(id)));
        for group in found {
            let rendered = json!({
                "id": group["id"], "name": group["name"], "description": group["description"],
                "tenant_id": group["project_id"], "rules": [],
            });
            if !groups.contains(&rendered) {
                groups.push(rendered);
            }
        }
    }
    groups.into()
}
