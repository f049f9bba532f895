//! Status of the cluster and its members, from one member's point of view.

/// A member's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Accepts proposals and replicates the log.
    Leader,
    /// Votes in elections and can become the leader.
    Voter,
    /// Replicates the log without voting.
    Learner,
}

impl Role {
    /// Returns the name shown in member listings.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Learner => "learner",
        }
    }
}

/// Status of a single member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    pub id: u64,
    /// The member's address, as `HOST:PORT`.
    pub address: String,
    pub role: Role,
    /// Index of the member's last log entry. For an unreachable member, the last index known to be
    /// replicated.
    pub last_log_index: u64,
    /// Index of the member's last applied entry, or 0 if the member is unreachable.
    pub applied_index: u64,
    /// Whether the member responded to the status request.
    pub reachable: bool,
    /// Whether the member is a learner that will be promoted automatically once it has caught up.
    pub becomes_voter: bool,
}

/// Status of the cluster, from the responding member's point of view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    pub cluster_id: String,
    /// ID of the current leader, if known.
    pub leader: Option<u64>,
    /// Current Raft term.
    pub term: u64,
    /// ID of the member that produced this view.
    pub answered_by: u64,
    /// Index of the responding member's last log entry.
    pub last_log_index: u64,
    /// Index of the responding member's last applied entry.
    pub applied_index: u64,
    /// Index of the last entry in the responding member's checkpoint.
    pub checkpoint_index: u64,
    /// Index of the last entry purged from the responding member's log.
    pub purged_index: u64,
    /// Number of voters.
    pub voters: usize,
    /// Number of learners.
    pub learners: usize,
}
