//! Cinder: versions, and which file knows what.

mod access;
mod actions;
mod attachments;
mod listing;
mod qos;
mod snapshots;
mod types;
mod volumes;

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome, Who, told},
    quota::Quotas,
    table::{Table, items, text},
    world::{
        World,
        compute::refusal::{nothing_there, refused},
    },
};
pub(crate) use attachments::{attached, detach, detaching, not_free, reserve};
pub(crate) use volumes::{create, remove};

/// The newest microversion, 3.71.
const NEWEST: u32 = 71;

/// All of Cinder's objects. They have a `project_id`, which is shown under another name.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    volumes: Table,
    snapshots: Table,
    types: Table,
    attachments: Table,
    specs: Table,
    /// By the volume types that they are of.
    encryptions: Table,
    quotas: Quotas,
}

impl Volumes {
    pub(crate) fn inventory(&self, all: &mut Value) {
        all["volumes"] = self.volumes.list();
        all["snapshots"] = self.snapshots.list();
        all["volume_types"] = self.types.list();
        all["attachments"] = self.attachments.list();
        all["qos_specs"] = self.specs.list();
        all["encryptions"] = self.encryptions.list();
    }

    /// Whether a new server can have the volume; else its state, if it is there at all.
    pub(crate) fn usable(&self, who: &Who, id: &str) -> Result<(), Option<String>> {
        let volume = self
            .volumes
            .get(id)
            .filter(|volume| who.owns(volume))
            .ok_or(None)?;
        let status = text(&volume["status"]);
        if status == "available" || (status == "in-use" && volume["multiattach"] == true) {
            return Ok(());
        }
        Err(Some(status.to_owned()))
    }

    /// Whether several servers may have a volume.
    pub(crate) fn is_shared(&self, id: &str) -> bool {
        let volume = self.volumes.get(id);
        volume.is_some_and(|volume| volume["multiattach"] == true)
    }

    /// The servers that have a volume.
    pub(crate) fn users(&self, id: &str) -> String {
        let held = self
            .volumes
            .get(id)
            .map(|volume| items(&volume["attachments"]));
        let servers = held
            .unwrap_or_default()
            .iter()
            .map(|one| text(&one["server_id"]));
        servers.collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn has_snapshot(&self, id: &str) -> bool {
        self.snapshots.get(id).is_some()
    }

    /// The state of a volume; `error` for one that isn't there.
    pub(crate) fn status(&self, id: &str) -> String {
        self.volumes
            .get(id)
            .map_or("error", |volume| text(&volume["status"]))
            .to_owned()
    }
}

fn version(call: &Call) -> Result<u32, Box<Answer>> {
    let header = call
        .headers
        .get("openstack-api-version")
        .and_then(|value| value.to_str().ok());
    let asked = header.and_then(|value| {
        let mut services = value
            .split(',')
            .filter_map(|one| one.trim().split_once(' '));
        services
            .find(|(service, _)| *service == "volume")
            .map(|(_, version)| version.trim())
    });
    match asked {
        None => Ok(0),
        Some("latest") => Ok(NEWEST),
        Some(asked) => {
            let minor = asked
                .strip_prefix("3.")
                .and_then(|minor| minor.parse().ok());
            minor.filter(|minor| *minor <= NEWEST).ok_or_else(|| {
                let text = format!("Version {asked} is not supported by the API. Minimum is 3.0 and maximum is 3.{NEWEST}.");
                refused(406, text)
            })
        }
    }
}

fn versions(url: &str) -> Value {
    json!([{
        "id": "v3.0", "status": "CURRENT", "version": format!("3.{NEWEST}"), "min_version": "3.0",
        "updated": "2023-08-31T00:00:00Z",
        "links": [
            { "rel": "describedby", "type": "text/html", "href": "https://docs.openstack.org/" },
            { "rel": "self", "href": format!("{url}/volume/v3/") },
        ],
        "media-types": [{ "base": "application/json", "type": "application/vnd.openstack.volume+json;version=3" }],
    }])
}

pub(crate) fn answer(world: &mut World, mut call: Call) -> Outcome {
    let (method, path) = call.route();
    if let ("GET", [] | ["v3"]) = (method, path.as_slice()) {
        let status = if path.is_empty() { 300 } else { 200 };
        return Ok(Answer::new(
            status,
            json!({ "versions": versions(&world.url) }),
        ));
    }
    call.who = world.identity.who(&world.url, &call)?;
    call.version = version(&call)?;
    let version = format!("volume 3.{}", call.version);
    let headers = |answer: Answer| {
        answer
            .with("openstack-api-version", version.clone())
            .with("vary", "OpenStack-API-Version")
    };
    match routed(world, &call) {
        Ok(answer) => Ok(headers(answer)),
        Err(refusal) => Err(Box::new(headers(*refusal))),
    }
}

fn routed(world: &mut World, call: &Call) -> Outcome {
    let (method, path) = call.route();
    // The project may stand in the path, as in older catalogs.
    let path = match path.as_slice() {
        ["v3", project, path @ ..] if *project == call.who.project => path,
        ["v3", path @ ..] => path,
        _ => return Err(nothing_there()),
    };
    match (method, path) {
        (_, ["volumes", rest @ ..]) => volumes::answer(world, call, rest),
        (_, ["snapshots", rest @ ..]) => snapshots::answer(world, call, rest),
        (_, ["types", rest @ ..]) => types::answer(world, call, rest),
        (_, ["attachments", rest @ ..]) => attachments::answer(world, call, rest),
        ("GET", ["backups"] | ["backups", "detail"]) => told("backups", json!([])),
        // Backups are not modelled: any id restores at once, and only the journal shows it.
        ("POST", ["backups", backup, "restore"]) => {
            let volume = &call.body["restore"]["volume_id"];
            let restore = json!({ "backup_id": backup, "volume_id": volume });
            Ok(Answer::new(202, json!({ "restore": restore })))
        }
        (_, ["qos-specs", rest @ ..]) => qos::specs(world, call, rest),
        (_, ["os-quota-sets", project]) if call.who.admin => {
            let quotas = &mut world.volumes.quotas;
            if call.method == "PUT" {
                quotas.put(project, &call.body["quota_set"]);
            } else if call.method == "DELETE" {
                quotas.forget(project);
                return Ok(Answer::empty(200));
            }
            let mut quota = quotas.of(quota(), project);
            if call.method == "GET" {
                quota["id"] = (*project).into();
            }
            told("quota_set", quota)
        }
        ("GET", ["limits"]) => told("limits", limits(world, call)),
        ("GET", ["os-availability-zone"]) => told(
            "availabilityZoneInfo",
            json!([{ "zoneName": "nova", "zoneState": { "available": true } }]),
        ),
        ("GET", ["extensions"]) => told("extensions", json!([])),
        _ => Err(nothing_there()),
    }
}

/// What projects may usually have.
fn quota() -> Value {
    json!({
        "volumes": 100_000, "per_volume_gigabytes": -1, "snapshots": 100_000, "gigabytes": 100_000_000, "backups": 10,
        "backup_gigabytes": 1000, "volumes_fake": -1, "gigabytes_fake": -1, "snapshots_fake": -1, "volumes___DEFAULT__": -1,
        "gigabytes___DEFAULT__": -1, "snapshots___DEFAULT__": -1, "groups": 100_000,
    })
}

fn limits(world: &World, call: &Call) -> Value {
    let own = |table: &Table| -> Vec<u64> {
        let own = table.of("project_id", &call.who.project);
        own.map(|one| one["size"].as_u64().unwrap_or_default())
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

/// The two links that Cinder gives with an object.
fn links(url: &str, many: &str, id: &str) -> Value {
    json!([
        { "rel": "self", "href": format!("{url}/volume/v3/{many}/{id}") },
        { "rel": "bookmark", "href": format!("{url}/volume/{many}/{id}") },
    ])
}
