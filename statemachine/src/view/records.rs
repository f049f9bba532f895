//! Queries for namespace records.

use crate::StateMachine;
use crate::record::{Record, RecordKey, RecordKind};

impl StateMachine {
    pub fn record(&self, kind: RecordKind, namespace: &str, name: &str) -> Option<&Record> {
        self.state.records.get(kind, namespace, name)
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
