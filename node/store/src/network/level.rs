//! Checks that a peer's release supports the cluster's feature level, the version of the state
//! machine's rules that all members follow.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use tonic::Status;

/// The cluster's feature level as of this member's last applied entry. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct ClusterLevel(Arc<AtomicU32>);

impl ClusterLevel {
    pub fn get(&self) -> u32 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, level: u32) {
        self.0.store(level, Ordering::Release);
    }

    /// Checks that a peer's release is new enough for the cluster. `known` is the highest feature
    /// level that the peer supports, or 0 if the peer reports no level.
    ///
    /// # Errors
    ///
    /// Returns [`UnsupportedLevel`] if the peer's release is too old and would interpret the log
    /// differently.
    pub fn admit(&self, known: u32) -> Result<(), UnsupportedLevel> {
        UnsupportedLevel::check(self.get(), known)
    }
}

/// Error returned when a member's release does not support the cluster's feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at feature level {cluster}, but this member's release only supports \
     level {known}; install the release that the other members run"
)]
pub struct UnsupportedLevel {
    /// Current feature level of the cluster.
    pub cluster: u32,
    /// Highest feature level that the member supports.
    pub known: u32,
}

impl UnsupportedLevel {
    /// Fails if a release is too old for the cluster. `cluster` is the cluster's feature level, and
    /// `known` is the highest level that the release supports.
    pub(crate) fn check(cluster: u32, known: u32) -> Result<(), Self> {
        if known < cluster {
            Err(Self { cluster, known })
        } else {
            Ok(())
        }
    }
}

impl From<UnsupportedLevel> for Status {
    fn from(error: UnsupportedLevel) -> Self {
        // `Unimplemented` tells the caller that a release is too old, so retrying cannot help.
        Status::unimplemented(error.to_string())
    }
}
