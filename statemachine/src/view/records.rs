//! Queries for namespace records.

use crate::StateMachine;
use crate::id::StackId;
use crate::record::{Record, RecordKey, RecordKind};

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
        let stack = self.stack(id)?;
        if stack.running > 0 || self.has_pending_changes(id) {
            return None;
        }
        let (mut newest, mut count) = (stack.row.last_action.map_or(0, |last| last.since), 0_u64);
        let resources = self.resources_after(id, None);
        for resource in resources.filter_map(|resource| self.resource(resource)) {
            for instance in resource
                .current
                .into_iter()
                .chain(self.deposed(resource.id))
            {
                newest = newest.max(instance.row.last_change);
                count += 1;
            }
        }
        Some(format!("{}.{newest}.{count}", stack.row.revision.0))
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
