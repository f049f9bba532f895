//! Host aggregates.

use serde_json::{Value, json};

use super::refusal::{bad, invalid, nothing_there, refused};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{Table, items, merge, text},
    time::now_in_micros,
};

/// The only host.
const HOST: &str = "mini";

/// Aggregates by number, which is kept as text.
#[derive(Debug, Default)]
pub(super) struct Aggregates {
    there: Table,
    made: u32,
}

fn shown(aggregate: &Value) -> Value {
    let mut shown = aggregate.clone();
    shown["id"] = text(&aggregate["id"])
        .parse::<u32>()
        .unwrap_or_default()
        .into();
    shown
}

impl Aggregates {
    pub(super) fn list(&self) -> Value {
        self.there.all().map(shown).collect()
    }

    fn check(&self, id: &str, said: &Value) -> Result<(), Box<Answer>> {
        let name = text(&said["name"]);
        let mut others = self.there.of("name", name);
        match others.any(|other| other["id"] != id) {
            true => Err(refused(409, format!("Aggregate {name} already exists."))),
            false => Ok(()),
        }
    }

    fn make(&mut self, said: &Value) -> Outcome {
        self.check("", said)?;
        self.made += 1;
        let zone = &said["availability_zone"];
        let mut metadata = json!({});
        if !zone.is_null() {
            metadata["availability_zone"] = zone.clone();
        }
        let made = self.there.add(json!({
            "id": self.made.to_string(), "name": said["name"], "hosts": [], "metadata": metadata, "created_at": now_in_micros(),
            "updated_at": null, "deleted_at": null, "deleted": false, "availability_zone": zone,
        }));
        let mut shown = shown(&made);
        if let Some(fields) = shown.as_object_mut() {
            // A new one is told without what it can't have yet.
            fields.retain(|name, _| name != "hosts" && name != "metadata");
        }
        told("aggregate", shown)
    }

    fn act(&mut self, mut aggregate: Value, body: &Value) -> Outcome {
        let id = text(&aggregate["id"]).to_owned();
        let mut hosts = items(&aggregate["hosts"]).to_vec();
        let host = |act: &str| text(&body[act]["host"]).to_owned();
        if let Some(metadata) = body["set_metadata"]["metadata"].as_object() {
            merge(&mut aggregate["metadata"], &json!(metadata));
            if let Some(metadata) = aggregate["metadata"].as_object_mut() {
                metadata.retain(|_, value| !value.is_null());
            }
        } else if body.get("add_host").is_some() {
            let host = host("add_host");
            if host != HOST {
                return Err(refused(
                    404,
                    format!("Compute host {host} could not be found."),
                ));
            }
            if hosts.contains(&host.clone().into()) {
                let message = format!("Aggregate {id} already has host {host}.");
                return Err(refused(409, message));
            }
            hosts.push(host.into());
        } else {
            let host = host("remove_host");
            if !hosts.contains(&host.clone().into()) {
                return Err(refused(
                    404,
                    format!("Cannot remove host {host} in aggregate {id}"),
                ));
            }
            hosts.retain(|one| *one != host.as_str());
        }
        aggregate["hosts"] = hosts.into();
        aggregate["updated_at"] = now_in_micros().into();
        told("aggregate", shown(&self.there.add(aggregate)))
    }
}

pub(super) fn answer(aggregates: &mut Aggregates, call: &Call, path: &[&str]) -> Outcome {
    if !call.who.admin {
        let rule = "os_compute_api:os-aggregates";
        return Err(refused(
            403,
            format!("Policy doesn't allow {rule} to be performed."),
        ));
    }
    let said = &call.body["aggregate"];
    let (id, rest) = match (call.method.as_str(), path) {
        ("GET", []) => return told("aggregates", aggregates.list()),
        ("POST", []) => return aggregates.make(said),
        (_, [id, rest @ ..]) => (*id, rest),
        _ => return Err(nothing_there()),
    };
    if id.parse::<u32>().is_err() {
        return Err(bad("Invalid input received: id must be an integer"));
    }
    let Some(mut aggregate) = aggregates.there.get(id).cloned() else {
        return Err(refused(404, format!("Aggregate {id} could not be found.")));
    };
    match (call.method.as_str(), rest) {
        ("GET", []) => told("aggregate", shown(&aggregate)),
        ("PUT", []) => {
            if said.as_object().is_none_or(|said| said.is_empty()) {
                return Err(invalid(
                    "aggregate",
                    said,
                    "{} does not have enough properties",
                ));
            }
            aggregates.check(id, said)?;
            merge(&mut aggregate, said);
            aggregate["updated_at"] = now_in_micros().into();
            told("aggregate", shown(&aggregates.there.add(aggregate)))
        }
        ("DELETE", []) if aggregate["hosts"] != json!([]) => {
            let message = format!(
                "Cannot remove host from aggregate {id}. Reason: Host aggregate is not empty."
            );
            Err(bad(message))
        }
        ("DELETE", []) => {
            aggregates.there.remove(id);
            Ok(Answer::empty(200))
        }
        ("POST", ["action"]) => aggregates.act(aggregate, &call.body),
        _ => Err(nothing_there()),
    }
}
