//! Selects the files of the file store that belong in a backup.

use std::{collections::BTreeSet, io};

use crate::files::{FileId, FileStore};

/// The listings and files of some bundles.
#[derive(Default)]
pub(super) struct Selection {
    /// The files that are intact on this member.
    pub(super) present: Vec<FileId>,
    pub(super) missing: u64,
}

impl Selection {
    /// Verifies the bundles' files, and fetches those that are missing or damaged. A file that
    /// cannot be fetched is only counted, because a backup is most valuable after such a loss.
    pub(super) fn of(store: &FileStore, bundles: BTreeSet<FileId>) -> io::Result<Self> {
        let mut selection = Self::default();
        selection.add(store, &bundles)?;
        let parts = store.local().parts(&bundles)?;
        selection.add(store, &parts)?;
        let mut files = BTreeSet::new();
        for id in &bundles {
            let bundle = store.local().bundle(*id)?;
            files.extend(bundle.unwrap_or_default().files.into_keys());
        }
        selection.add(store, &(&files - &(&bundles | &parts)))?;
        Ok(selection)
    }

    fn add(&mut self, store: &FileStore, ids: &BTreeSet<FileId>) -> io::Result<()> {
        let mut absent = Vec::new();
        for id in ids {
            if store.local().is_intact(*id)? {
                self.present.push(*id);
            } else {
                absent.push(*id);
            }
        }
        if let Err(error) = store.fetch(&absent) {
            anneal_telemetry::warn!(%error, "the backup lacks stored files");
        }
        for id in absent {
            if store.contains(id) {
                self.present.push(id);
            } else {
                self.missing += 1;
            }
        }
        Ok(())
    }
}
