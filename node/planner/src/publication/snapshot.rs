//! The parts of a Terraform state that an apply without changes keeps.
//!
//! Such an apply may add data sources, reorder the resources, and change the registries of the
//! providers and other bookkeeping. None of these is the only record of anything.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

/// The only format that Anneal publishes.
const FORMAT_VERSION: u64 = 4;

#[derive(Deserialize)]
pub(super) struct Snapshot {
    version: u64,
    lineage: String,
    pub(super) serial: u64,
    pub(super) anneal_publisher: Option<Value>,
    outputs: BTreeMap<String, Output>,
    resources: Vec<Resource>,
}

#[derive(Deserialize)]
struct Output {
    value: Value,
}

#[derive(Deserialize)]
struct Resource {
    module: Option<String>,
    mode: String,
    #[serde(rename = "type")]
    kind: String,
    name: String,
    instances: Vec<Instance>,
}

#[derive(Deserialize)]
struct Instance {
    index_key: Option<Value>,
    deposed: Option<String>,
    status: Option<String>,
    attributes: Map<String, Value>,
}

impl Snapshot {
    /// Returns `None` unless `state` is an unencrypted state in the current format.
    pub(super) fn parse(state: &[u8]) -> Option<Self> {
        let snapshot: Self = serde_json::from_slice(state).ok()?;
        (snapshot.version == FORMAT_VERSION).then_some(snapshot)
    }

    /// Publication records store this digest. If its inputs change, a rewrite of an earlier
    /// publication counts as a conflict.
    pub(super) fn into_digest(self) -> String {
        let mut entries = vec![canonical(json!({ "lineage": self.lineage }))];
        for (name, output) in self.outputs {
            entries.push(canonical(json!({ "output": name, "value": output.value })));
        }
        for resource in self.resources.into_iter().filter(|it| it.mode != "data") {
            for mut instance in resource.instances {
                // A newer version of a provider adds null attributes.
                instance.attributes.retain(|_, value| !value.is_null());
                entries.push(canonical(json!({
                    "address": [resource.module, resource.kind, resource.name, instance.index_key],
                    "attributes": instance.attributes,
                    "deposed": instance.deposed,
                    "status": instance.status,
                })));
            }
        }
        entries.sort_unstable();
        blake3::hash(entries.concat().as_bytes()).to_string()
    }
}

fn canonical(mut value: Value) -> String {
    value.sort_all_objects();
    value.to_string()
}
