//! Removes the files that have been unreferenced and unused for several sweeps.

use std::{
    collections::{BTreeSet, HashSet},
    fs, io,
    path::Path,
    time::Duration,
};

use super::{LocalFiles, Stage};
use crate::files::{FileId, layout::Name, lock};

/// The rules of one sweep.
pub(in crate::files) struct Sweep<'a> {
    pub(in crate::files) referenced: &'a BTreeSet<FileId>,
    /// The number of consecutive sweeps that an idle file survives.
    pub(in crate::files) grace_sweeps: u32,
    /// If set, an idle file of an earlier process is removed at once if it is older than this.
    pub(in crate::files) max_leftover_age: Option<Duration>,
}

impl LocalFiles {
    /// Returns the number of files that this process has added, or `None` if the store is empty.
    pub(in crate::files) fn additions(&self) -> Option<u64> {
        let index = lock(&self.index);
        (!index.entries.is_empty()).then_some(index.additions)
    }

    /// Removes the files whose grace period has ended. Returns how many unreferenced files remain.
    pub(in crate::files) fn sweep(&self, sweep: &Sweep<'_>) -> io::Result<usize> {
        let referenced = sweep.referenced.iter().map(|id| self.layout.name(*id));
        let referenced: HashSet<Name> = referenced.collect();
        let mut idle = Vec::new();
        for (name, entry) in &mut lock(&self.index).entries {
            if referenced.contains(name) {
                (entry.idle_sweeps, entry.is_leftover) = (0, false);
            } else {
                entry.idle_sweeps += 1;
                idle.push(*name);
            }
        }
        let mut remaining = 0;
        for name in idle {
            remaining += usize::from(!self.remove_if_expired(name, sweep)?);
        }
        Ok(remaining)
    }

    /// Returns whether the file is gone. Decides under the lock, so that a concurrent use keeps it.
    fn remove_if_expired(&self, name: Name, sweep: &Sweep<'_>) -> io::Result<bool> {
        let mut index = lock(&self.index);
        let Some(entry) = index.entries.get(&name) else {
            return Ok(true);
        };
        let path = self.layout.path(name, entry.stage != Stage::Unsynced);
        let max_age = sweep.max_leftover_age.filter(|_| entry.is_leftover);
        let is_expired = entry.idle_sweeps > sweep.grace_sweeps
            || max_age.is_some_and(|max_age| age(&path) > Some(max_age));
        if is_expired {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => index.entries.remove(&name),
            };
        }
        Ok(is_expired)
    }
}

fn age(path: &Path) -> Option<Duration> {
    fs::metadata(path).ok()?.modified().ok()?.elapsed().ok()
}
