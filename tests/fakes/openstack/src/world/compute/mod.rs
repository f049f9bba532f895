//! Fake Nova: microversion negotiation and request routing.

mod actions;
mod aggregates;
mod attach;
mod boot;
pub(crate) mod errors;
mod flavors;
mod groups;
mod keypairs;
mod listing;
mod resize;
mod server;
mod servers;

use indexmap::IndexMap;
use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, ok_response},
    quota::Quotas,
    table::Table,
    world::World,
};
use errors::{error_response, no_route};
use server::Server;

/// Highest supported microversion (2.100).
const MAX_MICROVERSION: u32 = 100;

/// Nova's state.
#[derive(Debug, Default)]
pub(crate) struct Compute {
    servers: IndexMap<String, Server>,
    flavors: Table,
    /// Key pairs, keyed by user ID and name.
    keypairs: IndexMap<(String, String), Value>,
    groups: Table,
    aggregates: aggregates::Aggregates,
    quotas: Quotas,
    /// Whether deleted servers are soft-deleted and retained until force-deleted.
    pub(crate) soft_delete: bool,
}

/// Adds Nova's objects to `all`. Servers are rendered for an administrator at the highest
/// microversion.
pub(crate) fn inventory(world: &World, all: &mut Value) {
    all["flavors"] = world.compute.flavors.list();
    all["keypairs"] = world.compute.keypairs.values().cloned().collect();
    all["server_groups"] = world.compute.groups.list();
    all["aggregates"] = world.compute.aggregates.list();
    let viewer = ApiRequest {
        version: MAX_MICROVERSION,
        caller: Caller {
            admin: true,
            ..Caller::default()
        },
        ..ApiRequest::default()
    };
    let servers = world.compute.servers.values();
    all["servers"] = servers
        .map(|server| server.render(world, &viewer))
        .collect();
}

/// Parses the requested microversion from the headers. Defaults to 2.1.
fn requested_microversion(request: &ApiRequest) -> Result<u32, Box<ApiResponse>> {
    let header = |name: &str| {
        request
            .headers
            .get(name)
            .and_then(|value| value.to_str().ok())
    };
    let modern = header("openstack-api-version").and_then(|value| {
        let mut services = value
            .split(',')
            .filter_map(|item| item.trim().split_once(' '));
        services
            .find(|(service, _)| *service == "compute")
            .map(|(_, version)| version.trim())
    });
    let Some(requested) = modern.or_else(|| header("x-openstack-nova-api-version")) else {
        return Ok(1);
    };
    if requested == "latest" {
        return Ok(MAX_MICROVERSION);
    }
    let minor = requested
        .strip_prefix("2.")
        .and_then(|minor| minor.parse().ok());
    match minor {
        Some(minor) if (1..=MAX_MICROVERSION).contains(&minor) => Ok(minor),
        Some(_) => Err(error_response(
            406,
            format!(
                "Version {requested} is not supported by the API. Minimum is 2.1 and maximum is 2.{MAX_MICROVERSION}."
            ),
        )),
        None => Err(error_response(
            400,
            format!(
                "API Version String {requested} is of invalid format. Must be of format MajorNum.MinorNum."
            ),
        )),
    }
}

pub(crate) fn handle(world: &mut World, mut request: ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    if let ("GET", []) = (method, path.as_slice()) {
        let old = json!({
            "id": "v2.0", "status": "SUPPORTED", "version": "", "min_version": "", "updated": "2011-01-21T11:33:21Z",
            "links": [{ "rel": "self", "href": format!("{}/compute/v2/", world.url) }],
        });
        return ok_response("versions", json!([old, current_version(&world.url)]));
    }
    if let ("GET", ["v2.1"]) = (method, path.as_slice()) {
        let mut version = current_version(&world.url);
        version["media-types"] = json!([{
            "base": "application/json", "type": "application/vnd.openstack.compute+json;version=2.1",
        }]);
        return ok_response("version", version);
    }
    request.caller = world.identity.authenticate(&world.url, &request)?;
    request.version = requested_microversion(&request)?;
    let headers = |response: ApiResponse| {
        let version = format!("2.{}", request.version);
        response
            .with_header("openstack-api-version", format!("compute {version}"))
            .with_header("x-openstack-nova-api-version", version)
            .with_header(
                "vary",
                "OpenStack-API-Version, X-OpenStack-Nova-API-Version",
            )
    };
    match dispatch(world, &request) {
        Ok(response) => Ok(headers(response)),
        Err(error) => Err(Box::new(headers(*error))),
    }
}

fn current_version(url: &str) -> Value {
    json!({
        "id": "v2.1", "status": "CURRENT", "version": format!("2.{MAX_MICROVERSION}"), "min_version": "2.1",
        "updated": "2013-07-23T11:33:21Z",
        "links": [{ "rel": "self", "href": format!("{url}/compute/v2.1/") }],
    })
}

fn dispatch(world: &mut World, request: &ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    let path = match path.as_slice() {
        ["v2.1" | "v2", path @ ..] => path,
        _ => return Err(no_route()),
    };
    match (method, path) {
        ("GET", ["servers"]) => listing::list(world, request, false),
        ("GET", ["servers", "detail"]) => listing::list(world, request, true),
        ("POST", ["servers"]) => servers::create(world, request),
        (_, ["servers", id, rest @ ..]) => {
            let server = world.compute.servers.get(*id);
            if server.is_none_or(|server| !server.belongs_to(&request.caller)) {
                return Err(error_response(
                    404,
                    format!("Instance {id} could not be found."),
                ));
            }
            match (method, rest) {
                ("GET", []) => {
                    let server = server.map(|server| server.render(world, request));
                    ok_response("server", server)
                }
                ("PUT", []) => servers::update(world, request, id),
                ("DELETE", []) => servers::delete(world, id),
                ("POST", ["action"]) => actions::handle_action(world, request, id),
                ("POST", ["remote-consoles"]) => actions::remote_console(world, request, id),
                (_, ["metadata", key @ ..]) => {
                    servers::metadata(world, request, id, key.first().copied())
                }
                (_, ["tags", tag @ ..]) => servers::tags(world, request, id, tag.first().copied()),
                ("GET", ["ips"]) => ok_response("addresses", server::plain_addresses(world, id)),
                (_, ["os-interface", port @ ..]) => {
                    attach::handle_interfaces(world, request, id, port.first().copied())
                }
                (_, ["os-volume_attachments", volume @ ..]) => {
                    attach::handle_volumes(world, request, id, volume.first().copied())
                }
                ("GET", ["os-security-groups"]) => {
                    ok_response("security_groups", server::security_groups_of(world, id))
                }
                _ => Err(no_route()),
            }
        }
        (_, ["flavors", rest @ ..]) => flavors::handle(world, request, rest),
        (_, ["os-keypairs", name @ ..]) => {
            keypairs::handle(&mut world.compute, request, name.first().copied())
        }
        (_, ["os-server-groups", id @ ..]) => groups::handle(world, request, id.first().copied()),
        (_, ["os-aggregates", rest @ ..]) => {
            aggregates::handle(&mut world.compute.aggregates, request, rest)
        }
        ("GET", ["os-services"]) if request.caller.admin => ok_response(
            "services",
            json!([{
                "binary": "nova-compute", "host": "mini", "id": 4, "zone": "nova", "status": "enabled", "state": "up",
                "updated_at": crate::time::now_in_micros(), "disabled_reason": null,
            }]),
        ),
        ("GET", ["os-quota-sets", _, "defaults"]) => ok_response("quota_set", default_quota()),
        (_, ["os-quota-sets", project]) if request.caller.admin => {
            let quotas = &mut world.compute.quotas;
            if request.method == "PUT" {
                quotas.put(project, &request.body["quota_set"]);
            } else if request.method == "DELETE" {
                quotas.reset(project);
                return Ok(ApiResponse::empty(202));
            }
            let mut quota = quotas.effective(default_quota(), project);
            if request.method == "GET" {
                quota["id"] = (*project).into();
            }
            ok_response("quota_set", quota)
        }
        ("GET", ["os-availability-zone", detail @ ..]) => {
            let hosts = match detail {
                ["detail"] => {
                    json!({ "mini": { "nova-compute": { "active": true, "available": true, "updated_at": null } } })
                }
                _ => Value::Null,
            };
            ok_response(
                "availabilityZoneInfo",
                json!([{ "zoneName": "nova", "zoneState": { "available": true }, "hosts": hosts }]),
            )
        }
        ("GET", ["limits"]) => ok_response("limits", limits(world, request)),
        ("GET", ["extensions"]) => ok_response("extensions", json!([])),
        _ => Err(no_route()),
    }
}

/// Returns the default project quota.
fn default_quota() -> Value {
    json!({
        "cores": 1_000_000, "fixed_ips": -1, "floating_ips": -1, "injected_file_content_bytes": 10240,
        "injected_file_path_bytes": 255, "injected_files": 5, "instances": 100_000, "key_pairs": 100_000, "metadata_items": 128,
        "ram": 1_000_000_000, "security_group_rules": -1, "security_groups": -1, "server_group_members": 100_000,
        "server_groups": 100_000,
    })
}

fn limits(world: &World, request: &ApiRequest) -> Value {
    let servers = || {
        let all = world.compute.servers.values();
        all.filter(|server| server.project == request.caller.project)
    };
    let sum = |field: &str| {
        servers()
            .filter_map(|item| item.flavor[field].as_u64())
            .sum::<u64>()
    };
    let groups = world
        .compute
        .groups
        .filter_by("project_id", &request.caller.project)
        .count();
    let mut absolute = json!({
        "maxTotalInstances": 100_000, "maxTotalCores": 1_000_000, "maxTotalRAMSize": 1_000_000_000, "maxServerMeta": 128,
        "maxTotalKeypairs": 100_000, "maxServerGroups": 100_000, "maxServerGroupMembers": 100_000,
        "totalRAMUsed": sum("ram"), "totalCoresUsed": sum("vcpus"), "totalInstancesUsed": servers().count(),
        "totalServerGroupsUsed": groups,
    });
    // Limits for features that Nova has removed. Each list of limits is reported up to and
    // including the given microversion.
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
        for name in names.iter().filter(|_| request.version <= last) {
            absolute[*name] = (if name.starts_with("total") { 0 } else { -1 }).into();
        }
    }
    json!({ "rate": [], "absolute": absolute })
}
