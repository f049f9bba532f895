//! Fake Cinder: microversion negotiation and request routing.

mod access;
mod actions;
mod attachments;
mod backups;
mod listing;
mod qos;
mod snapshots;
mod types;
mod volumes;

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, ok_response},
    quota::Quotas,
    table::{Table, items, text},
    world::{
        World,
        compute::errors::{error_response, no_route},
    },
};
pub(crate) use attachments::{begin_detach, complete_attachment, detach, not_reservable, reserve};
pub(crate) use volumes::{create, remove};

/// Highest supported microversion (3.71).
const MAX_MICROVERSION: u32 = 71;

/// The state of the fake Cinder. Each object stores its owner in `project_id`. Cinder's name for
/// this field depends on the object type, so the field is renamed in responses.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    volumes: Table,
    snapshots: Table,
    backups: Table,
    types: Table,
    attachments: Table,
    specs: Table,
    /// Encryption settings, keyed by volume type ID.
    encryptions: Table,
    quotas: Quotas,
}

impl Volumes {
    pub(crate) fn inventory(&self, all: &mut Value) {
        all["volumes"] = self.volumes.list();
        all["snapshots"] = self.snapshots.list();
        all["backups"] = self.backups.list();
        all["volume_types"] = self.types.list();
        all["attachments"] = self.attachments.list();
        all["qos_specs"] = self.specs.list();
        all["encryptions"] = self.encryptions.list();
    }

    /// Checks whether a volume can be attached. The error holds the volume's status, or `None` if
    /// the volume was not found.
    pub(crate) fn check_attachable(&self, caller: &Caller, id: &str) -> Result<(), Option<String>> {
        let volume = self
            .volumes
            .get(id)
            .filter(|volume| caller.owns(volume))
            .ok_or(None)?;
        let status = text(&volume["status"]);
        if status == "available" || (status == "in-use" && volume["multiattach"] == true) {
            return Ok(());
        }
        Err(Some(status.to_owned()))
    }

    /// Returns whether the volume can be attached to several servers.
    pub(crate) fn is_multiattach(&self, id: &str) -> bool {
        let volume = self.volumes.get(id);
        volume.is_some_and(|volume| volume["multiattach"] == true)
    }

    /// Returns the IDs of the servers attached to a volume, separated by commas.
    pub(crate) fn attached_servers(&self, id: &str) -> String {
        let attachments = self
            .volumes
            .get(id)
            .map(|volume| items(&volume["attachments"]));
        let servers = attachments
            .unwrap_or_default()
            .iter()
            .map(|item| text(&item["server_id"]));
        servers.collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn has_snapshot(&self, id: &str) -> bool {
        self.snapshots.get(id).is_some()
    }

    /// Returns a volume's status, or `error` if the volume does not exist.
    pub(crate) fn status(&self, id: &str) -> String {
        self.volumes
            .get(id)
            .map_or("error", |volume| text(&volume["status"]))
            .to_owned()
    }
}

fn requested_microversion(request: &ApiRequest) -> Result<u32, Box<ApiResponse>> {
    let header = request
        .headers
        .get("openstack-api-version")
        .and_then(|value| value.to_str().ok());
    let requested = header.and_then(|value| {
        let mut services = value
            .split(',')
            .filter_map(|item| item.trim().split_once(' '));
        services
            .find(|(service, _)| *service == "volume")
            .map(|(_, version)| version.trim())
    });
    match requested {
        None => Ok(0),
        Some("latest") => Ok(MAX_MICROVERSION),
        Some(requested) => {
            let minor = requested
                .strip_prefix("3.")
                .and_then(|minor| minor.parse().ok());
            minor.filter(|minor| *minor <= MAX_MICROVERSION).ok_or_else(|| {
                let text = format!("Version {requested} is not supported by the API. Minimum is 3.0 and maximum is 3.{MAX_MICROVERSION}.");
                error_response(406, text)
            })
        }
    }
}

fn versions(url: &str) -> Value {
    json!([{
        "id": "v3.0", "status": "CURRENT", "version": format!("3.{MAX_MICROVERSION}"), "min_version": "3.0",
        "updated": "2023-08-31T00:00:00Z",
        "links": [
            { "rel": "describedby", "type": "text/html", "href": "https://docs.openstack.org/" },
            { "rel": "self", "href": format!("{url}/volume/v3/") },
        ],
        "media-types": [{ "base": "application/json", "type": "application/vnd.openstack.volume+json;version=3" }],
    }])
}

pub(crate) fn handle(world: &mut World, mut request: ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    if let ("GET", [] | ["v3"]) = (method, path.as_slice()) {
        let status = if path.is_empty() { 300 } else { 200 };
        return Ok(ApiResponse::new(
            status,
            json!({ "versions": versions(&world.url) }),
        ));
    }
    request.caller = world.identity.authenticate(&world.url, &request)?;
    request.version = requested_microversion(&request)?;
    let version = format!("volume 3.{}", request.version);
    let headers = |response: ApiResponse| {
        response
            .with_header("openstack-api-version", version.clone())
            .with_header("vary", "OpenStack-API-Version")
    };
    match dispatch(world, &request) {
        Ok(response) => Ok(headers(response)),
        Err(error) => Err(Box::new(headers(*error))),
    }
}

fn dispatch(world: &mut World, request: &ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    // Older service catalogs include the project ID in the path.
    let path = match path.as_slice() {
        ["v3", project, path @ ..] if *project == request.caller.project => path,
        ["v3", path @ ..] => path,
        _ => return Err(no_route()),
    };
    match (method, path) {
        (_, ["volumes", rest @ ..]) => volumes::handle(world, request, rest),
        (_, ["snapshots", rest @ ..]) => snapshots::handle(world, request, rest),
        (_, ["types", rest @ ..]) => types::handle(world, request, rest),
        (_, ["attachments", rest @ ..]) => attachments::handle(world, request, rest),
        (_, ["backups", rest @ ..]) => backups::handle(world, request, rest),
        (_, ["qos-specs", rest @ ..]) => qos::handle_specs(world, request, rest),
        ("GET", ["os-quota-sets", _, "defaults"]) => ok_response("quota_set", default_quota()),
        (_, ["os-quota-sets", project]) if request.caller.admin => {
            let quotas = &mut world.volumes.quotas;
            if request.method == "PUT" {
                quotas.put(project, &request.body["quota_set"]);
            } else if request.method == "DELETE" {
                quotas.reset(project);
                return Ok(ApiResponse::empty(200));
            }
            let mut quota = quotas.effective(default_quota(), project);
            if request.method == "GET" {
                quota["id"] = (*project).into();
            }
            ok_response("quota_set", quota)
        }
        ("GET", ["limits"]) => ok_response("limits", limits(world, request)),
        ("GET", ["os-availability-zone"]) => ok_response(
            "availabilityZoneInfo",
            json!([{ "zoneName": "nova", "zoneState": { "available": true } }]),
        ),
        ("GET", ["extensions"]) => ok_response("extensions", json!([])),
        _ => Err(no_route()),
    }
}

/// Returns the default project quota.
fn default_quota() -> Value {
    json!({
        "volumes": 100_000, "per_volume_gigabytes": -1, "snapshots": 100_000, "gigabytes": 100_000_000, "backups": 10,
        "backup_gigabytes": 1000, "volumes_fake": -1, "gigabytes_fake": -1, "snapshots_fake": -1, "volumes___DEFAULT__": -1,
        "gigabytes___DEFAULT__": -1, "snapshots___DEFAULT__": -1, "groups": 100_000,
    })
}

fn limits(world: &World, request: &ApiRequest) -> Value {
    let own = |table: &Table| -> Vec<u64> {
        let own = table.filter_by("project_id", &request.caller.project);
        own.map(|item| item["size"].as_u64().unwrap_or_default())
            .collect()
    };
    let volumes = own(&world.volumes.volumes);
    json!({
        "rate": [],
        "absolute": {
            "maxTotalVolumes": 100_000, "maxTotalSnapshots": 100_000, "maxTotalVolumeGigabytes": 100_000_000,
            "maxTotalBackups": 10, "maxTotalBackupGigabytes": 1000, "totalVolumesUsed": volumes.len(),
            "totalGigabytesUsed": volumes.iter().sum::<u64>(),
            "totalSnapshotsUsed": own(&world.volumes.snapshots).len(),
            "totalBackupsUsed": 0, "totalBackupGigabytesUsed": 0,
        },
    })
}

/// Returns the `self` and `bookmark` links of a Cinder object.
fn links(url: &str, plural: &str, id: &str) -> Value {
    json!([
        { "rel": "self", "href": format!("{url}/volume/v3/{plural}/{id}") },
        { "rel": "bookmark", "href": format!("{url}/volume/{plural}/{id}") },
    ])
}
