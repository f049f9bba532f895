//! Tracks which dependency lists are stored apart from their owners, and rejoins them on loading.

use crate::State;
use crate::load::{LoadError, dangling};
use anneal_model::id::{InstanceId, ResourceId};
use anneal_model::level::Feature;
use anneal_model::row::{DeclaredEdges, EdgePage, InstanceRow, ResourceRow, RowKey};
use std::collections::{BTreeMap, BTreeSet};

/// The edge rows as the last log entry left them.
#[derive(Clone, Debug, Default)]
pub struct StoredEdges {
    /// The resources that have a [`RowKey::DeclaredEdges`] row.
    pub declared: BTreeSet<ResourceId>,
    /// The pages of each instance that has any, by page number.
    pub pages: BTreeMap<InstanceId, BTreeMap<u64, EdgePage>>,
}

impl StoredEdges {
    pub(crate) fn join_resources(
        &mut self,
        resources: &mut [(ResourceId, Box<ResourceRow>)],
        mut declared: BTreeMap<ResourceId, DeclaredEdges>,
    ) -> Result<(), LoadError> {
        for (id, row) in resources {
            if let Some(edges) = declared.remove(id) {
                row.restore_edges(edges);
                self.declared.insert(*id);
            }
        }
        match declared.into_keys().next() {
            Some(id) => Err(dangling(RowKey::DeclaredEdges(id), id)),
            None => Ok(()),
        }
    }

    pub(crate) fn join_instances(
        &mut self,
        instances: &mut [(InstanceId, Box<InstanceRow>)],
        mut pages: BTreeMap<InstanceId, BTreeMap<u64, EdgePage>>,
    ) -> Result<(), LoadError> {
        for (id, row) in instances {
            if let Some(own) = pages.remove(id) {
                row.restore_edges(own.values());
                self.pages.insert(*id, own);
            }
        }
        let unowned = pages
            .iter()
            .find_map(|(id, own)| Some((*id, *own.keys().next()?)));
        match unowned {
            Some((id, number)) => Err(dangling(RowKey::EdgePage(id, number), id)),
            None => Ok(()),
        }
    }
}

impl State {
    /// Returns the length above which a dependency list is stored apart from its owner.
    pub fn max_inline_edges(&self) -> usize {
        if self.has(Feature::EdgeRows) {
            self.cluster.settings.items_per_entry as usize
        } else {
            usize::MAX
        }
    }

    /// Drops the dependencies on instances that no longer exist. Removing an instance with many
    /// dependents leaves such ids in their stored rows, which is safe because ids are never reused.
    pub(crate) fn drop_stale_edges(&mut self) {
        if !self.has(Feature::EdgeRows) {
            return;
        }
        let edges = self.required_by.iter();
        let stale = edges.filter(|(required, _)| !self.instances.contains_key(required));
        for (required, id) in stale.collect::<Vec<_>>() {
            self.required_by.remove(required, id);
            self.instance_mut(id).row.requires.remove(&required);
        }
    }
}
