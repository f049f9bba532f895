//! The file store's view of the cluster.

use std::collections::BTreeSet;

use super::FileId;

/// The facts that the file store needs from its replica.
pub(crate) trait Cluster: Send + Sync {
    /// Returns the voters of the latest membership.
    fn voters(&self) -> Voters;

    /// Returns all members, including learners and this member.
    fn members(&self) -> Vec<Peer>;

    /// Returns the bundles that the applied state refers to, in one or all namespaces.
    fn references(&self, namespace: Option<&str>) -> BTreeSet<FileId>;

    /// Returns the referenced bundles whose temporary files are still needed.
    fn running(&self) -> BTreeSet<FileId>;
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) id: u64,
    pub(crate) address: String,
}

/// The sets of voters of a membership: one set, or two during a change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Voters(pub(crate) Vec<BTreeSet<u64>>);

impl Voters {
    /// Returns whether `members` include a majority of every set.
    pub(super) fn has_quorum(&self, members: &BTreeSet<u64>) -> bool {
        let is_majority = |set: &BTreeSet<u64>| 2 * set.intersection(members).count() > set.len();
        !self.0.is_empty() && self.0.iter().all(is_majority)
    }

    pub(super) fn contains(&self, member: u64) -> bool {
        self.0.iter().any(|set| set.contains(&member))
    }
}
