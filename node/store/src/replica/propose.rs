//! Submits commands to Raft. Each command is timestamped, encoded and bound to the leadership under
//! which it is proposed.
//!
//! | Leadership | Waits until applied | Only submits to Raft |
//! |---|---|---|
//! | current | `propose`, `commit` (also returns the index) | `submit_as_leader` |
//! | given by the caller | `propose_as`, `propose_until_applied` (retries) | `submit` |
//!
//! This module does not depend on the meaning of commands.

use std::time::{Duration, Instant};

use anneal_statemachine::{
    command::{Command, CommandKind},
    outcome::Outcome,
};
use anneal_telemetry::traces;
use openraft::{
    errors::{ClientWriteError, ForwardReason, ForwardToLeader},
    impls::ProgressResponder,
    raft::ClientWriteResult,
};
use tokio::sync::oneshot;

use super::{LeaderHint, Leadership, ProposeError, Replica};
use crate::{
    attribution, codec,
    network::MAX_MESSAGE_BYTES,
    types::{Proposal, TypeConfig},
};

/// How long a leader waits for a quorum to acknowledge it before treating the quorum as lost. The
/// wait occurs after an election, or when followers are slow.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay between attempts in `propose_until_applied`.
const PROPOSE_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Delay between attempts while the leader waits for a quorum.
const QUORUM_RETRY_DELAY: Duration = Duration::from_millis(10);

/// If no quorum acknowledges the leader for this long, pending proposals are reported as having an
/// unknown outcome.
///
/// A quorum that has been lost for this long is unlikely to return soon. A slow but responsive
/// quorum does not trigger the timeout.
const QUORUM_LOSS_TIMEOUT: Duration = Duration::from_secs(8);
/// Interval between checks for a lost quorum.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum size of an encoded command.
///
/// A command must fit into a gRPC message, with room to spare for the other fields. A larger entry
/// could never be replicated, and would block all later entries.
///
/// A template can contain a value of up to 16 MiB. A command stores such a value twice, in the
/// resource's definition and in its source, so the limit must exceed 32 MiB.
pub const COMMAND_BYTES: usize = 40 << 20;
const _: () = assert!(COMMAND_BYTES + (16 << 20) <= MAX_MESSAGE_BYTES);

/// A proposal that has been committed and applied.
#[derive(Clone, Debug)]
pub struct Committed {
    /// Log index of the entry.
    pub index: u64,
    /// Result from the state machine, which may be a rejection.
    pub outcome: Outcome,
}

/// A proposal that has been submitted to Raft. Dropping this handle does not cancel the proposal.
pub struct PendingProposal {
    result: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
}

impl PendingProposal {
    /// Waits until the proposal is applied.
    pub async fn committed(self) -> Result<Committed, ProposeError> {
        match self.result.await {
            Ok(Ok(response)) => {
                let outcome = response
                    .data
                    .0
                    .expect("a command entry always has an outcome");
                Ok(Committed {
                    index: response.log_id.index,
                    outcome,
                })
            }
            Ok(Err(error)) => Err(to_propose_error(error)),
            Err(_) => Err(ProposeError::Unknown),
        }
    }
}

/// Builds the command to append to the log, with a timestamp from `leadership`. A user's request
/// also records its caller.
fn build_command(leadership: &Leadership, kind: CommandKind) -> Command {
    let caller = kind.request().and_then(|_| attribution::current_caller());
    let kind = match caller {
        Some(caller) => CommandKind::Audited {
            caller: caller.into(),
            trace: traces::current_traceparent().map(Into::into),
            kind: Box::new(kind),
        },
        None => kind,
    };
    Command {
        stamp: leadership.stamp(),
        kind,
    }
}

impl Replica {
    /// Proposes a command and waits until the command is applied. Fails unless this member is the
    /// leader.
    pub async fn propose(&self, kind: CommandKind) -> Result<Outcome, ProposeError> {
        Ok(self.commit(kind).await?.outcome)
    }

    /// Like [`Self::propose`], but also returns the log index. Losing the quorum ends the wait but
    /// does not cancel the proposal.
    pub async fn commit(&self, kind: CommandKind) -> Result<Committed, ProposeError> {
        let leadership = self.leading().await?;
        self.unless_quorum_lost(self.commit_as(&leadership, kind))
            .await
    }

    /// Like [`Self::submit`], but looks up this member's current `Leadership` instead of taking it
    /// as an argument. Fails unless this member is the leader.
    pub async fn submit_as_leader(
        &self,
        kind: CommandKind,
    ) -> Result<PendingProposal, ProposeError> {
        let leadership = self.leading().await?;
        self.submit(&leadership, kind).await
    }

    /// Waits until a submitted proposal is applied. Losing the quorum ends the wait but does not
    /// cancel the proposal.
    pub async fn committed(&self, pending: PendingProposal) -> Result<Committed, ProposeError> {
        self.unless_quorum_lost(pending.committed()).await
    }

    pub(super) async fn unless_quorum_lost<T>(
        &self,
        decided: impl Future<Output = Result<T, ProposeError>>,
    ) -> Result<T, ProposeError> {
        tokio::select! {
            biased;
            committed = decided => committed,
            () = self.quorum_lost() => Err(ProposeError::Undecided),
        }
    }

    /// Completes once this leader has had no quorum acknowledgement for `QUORUM_LOSS_TIMEOUT`.
    async fn quorum_lost(&self) {
        let mut last_ack = Instant::now();
        while last_ack.elapsed() < QUORUM_LOSS_TIMEOUT {
            tokio::time::sleep(QUORUM_CHECK_INTERVAL).await;
            let acknowledged = self.quorum_acknowledged();
            last_ack = acknowledged.map_or(last_ack, |at| at.max(last_ack));
        }
    }

    /// Like [`Self::propose`], but fails if this member has stopped being the leader since
    /// `leadership` was obtained, even if the member was elected again.
    pub async fn propose_as(
        &self,
        leadership: &Leadership,
        kind: CommandKind,
    ) -> Result<Outcome, ProposeError> {
        Ok(self.commit_as(leadership, kind).await?.outcome)
    }

    /// Proposes an idempotent command under the given leadership, retrying until the command is
    /// applied.
    ///
    /// The caller must cancel the future when the leadership ends. Until then, failures are treated
    /// as a temporary loss of quorum.
    ///
    /// # Errors
    ///
    /// Returns an error if the replica has stopped.
    pub async fn propose_until_applied(
        &self,
        leadership: &Leadership,
        kind: CommandKind,
    ) -> Result<Committed, ProposeError> {
        loop {
            match self.commit_as(leadership, kind.clone()).await {
                Err(error @ ProposeError::Stopped(_)) => return Err(error),
                Err(error) => {
                    anneal_telemetry::debug!(%error, "proposal failed; retrying");
                    tokio::time::sleep(PROPOSE_RETRY_DELAY).await;
                }
                committed => return committed,
            }
        }
    }

    async fn commit_as(
        &self,
        leadership: &Leadership,
        kind: CommandKind,
    ) -> Result<Committed, ProposeError> {
        let command = build_command(leadership, kind);
        let deadline = Instant::now() + QUORUM_TIMEOUT;
        loop {
            let pending = self.submit_command(leadership, &command).await?;
            match pending.committed().await {
                Err(ProposeError::Unavailable(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(QUORUM_RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }

    /// Submits a command to Raft under the given leadership without waiting for the outcome.
    /// Proposals are committed in submission order.
    pub async fn submit(
        &self,
        leadership: &Leadership,
        kind: CommandKind,
    ) -> Result<PendingProposal, ProposeError> {
        let command = build_command(leadership, kind);
        self.submit_command(leadership, &command).await
    }

    async fn submit_command(
        &self,
        leadership: &Leadership,
        command: &Command,
    ) -> Result<PendingProposal, ProposeError> {
        let proposal = Proposal {
            command: codec::encode_command(command),
        };
        let bytes = proposal.command.len();
        if bytes > COMMAND_BYTES {
            return Err(ProposeError::TooLarge { bytes });
        }
        let (responder, result) = ProgressResponder::complete_only();
        let write = self
            .raft()
            .write(proposal)
            .with_leader(leadership.id)
            .responder(responder);
        write
            .await
            .map_err(|fatal| ProposeError::Stopped(fatal.to_string()))?;
        Ok(PendingProposal { result })
    }

    /// Returns this member's leadership, waiting briefly if the member has just been elected.
    pub(super) async fn leading(&self) -> Result<Leadership, ProposeError> {
        use super::LeadershipView as View;
        let mut view = self.leadership();
        let ready = view.wait_for(|view| *view != View::Elected);
        let ready = match tokio::time::timeout(QUORUM_TIMEOUT, ready).await {
            Ok(Ok(view)) => view.clone(),
            Ok(Err(_)) => return Err(ProposeError::Stopped("Raft has stopped".into())),
            Err(_) => {
                let reason = "this member was elected, but no quorum has acknowledged it yet";
                return Err(ProposeError::Unavailable(reason.into()));
            }
        };
        match ready {
            View::Leading(leadership) => Ok(leadership),
            View::Follower(hint) => Err(ProposeError::NotLeader(Some(hint))),
            View::None | View::Elected => Err(ProposeError::NotLeader(None)),
        }
    }
}

fn to_propose_error(error: ClientWriteError<TypeConfig>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => match forward.reason {
            ForwardReason::LeaseExpired => ProposeError::Unavailable(
                "the leader is waiting for a quorum acknowledgement".into(),
            ),
            ForwardReason::LeadershipTransfer => ProposeError::NotLeader(leader_hint(&forward)),
            ForwardReason::NotLeader => ProposeError::NotLeader(leader_hint(&forward)),
        },
        ClientWriteError::LogEntryDiscarded(_) => ProposeError::Unknown,
        // These errors are not expected for command proposals.
        error @ (ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_)) => ProposeError::Unavailable(error.to_string()),
    }
}

pub(super) fn leader_hint(forward: &ForwardToLeader<TypeConfig>) -> Option<LeaderHint> {
    let address = forward.leader_node.as_ref()?.address.clone();
    Some(LeaderHint {
        member_id: forward.leader_id?,
        address,
    })
}
