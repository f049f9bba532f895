//! Measures the stored files of a namespace.
//!
//! A namespace can have thousands of bundles that share most of their files. A measurement therefore
//! reads only the listings of the bundles that have come or gone since the last one.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex},
};

use super::{FileId, FileStore, lock};

/// The last measurements of each namespace that has bundles.
pub(super) type UsageCache = Mutex<BTreeMap<(String, Subject), Arc<Mutex<Tally>>>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// All bundles, without their temporary files.
    Namespace,
    /// The bundles of open reviews, with their temporary files.
    Reviews,
}

/// The distinct files of a set of bundles.
#[derive(Default)]
pub(super) struct Tally {
    bundles: BTreeSet<FileId>,
    /// How many of the bundles list each file.
    files: BTreeMap<FileId, usize>,
    bytes: u64,
}

impl Tally {
    fn add(&mut self, bundle: FileId, files: BTreeMap<FileId, u64>) {
        self.bundles.insert(bundle);
        for (id, bytes) in files {
            let count = self.files.entry(id).or_default();
            if *count == 0 {
                self.bytes += bytes;
            }
            *count += 1;
        }
    }

    fn remove(&mut self, bundle: FileId, files: BTreeMap<FileId, u64>) {
        self.bundles.remove(&bundle);
        for (id, bytes) in files {
            match self.files.remove(&id) {
                Some(1) => self.bytes -= bytes,
                Some(count) => self.files.extend([(id, count - 1)]),
                None => {}
            }
        }
    }
}

impl FileStore {
    /// Returns the size of the files that the namespace's bundles refer to, in bytes. A file that
    /// is in several bundles counts once.
    ///
    /// A bundle that cannot be fetched does not count, so that its owner can still replace it.
    pub fn usage(&self, namespace: &str) -> io::Result<u64> {
        let bundles = self.inner.cluster.references(Some(namespace));
        self.measure(namespace, Subject::Namespace, &bundles)
    }

    /// Like [`Self::usage`], for the `bundles` of the namespace's open reviews.
    pub fn review_usage(&self, namespace: &str, bundles: &BTreeSet<FileId>) -> io::Result<u64> {
        self.measure(namespace, Subject::Reviews, bundles)
    }

    fn measure(
        &self,
        namespace: &str,
        subject: Subject,
        bundles: &BTreeSet<FileId>,
    ) -> io::Result<u64> {
        let key = (namespace.to_owned(), subject);
        if bundles.is_empty() {
            lock(&self.inner.usage).remove(&key);
            return Ok(0);
        }
        let tally = Arc::clone(lock(&self.inner.usage).entry(key).or_default());
        let mut tally = lock(&tally);
        for id in &tally.bundles - bundles {
            let Ok(Some(files)) = self.counted_files(id, subject) else {
                // The listing has been collected, so its files cannot be subtracted.
                *tally = Tally::default();
                break;
            };
            tally.remove(id, files);
        }
        let added = Vec::from_iter(bundles - &tally.bundles);
        // A listing that is still missing afterwards is fetched again by the next measurement.
        let _ = self.fetch(&added);
        for id in added {
            if let Some(files) = self.counted_files(id, subject)? {
                tally.add(id, files);
            }
        }
        Ok(tally.bytes)
    }

    fn counted_files(
        &self,
        id: FileId,
        subject: Subject,
    ) -> io::Result<Option<BTreeMap<FileId, u64>>> {
        Ok(self.local().bundle(id)?.map(|mut bundle| {
            if subject == Subject::Reviews {
                bundle.files.append(&mut bundle.temporary);
            }
            bundle.files
        }))
    }
}
