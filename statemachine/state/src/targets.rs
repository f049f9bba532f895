//! An index of the instances that act on another object, keyed by that object's physical id. For
//! example, a software deployment runs on a server. The deployment and the server may belong to
//! different stacks.

use anneal_model::digest::Digest;
use anneal_model::id::InstanceId;
use anneal_model::row::Output;
use std::collections::BTreeSet;

/// The attribute of a software deployment that holds the physical id of its target server.
const TARGET_ATTRIBUTE: &str = "deploy_server_id";

/// Finds the software deployments that target a server. Keyed by the digest of each deployment's
/// [`TARGET_ATTRIBUTE`]. Used only by queries, never by the convergence rules.
#[derive(Clone, Debug, Default)]
pub struct TargetIndex(BTreeSet<(Digest, InstanceId)>);

fn target_of(outputs: &[Output]) -> Option<Digest> {
    let is_target = |output: &&Output| output.name.as_deref() == Some(TARGET_ATTRIBUTE);
    outputs.iter().find(is_target).map(|output| output.digest)
}

impl TargetIndex {
    pub fn insert(&mut self, id: InstanceId, outputs: &[Output]) {
        self.0.extend(target_of(outputs).map(|target| (target, id)));
    }

    pub fn remove(&mut self, id: InstanceId, outputs: &[Output]) {
        if let Some(target) = target_of(outputs) {
            self.0.remove(&(target, id));
        }
    }

    pub fn instances(&self, target: Digest) -> impl Iterator<Item = InstanceId> {
        let all = (target, InstanceId(0))..=(target, InstanceId(u64::MAX));
        self.0.range(all).map(|(_, id)| *id)
    }
}
