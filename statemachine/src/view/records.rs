//! Queries for namespace records.

use crate::StateMachine;
use crate::id::StackId;
use crate::record::{Record, RecordKey, RecordKind};

/// A summary of the instances of a stack that runs no action.
#[derive(Default)]
struct SettledObjects {
    /// The log index of the latest change to any instance.
    last_change: u64,
    count: u64,
}

impl StateMachine {
    pub fn record(&self, kind: RecordKind, namespace: &str, name: &str) -> Option<&Record> {
        self.state.records.get(kind, namespace, name)
    }

    /// Returns the record of a stack that publishes its state, or that has only just stopped.
    pub fn publication(&self, id: StackId) -> Option<&Record> {
        let key = RecordKey::publication(self.stack(id)?.row.namespace.clone(), id);
        self.record(key.kind, &key.namespace, &key.name)
    }

    /// Returns a text that changes with every submission to the stack and every change to its
    /// objects, or `None` while a change is only partly stored or an action is running. Visits every
    /// instance.
    pub fn objects_version(&self, id: StackId) -> Option<String> {
        let row = self.stack(id)?.row;
        let objects = self.settled_objects(id)?;
        let submitted = row.last_action.map_or(0, |last| last.since);
        let newest = objects.last_change.max(submitted);
        Some(format!("{}.{newest}.{}", row.revision.0, objects.count))
    }

    /// Returns whether the stack still has the revision and the objects that it had at `version`, an
    /// earlier result of [`Self::objects_version`]. Submissions without changes do not count.
    pub fn has_objects_of(&self, id: StackId, version: &str) -> bool {
        let (Some(stack), Some(objects)) = (self.stack(id), self.settled_objects(id)) else {
            return false;
        };
        let parts = Vec::from_iter(version.split('.').map(|part| part.parse::<u64>().ok()));
        let &[Some(revision), Some(newest), Some(count)] = parts.as_slice() else {
            return false;
        };
        // A later change or create has a higher log index, and a removal lowers the count.
        revision == stack.row.revision.0 && objects.last_change <= newest && objects.count == count
    }

    fn settled_objects(&self, id: StackId) -> Option<SettledObjects> {
        if self.stack(id)?.running > 0 || self.has_pending_changes(id) {
            return None;
        }
        let mut objects = SettledObjects::default();
        let resources = self.resources_after(id, None);
        for resource in resources.filter_map(|resource| self.resource(resource)) {
            for instance in resource
                .current
                .into_iter()
                .chain(self.deposed(resource.id))
            {
                objects.last_change = objects.last_change.max(instance.row.last_change);
                objects.count += 1;
            }
        }
        Some(objects)
    }

    /// Returns the records of `namespace`, or of all namespaces, in key order.
    pub fn records<'a>(
        &'a self,
        kind: RecordKind,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = (&'a RecordKey, &'a Record)> + use<'a> {
        self.state.records.list(kind, namespace)
    }
}
