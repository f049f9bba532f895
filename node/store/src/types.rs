//! The openraft type configuration and its type aliases.
//!
//! This module does not depend on storage, the network or the state machine's implementation.

use std::fmt;

use anneal_statemachine::outcome::Outcome;
use bytes::Bytes;
use openraft::alias::{
    CommittedLeaderIdOf, EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf,
};

openraft::declare_raft_types!(
    /// The openraft type configuration for Anneal.
    pub TypeConfig:
        D = Proposal,
        R = ApplyResponse,
        NodeId = u64,
        Node = MemberNode,
);

/// Identifies a log entry by term, leader and index.
pub type LogId = LogIdOf<TypeConfig>;
/// A log entry whose command is still encoded.
pub type Entry = EntryOf<TypeConfig>;
/// A Raft vote: a term, a candidate and whether a quorum has granted the vote.
pub type Vote = VoteOf<TypeConfig>;
/// Uniquely identifies a period of leadership by term and member.
pub type LeadershipId = CommittedLeaderIdOf<TypeConfig>;
/// A membership config together with the ID of the log entry that introduced it.
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
/// The voters and learners of the cluster.
pub type Membership = openraft::Membership<u64, MemberNode>;
/// The last log ID and membership included in a checkpoint.
pub type CheckpointMeta = SnapshotMetaOf<TypeConfig>;
/// Payload of a log entry: blank, a command or a membership config.
pub type EntryPayload = openraft::EntryPayload<Proposal, Membership>;

/// A command encoded by its proposer. Clones share the bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// An encoded `anneal.log.v1.Command`.
    pub command: Bytes,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.command.len())
    }
}

/// Response to the proposer once its entry is applied. Holds `None` for entries without a command.
#[derive(Clone, Debug, Default)]
pub struct ApplyResponse(pub Option<Outcome>);

/// Per-member data stored in the membership config.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberNode {
    /// The `HOST:PORT` passed to `--listen`. Empty for a member without a listener.
    pub address: String,
    /// Whether the member is promoted from learner to voter automatically once it has caught up.
    pub becomes_voter: bool,
}
