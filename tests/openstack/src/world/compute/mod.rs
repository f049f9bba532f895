//! Nova: versions, and which file knows what.

mod actions;
mod aggregates;
mod attach;
mod boot;
mod flavors;
mod groups;
mod keypairs;
mod listing;
pub(crate) mod refusal;
mod resize;
mod server;
mod servers;

use indexmap::IndexMap;
use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome, Who, told},
    quota::Quotas,
    table::Table,
    world::World,
};
use refusal::{nothing_there, refused};
use server::Server;

/// The newest microversion, 2.100.
const NEWEST: u32 = 100;

/// All of Nova's objects.
#[derive(Debug, Default)]
pub(crate) struct Compute {
    servers: IndexMap<String, Server>,
    flavors: Table,
    /// By user and name.
    keypairs: IndexMap<(String, String), Value>,
    groups: Table,
    aggregates: aggregates::Aggregates,
    quotas: Quotas,
    /// Deleted servers are kept until somebody ends them.
    pub(crate) keeps_deleted: bool,
}

/// Everything there is, servers as the administrator sees them at the newest version.
pub(crate) fn inventory(world: &World, all: &mut Value) {
    all["flavors"] = world.compute.flavors.list();
    all["keypairs"] = world.compute.keypairs.values().cloned().collect();
    all["server_groups"] = world.compute.groups.list();
    all["aggregates"] = world.compute.aggregates.list();
    let viewer = Call {
        version: NEWEST,
        who: Who {
            admin: true,
            ..Who::default()
        },
        ..Call::default()
    };
    let servers = world.compute.servers.values();
    all["servers"] = servers.map(|server| server.show(world, &viewer)).collect();
}

/// The microversion that a call asks for.
fn version(call: &Call) -> Result<u32, Box<Answer>> {
    let header = |name: &str| call.headers.get(name).and_then(|value| value.to_str().ok());
    let modern = header("openstack-api-version").and_then(|value| {
        let mut services = value
            .split(',')
            .filter_map(|one| one.trim().split_once(' '));
        services
            .find(|(service, _)| *service == "compute")
            .map(|(_, version)| version.trim())
    });
    let Some(asked) = modern.or_else(|| header("x-openstack-nova-api-version")) else {
        return Ok(1);
    };
    if asked == "latest" {
        return Ok(NEWEST);
    }
    let minor = asked
        .strip_prefix("2.")
        .and_then(|minor| minor.parse().ok());
    match minor {
        Some(minor) if (1..=NEWEST).contains(&minor) => Ok(minor),
        Some(_) => Err(refused(
            406,
            format!(
                "Version {asked} is not supported by the API. Minimum is 2.1 and maximum is 2.{NEWEST}."
            ),
        )),
        None => Err(refused(
            400,
            format!(
                "API Version String {asked} is of invalid format. Must be of format MajorNum.MinorNum."
            ),
        )),
    }
}

pub(crate) fn answer(world: &mut World, mut call: Call) -> Outcome {
    let (method, path) = call.route();
    if let ("GET", []) = (method, path.as_slice()) {
        let old = json!({
            "id": "v2.0", "status": "SUPPORTED", "version": "", "min_version": "", "updated": "2011-01-21T11:33:21Z",
            "links": [{ "rel": "self", "href": format!("{}/compute/v2/", world.url) }],
        });
        return told("versions", json!([old, current(&world.url)]));
    }
    if let ("GET", ["v2.1"]) = (method, path.as_slice()) {
        let mut version = current(&world.url);
        version["media-types"] = json!([{
            "base": "application/json", "type": "application/vnd.openstack.compute+json;version=2.1",
        }]);
        return told("version", version);
    }
    call.who = world.identity.who(&world.url, &call)?;
    call.version = version(&call)?;
    let headers = |answer: Answer| {
        let version = format!("2.{}", call.version);
        answer
            .with("openstack-api-version", format!("compute {version}"))
            .with("x-openstack-nova-api-version", version)
            .with(
                "vary",
                "OpenStack-API-Version, X-OpenStack-Nova-API-Version",
            )
    };
    match routed(world, &call) {
        Ok(answer) => Ok(headers(answer)),
        Err(refusal) => Err(Box::new(headers(*refusal))),
    }
}

fn current(url: &str) -> Value {
    json!({
        "id": "v2.1", "status": "CURRENT", "version": format!("2.{NEWEST}"), "min_version": "2.1",
        "updated": "2013-07-23T11:33:21Z",
        "links": [{ "rel": "self", "href": format!("{url}/compute/v2.1/") }],
    })
}

fn routed(world: &mut World, call: &Call) -> Outcome {
    let (method, path) = call.route();
    let path = match path.as_slice() {
        ["v2.1" | "v2", path @ ..] => path,
        _ => return Err(nothing_there()),
    };
    match (method, path) {
        ("GET", ["servers"]) => listing::list(world, call, false),
        ("GET", ["servers", "detail"]) => listing::list(world, call, true),
        ("POST", ["servers"]) => servers::create(world, call),
        (_, ["servers", id, rest @ ..]) => {
            let server = world.compute.servers.get(*id);
            if server.is_none_or(|server| !server.belongs_to(&call.who)) {
                return Err(refused(404, format!("Instance {id} could not be found.")));
            }
            match (method, rest) {
                ("GET", []) => {
                    let server = server.map(|server| server.show(world, call));
                    told("server", server)
                }
                ("PUT", []) => servers::update(world, call, id),
                ("DELETE", []) => servers::delete(world, id),
                ("POST", ["action"]) => actions::act(world, call, id),
                ("POST", ["remote-consoles"]) => actions::remote_console(world, call, id),
                (_, ["metadata", key @ ..]) => {
                    servers::metadata(world, call, id, key.first().copied())
                }
                (_, ["tags", tag @ ..]) => servers::tags(world, call, id, tag.first().copied()),
                ("GET", ["ips"]) => told("addresses", server::plain_addresses(world, id)),
                (_, ["os-interface", port @ ..]) => {
                    attach::interfaces(world, call, id, port.first().copied())
                }
                (_, ["os-volume_attachments", volume @ ..]) => {
                    attach::volumes(world, call, id, volume.first().copied())
                }
                ("GET", ["os-security-groups"]) => {
                    told("security_groups", server::groups_of(world, id))
                }
                _ => Err(nothing_there()),
            }
        }
        (_, ["flavors", rest @ ..]) => flavors::answer(world, call, rest),
        (_, ["os-keypairs", name @ ..]) => {
            keypairs::answer(&mut world.compute, call, name.first().copied())
        }
        (_, ["os-server-groups", id @ ..]) => groups::answer(world, call, id.first().copied()),
        (_, ["os-aggregates", rest @ ..]) => {
            aggregates::answer(&mut world.compute.aggregates, call, rest)
        }
        ("GET", ["os-services"]) if call.who.admin => told(
            "services",
            json!([{
                "binary": "nova-compute", "host": "mini", "id": 4, "zone": "nova", "status": "enabled", "state": "up",
                "updated_at": crate::time::now_in_micros(), "disabled_reason": null,
            }]),
        ),
        (_, ["os-quota-sets", project]) if call.who.admin => {
            let quotas = &mut world.compute.quotas;
            if call.method == "PUT" {
                quotas.put(project, &call.body["quota_set"]);
            } else if call.method == "DELETE" {
                quotas.forget(project);
                return Ok(Answer::empty(202));
            }
            let mut quota = quotas.of(quota(), project);
            if call.method == "GET" {
                quota["id"] = (*project).into();
            }
            told("quota_set", quota)
        }
        ("GET", ["os-availability-zone", detail @ ..]) => {
            let hosts = match detail {
                ["detail"] => {
                    json!({ "mini": { "nova-compute": { "active": true, "available": true, "updated_at": null } } })
                }
                _ => Value::Null,
            };
            told(
                "availabilityZoneInfo",
                json!([{ "zoneName": "nova", "zoneState": { "available": true }, "hosts": hosts }]),
            )
        }
        ("GET", ["limits"]) => told("limits", limits(world, call)),
        ("GET", ["extensions"]) => told("extensions", json!([])),
        _ => Err(nothing_there()),
    }
}

/// What projects may usually have.
fn quota() -> Value {
    json!({
        "cores": 1_000_000, "fixed_ips": -1, "floating_ips": -1, "injected_file_content_bytes": 10240,
        "injected_file_path_bytes": 255, "injected_files": 5, "instances": 100_000, "key_pairs": 100_000, "metadata_items": 128,
        "ram": 1_000_000_000, "security_group_rules": -1, "security_groups": -1, "server_group_members": 100_000,
        "server_groups": 100_000,
    })
}

fn limits(world: &World, call: &Call) -> Value {
    let servers = || {
        let all = world.compute.servers.values();
        all.filter(|server| server.project == call.who.project)
    };
    let sum = |field: &str| {
        servers()
            .filter_map(|one| one.flavor[field].as_u64())
            .sum::<u64>()
    };
    let groups = world
        .compute
        .groups
        .of("project_id", &call.who.project)
        .count();
    let mut absolute = json!({
        "maxTotalInstances": 100_000, "maxTotalCores": 1_000_000, "maxTotalRAMSize": 1_000_000_000, "maxServerMeta": 128,
        "maxTotalKeypairs": 100_000, "maxServerGroups": 100_000, "maxServerGroupMembers": 100_000,
        "totalRAMUsed": sum("ram"), "totalCoresUsed": sum("vcpus"), "totalInstancesUsed": servers().count(),
        "totalServerGroupsUsed": groups,
    });
    // What Nova once did itself has no limits here any more.
    let older = [
        (
            35,
            &[
                "maxTotalFloatingIps",
                "maxSecurityGroups",
                "maxSecurityGroupRules",
                "totalFloatingIpsUsed",
                "totalSecurityGroupsUsed",
            ][..],
        ),
        (38, &["maxImageMeta"][..]),
        (56, &["maxPersonality", "maxPersonalitySize"][..]),
    ];
    for (last, names) in older {
        for name in names.iter().filter(|_| call.version <= last) {
            absolute[*name] = (if name.starts_with("total") { 0 } else { -1 }).into();
        }
    }
    json!({ "rate": [], "absolute": absolute })
}
