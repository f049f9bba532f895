//! Collects the files that the state no longer refers to.
//!
//! A file is unreferenced between its commit and the log entry that names its bundle, and a lagging
//! member may still ask for a file whose bundle was replaced. A grace period covers both cases. It
//! is counted in passes, which run only on a current state, so an outage does not use it up.

use std::{collections::BTreeSet, io, time::Duration};

use super::{FileId, FileStore, local::Sweep};

/// Minimum time between two passes.
pub(crate) const COLLECTION_INTERVAL: Duration = Duration::from_secs(15 * 60);
/// Number of passes that an unreferenced file survives, which makes a grace period of an hour.
pub(super) const GRACE_PASSES: u32 = 4;

/// Runs the passes of one member.
#[derive(Default)]
pub(crate) struct Collector {
    /// The referenced bundles, the running bundles and the additions at the last pass, if that pass
    /// left no unreferenced file.
    settled: Option<([BTreeSet<FileId>; 2], u64)>,
}

impl Collector {
    /// Returns whether a pass could find an unreferenced file. Reads no file.
    pub(crate) fn is_due(&self, store: &FileStore) -> bool {
        let cluster = &store.inner.cluster;
        store.local().additions().is_some_and(|additions| {
            self.settled != Some(([cluster.references(None), cluster.running()], additions))
        })
    }

    /// Runs one pass. The applied state must be current. Nothing is collected while the listing of
    /// a referenced bundle is missing, because any file could belong to that bundle.
    pub(crate) fn collect(&mut self, store: &FileStore) -> io::Result<()> {
        let (local, cluster) = (store.local(), &store.inner.cluster);
        let additions = local.additions().unwrap_or_default();
        let (bundles, running) = (cluster.references(None), cluster.running());
        let mut referenced = &bundles | &local.parts(&bundles)?;
        for id in &bundles {
            let Some(bundle) = local.bundle(*id)? else {
                return Ok(());
            };
            referenced.extend(bundle.files.into_keys());
            if running.contains(id) {
                referenced.extend(bundle.temporary.into_keys());
            }
        }
        // A command on local state starts a member that exits long before its second pass. Without
        // peers, a commit cannot outlive the process that made it.
        let is_alone = cluster.members().len() == 1;
        let remaining = local.sweep(&Sweep {
            referenced: &referenced,
            grace_sweeps: GRACE_PASSES,
            max_leftover_age: is_alone.then_some(COLLECTION_INTERVAL * GRACE_PASSES),
        })?;
        self.settled = (remaining == 0).then_some(([bundles, running], additions));
        Ok(())
    }
}
