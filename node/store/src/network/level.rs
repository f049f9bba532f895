//! The feature level that a peer must support to take part in the cluster.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use tonic::Status;

/// The feature level of this member's cluster, as of the last entry that it has applied; clones share it.
#[derive(Clone, Debug, Default)]
pub struct ClusterLevel(Arc<AtomicU32>);

impl ClusterLevel {
    /// The level.
    pub fn get(&self) -> u32 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, level: u32) {
        self.0.store(level, Ordering::Release);
    }

    /// Refuses a member whose release knows no newer level than this one: it would do something else with the same log.
    /// Releases that don't say which they know know level 0.
    ///
    /// # Errors
    /// It is too old.
    pub fn admit(&self, known: u32) -> Result<(), TooOld> {
        TooOld::check(self.get(), known)
    }
}

/// A member's release does not know the cluster's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster has feature level {cluster}, and this member's release knows only level {known}: install the release \
     that the other members run"
)]
pub struct TooOld {
    /// The cluster's level.
    pub cluster: u32,
    /// The newest that is known there.
    pub known: u32,
}

impl TooOld {
    /// Refuses a release that does not know a cluster's level.
    pub(crate) fn check(cluster: u32, known: u32) -> Result<(), Self> {
        match known < cluster {
            true => Err(Self { cluster, known }),
            false => Ok(()),
        }
    }
}

impl From<TooOld> for Status {
    fn from(error: TooOld) -> Self {
        // A code of its own: whoever hears it need not ask again.
        Status::unimplemented(error.to_string())
    }
}
