//! What the cloud has in it when it starts.

use serde_json::{Value, json};

use crate::{call::Who, table::text, time::new_short_id, world::World};

/// Everybody's.
pub(crate) const PASSWORD: &str = "secret";
/// The only one.
pub(crate) const REGION: &str = "RegionOne";

/// Projects and users `admin` and `demo`, image `tiny`, two flavors, an external network and one of the project `demo`, a
/// volume type.
pub(crate) fn fill(world: &mut World) {
    world.identity.begin();
    let admin = person(world, "admin", &["admin", "manager", "member", "reader"]);
    let demo = person(world, "demo", &["member", "reader"]);
    world.images.add("tiny", &admin.project, 1024);
    for (name, ram) in [("m1.nano", 64), ("m1.tiny", 512)] {
        let said = json!({ "name": name, "vcpus": 1, "ram": ram, "disk": 1 });
        world.compute.add_flavor(&said);
    }
    world.volumes.add_type("__DEFAULT__", json!({}));
    world
        .volumes
        .add_type("fake", json!({ "volume_backend_name": "fake" }));
    let public = json!({
        "name": "public", "router:external": true,
        "provider:network_type": "flat", "provider:physical_network": "external",
    });
    let subnet = json!({
        "name": "public-subnet", "ip_version": 4, "cidr": "198.18.0.0/18", "gateway_ip": "198.18.0.1", "enable_dhcp": false,
    });
    network(world, &admin, &public, subnet);
    let subnet = json!({ "name": "private-subnet", "ip_version": 4, "cidr": "10.0.0.0/18" });
    network(world, &demo, &json!({ "name": "private" }), subnet);
}

fn person(world: &mut World, name: &str, roles: &[&str]) -> Who {
    let identity = &mut world.identity;
    let project = identity.projects.add(json!({
        "id": new_short_id(), "name": name, "domain_id": "default", "parent_id": "default", "description": "",
        "enabled": true, "is_domain": false, "options": {}, "tags": [],
    }));
    let roles: Vec<Value> = roles
        .iter()
        .map(|role| {
            let role = identity.role(role);
            json!({ "id": role["id"], "name": role["name"] })
        })
        .collect();
    let user = identity.users.add(json!({
        "id": new_short_id(), "name": name, "domain_id": "default", "default_project_id": project["id"],
        "enabled": true, "options": {}, "password_expires_at": null, "password": PASSWORD, "granted": roles,
    }));
    Who {
        user: text(&user["id"]).to_owned(),
        project: text(&project["id"]).to_owned(),
        admin: name == "admin",
    }
}

fn network(world: &mut World, who: &Who, said: &Value, mut subnet: Value) {
    let network = &mut world.network;
    let made = network.create("networks", who, said).and_then(|made| {
        subnet["network_id"] = made["id"].clone();
        network.create("subnets", who, &subnet)
    });
    debug_assert!(made.is_ok(), "the seed is sound: {made:?}");
}
