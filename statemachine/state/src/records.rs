//! The in-memory index of namespace records.

use std::collections::BTreeMap;
use std::ops::Bound;

use anneal_model::id::Text;
use anneal_model::record::{Record, RecordKey, RecordKind};

type RecordsByName = BTreeMap<Text, (RecordKey, Record)>;

/// Records by kind, namespace and name. The maps are nested so that a lookup does not allocate:
/// every provider call looks up a policy.
#[derive(Clone, Debug, Default)]
pub struct RecordTable(BTreeMap<RecordKind, BTreeMap<Text, RecordsByName>>);

impl RecordTable {
    pub fn get(&self, kind: RecordKind, namespace: &str, name: &str) -> Option<&Record> {
        let (_, record) = self.0.get(&kind)?.get(namespace)?.get(name)?;
        Some(record)
    }

    pub fn list<'a>(
        &'a self,
        kind: RecordKind,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = (&'a RecordKey, &'a Record)> + use<'a> {
        let bound = namespace.map_or(Bound::Unbounded, Bound::Included);
        let namespaces = self.0.get(&kind);
        let selected = namespaces.map(|all| all.range::<str, _>((bound, bound)));
        selected
            .into_iter()
            .flatten()
            .flat_map(|(_, names)| names.values())
            .map(|(key, record)| (key, record))
    }

    pub fn insert(&mut self, key: RecordKey, record: Record) {
        let namespaces = self.0.entry(key.kind).or_default();
        let names = namespaces.entry(key.namespace.clone()).or_default();
        names.insert(key.name.clone(), (key, record));
    }

    pub fn remove(&mut self, key: &RecordKey) {
        if let Some(namespaces) = self.0.get_mut(&key.kind)
            && let Some(names) = namespaces.get_mut(&key.namespace)
        {
            names.remove(&key.name);
            if names.is_empty() {
                namespaces.remove(&key.namespace);
            }
        }
    }
}
