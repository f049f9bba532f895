//! Members and the cluster, as one member sees them.

/// What a member is to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It decides.
    Leader,
    /// It votes and can lead.
    Voter,
    /// It only receives.
    Learner,
}

impl Role {
    /// The word that listings show.
    pub fn word(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Learner => "learner",
        }
    }
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its id.
    pub id: u64,
    /// HOST:PORT.
    pub address: String,
    /// What it is.
    pub role: Role,
    /// The last entry in its log; as far as known, if it does not answer.
    pub last_log_index: u64,
    /// The last entry that it applied; 0 if it does not answer.
    pub applied_index: u64,
    /// It answers.
    pub reachable: bool,
    /// A learner that votes by itself once it has caught up.
    pub becomes_voter: bool,
}

/// The cluster, as one member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// Which cluster.
    pub cluster_id: String,
    /// Its leader.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// Who sees it so.
    pub answered_by: u64,
    /// The last entry in that one's log.
    pub last_log_index: u64,
    /// The last entry that it applied.
    pub applied_index: u64,
    /// The last entry in its checkpoint.
    pub checkpoint_index: u64,
    /// The last entry that is no longer in its log.
    pub purged_index: u64,
    /// Number of voters.
    pub voters: usize,
    /// Number of learners.
    pub learners: usize,
}
