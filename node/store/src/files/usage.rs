//! Measures the stored files of a namespace.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Mutex,
};

use super::{FileId, FileStore, lock};

/// The last measurement of each namespace that has bundles, with the bundles that were measured.
pub(super) type UsageCache = Mutex<BTreeMap<String, (BTreeSet<FileId>, u64)>>;

impl FileStore {
    /// Returns the size of the files that the namespace's bundles refer to, in bytes. A file that
    /// is in several bundles counts once.
    ///
    /// A bundle that cannot be fetched does not count, so that its owner can still replace it.
    pub fn usage(&self, namespace: &str) -> io::Result<u64> {
        let bundles = self.inner.cluster.references(Some(namespace));
        {
            let mut cache = lock(&self.inner.usage);
            match cache.get(namespace) {
                Some((measured, bytes)) if *measured == bundles => return Ok(*bytes),
                _ => cache.remove(namespace),
            };
        }
        let is_complete = self.fetch(&Vec::from_iter(bundles.clone())).is_ok();
        let mut files = BTreeMap::new();
        for id in &bundles {
            files.extend(self.local().bundle(*id)?.unwrap_or_default().files);
        }
        let bytes = files.values().sum();
        if is_complete && !bundles.is_empty() {
            lock(&self.inner.usage).insert(namespace.to_owned(), (bundles, bytes));
        }
        Ok(bytes)
    }
}
