//! Initial contents of the fake cloud.

use serde_json::{Value, json};

use crate::{api::Caller, table::text, time::new_short_id, world::World};

/// Password of every seeded user.
pub(crate) const PASSWORD: &str = "secret";
/// Name of the default region.
pub(crate) const REGION: &str = "RegionOne";

/// Creates the `admin` and `demo` users and projects, the image `tiny`, two flavors, two volume
/// types, an external network and a private network for `demo`.
pub(crate) fn populate(world: &mut World) {
    world.identity.seed_defaults();
    let admin = add_user(world, "admin", &["admin", "manager", "member", "reader"]);
    let demo = add_user(world, "demo", &["member", "reader"]);
    world.images.add("tiny", &admin.project, 1024);
    for (name, ram) in [("m1.nano", 64), ("m1.tiny", 512)] {
        let spec = json!({ "name": name, "vcpus": 1, "ram": ram, "disk": 1 });
        world.compute.add_flavor(&spec);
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
    add_network(world, &admin, &public, subnet);
    let subnet = json!({ "name": "private-subnet", "ip_version": 4, "cidr": "10.0.0.0/18" });
    add_network(world, &demo, &json!({ "name": "private" }), subnet);
}

fn add_user(world: &mut World, name: &str, roles: &[&str]) -> Caller {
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
    Caller {
        user: text(&user["id"]).to_owned(),
        project: text(&project["id"]).to_owned(),
        admin: name == "admin",
    }
}

fn add_network(world: &mut World, caller: &Caller, spec: &Value, mut subnet: Value) {
    let network = &mut world.network;
    let created = network
        .create("networks", caller, spec)
        .and_then(|created| {
            subnet["network_id"] = created["id"].clone();
            network.create("subnets", caller, &subnet)
        });
    debug_assert!(
        created.is_ok(),
        "failed to create the seed network: {created:?}"
    );
}
