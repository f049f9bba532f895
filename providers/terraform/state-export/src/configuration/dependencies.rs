//! Computes the `dependencies` of exported objects, by which Terraform orders their deletion.
//!
//! A stack records only direct dependencies. Terraform can follow those from one managed object to
//! the next, but not through a data source or a block without objects, so the export lists what
//! lies behind such blocks too. The full transitive closure could be quadratic in size.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_compile::{InstanceRecord, is_auxiliary};
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};

use super::StoredObject;

pub(crate) struct Dependencies {
    /// The [`node`] of every object in the stack.
    present: BTreeSet<String>,
    /// The direct dependencies of each data source and auxiliary resource.
    behind: BTreeMap<String, BTreeSet<String>>,
}

impl Dependencies {
    pub(crate) fn new(objects: &[StoredObject]) -> Self {
        let mut graph = Self {
            present: objects.iter().map(|object| node(&object.name)).collect(),
            behind: BTreeMap::new(),
        };
        for object in objects.iter().filter(|object| !is_managed(&object.name)) {
            let fragment = (object.fragment.as_deref()).filter(|_| !is_auxiliary(&object.name));
            let direct = graph.direct(object, fragment.and_then(InstanceRecord::parse).as_ref());
            let edges = graph.behind.entry(node(&object.name)).or_default();
            edges.extend(direct);
        }
        graph
    }

    /// Returns the sorted addresses of the blocks that a managed object depends on.
    pub(crate) fn of(&self, object: &StoredObject, record: Option<&InstanceRecord>) -> Vec<String> {
        let mut found = self.direct(object, record);
        let mut pending = Vec::from_iter(found.iter().filter_map(|name| self.behind.get(name)));
        while let Some(names) = pending.pop() {
            for name in names {
                if found.insert(name.clone()) {
                    pending.extend(self.behind.get(name));
                }
            }
        }
        found.remove(&node(&object.name));
        found.retain(|name| !is_auxiliary(name));
        found.into_iter().collect()
    }

    fn direct(&self, object: &StoredObject, record: Option<&InstanceRecord>) -> BTreeSet<String> {
        let blocks = record.into_iter().flat_map(|record| &record.dependencies);
        let mut direct: BTreeSet<_> = blocks.cloned().collect();
        // An ephemeral resource or a block with `count = 0` has no record to follow, but `requires`
        // leads past such a block. Most data sources are absent only because they need no resource.
        let is_gap = |block: &String| {
            !self.present.contains(block)
                && (block.parse::<InstanceAddress>())
                    .is_ok_and(|address| address.resource.mode != ResourceMode::Data)
        };
        if record.is_none() || direct.iter().any(is_gap) {
            direct.extend(object.requires.iter().map(|name| node(name)));
        }
        direct
    }
}

/// Returns whether the stack's resource `name` is an instance of a `resource` block.
pub(crate) fn is_managed(name: &str) -> bool {
    address(name).is_some_and(|address| address.resource.mode == ResourceMode::Managed)
}

/// Returns the address of the resource's block, or the name of an auxiliary resource.
fn node(name: &str) -> String {
    address(name).map_or_else(
        || name.to_owned(),
        |address| address.config_resource().to_string(),
    )
}

fn address(name: &str) -> Option<InstanceAddress> {
    InstanceAddress::from_resource_name(name).filter(|_| !is_auxiliary(name))
}
