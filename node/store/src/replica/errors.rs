//! Operational errors of a replica, most of which can be retried later or on another member.
//!
//! Rejections by the state machine are outcomes, not errors, and are not defined here.

use tonic::Status;

use super::COMMAND_BYTES;

/// The last known leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    pub member_id: u64,
    /// The `HOST:PORT` at which callers can reach the leader.
    pub address: String,
}

/// Error returned when a proposal produces no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader. The command was not proposed.
    #[error("this member is not the leader{}", hint_text(.0))]
    NotLeader(Option<LeaderHint>),
    /// The cluster has no leader, or the leader has lost its quorum. The command was not proposed.
    #[error("no quorum: {0}")]
    Unavailable(String),
    /// Leadership was lost after the command was proposed. The command may or may not take effect.
    #[error(
        "leadership was lost before the proposal was committed; the proposal may still take effect"
    )]
    Unknown,
    /// The command was proposed, but no quorum responded in time. The command may or may not take
    /// effect.
    #[error(
        "a majority of the cluster members did not confirm the change in time; the change may \
         still take effect"
    )]
    Undecided,
    /// The command exceeds the maximum entry size and was not proposed. Retrying will not help.
    #[error(
        "the request is too large to replicate ({bytes} bytes): the limit is {COMMAND_BYTES} \
         bytes"
    )]
    TooLarge {
        /// Encoded size of the command.
        bytes: usize,
    },
    /// The replica has stopped permanently.
    #[error("this member has stopped: {0}")]
    Stopped(String),
}

/// Error returned when a linearizable read cannot be served.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This member is not the leader.
    #[error("this member is not the leader{}", hint_text(.0))]
    NotLeader(Option<LeaderHint>),
    /// No leader with a quorum is reachable.
    #[error("no quorum: {0}")]
    Unavailable(String),
    /// The replica has stopped permanently.
    #[error("this member has stopped: {0}")]
    Stopped(String),
}

/// Error returned when a membership change fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This member is not the leader.
    #[error("this member is not the leader{}", hint_text(.0))]
    NotLeader(Option<LeaderHint>),
    /// The member ID is not in the membership.
    #[error("member {0} is not in the cluster")]
    NoSuchMember(u64),
    /// The remaining reachable voters would not form a quorum.
    #[error(
        "the cluster would have no quorum without member {member_id}: only {live} of \
         {voters} remaining voters are reachable"
    )]
    LosesQuorum {
        /// The member to be removed or demoted.
        member_id: u64,
        /// Number of reachable voters, not counting the member to be removed or demoted.
        live: usize,
        /// Total number of remaining voters.
        voters: usize,
    },
    /// The voters after the change do not have the stored files yet. Holds the cause.
    #[error(
        "the change would leave stored files on too few voters: {0}; check `anneal cluster \
         alarms`, and try again"
    )]
    FilesNotReplicated(String),
    /// Leadership can only be transferred to a voter.
    #[error("member {0} is not a voter")]
    NotVoter(u64),
    /// No other reachable voter can become the leader.
    #[error("no other voter is reachable")]
    NoSuccessor,
    /// The chosen voter did not become the leader, and this member was elected again.
    #[error(
        "member {0} did not take over, so the leader has not changed; check that the member is running"
    )]
    TransferFailed(u64),
    /// No leader with a quorum is available.
    #[error("no quorum: {0}")]
    Unavailable(String),
    /// The replica has stopped permanently.
    #[error("this member has stopped: {0}")]
    Stopped(String),
}

fn hint_text(hint: &Option<LeaderHint>) -> String {
    match hint {
        Some(LeaderHint { member_id, address }) => {
            format!("; the leader is member {member_id} at {address}")
        }
        None => "; no leader is known".into(),
    }
}

impl ReadError {
    /// Converts the error to a gRPC status.
    pub fn status(&self) -> Status {
        Status::unavailable(self.to_string())
    }
}

impl MembershipError {
    /// Converts the error to a gRPC status.
    pub fn status(&self) -> Status {
        let text = self.to_string();
        match self {
            Self::NoSuchMember(_) => Status::not_found(text),
            Self::LosesQuorum { .. }
            | Self::FilesNotReplicated(_)
            | Self::NotVoter(_)
            | Self::NoSuccessor
            | Self::TransferFailed(_) => Status::failed_precondition(text),
            Self::NotLeader(_) | Self::Unavailable(_) | Self::Stopped(_) => {
                Status::unavailable(text)
            }
        }
    }
}
