//! Checks that a peer's release supports the cluster's feature level, the version of the state
//! machine's rules that all members follow.

use anneal_statemachine::level::OLDEST_LIVE;
use tokio::sync::watch;
use tonic::Status;

/// The cluster's feature level as of this member's last applied entry. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct ClusterLevel(watch::Sender<u32>);

impl ClusterLevel {
    pub fn get(&self) -> u32 {
        *self.0.borrow()
    }

    pub(crate) fn set(&self, level: u32) {
        self.0
            .send_if_modified(|present| std::mem::replace(present, level) != level);
    }

    /// Whether this member may serve requests and run its engine. Once true, it stays true.
    pub fn is_live(&self) -> bool {
        self.get() >= OLDEST_LIVE
    }

    /// Waits until [`Self::is_live`] is true.
    pub async fn until_live(&self) {
        self.until_at_least(OLDEST_LIVE).await;
    }

    /// Waits until this member has applied the feature level `level`.
    pub async fn until_at_least(&self, level: u32) {
        // The channel cannot close, because `self` is a sender.
        let _ = self.0.subscribe().wait_for(|it| *it >= level).await;
    }

    /// Checks that a peer's release is new enough for the cluster. `known` is the highest feature
    /// level that the peer supports, or 0 if the peer reports no level.
    ///
    /// # Errors
    ///
    /// Returns [`UnsupportedLevel`] if the peer's release would interpret the log differently, now
    /// or after the raise to [`OLDEST_LIVE`], which does not wait for every member.
    pub fn admit(&self, known: u32) -> Result<(), UnsupportedLevel> {
        UnsupportedLevel::check(self.get().max(OLDEST_LIVE), known)
    }
}

/// Error returned when a member's release does not support the cluster's feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster requires feature level {cluster}, but this member's release only supports \
     level {known}; install the release that the other members run"
)]
pub struct UnsupportedLevel {
    /// The feature level that the cluster requires.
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
