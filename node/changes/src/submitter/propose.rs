//! Proposes a stack change to the replicated log, either as one entry or as staged parts followed
//! by a commit entry. Does not depend on how the change was computed.

use std::{collections::VecDeque, iter::zip};

use crate::submission::{
    StackReader, SubmitError, Unavailable,
    stage::{self, SplitDifference},
};
use anneal_statemachine::{
    command::{Change, CommandKind, CommitStaged, Difference, StagePart},
    id::{Revision, StackId},
    outcome::{Outcome, Rejection},
};
use anneal_store::replica::{PendingProposal, ProposeError};

use super::{ChangeContext, SubmitOutcome, Submitter, inquiry::stage_id, to_submit_outcome};

/// Maximum number of staged parts in flight. Pipelining lets later parts be written and replicated
/// while an earlier part is applied.
const MAX_PARTS_IN_FLIGHT: usize = 4;

/// The kind of [`Change`] to propose, without its content. The content (a `Difference`) is passed
/// separately, because it may first have to be split over several log entries.
pub(super) enum ChangeKind {
    /// Creates a new stack.
    Create,
    /// Updates the given stack, which is at the given revision.
    Update(StackId, Revision),
    /// Rolls `stack` back from revision `base` to revision `to`.
    Rollback {
        stack: StackId,
        base: Revision,
        to: Revision,
        /// The failed revision, if this is an automatic rollback.
        failed: Option<Revision>,
    },
}

impl ChangeKind {
    /// Returns the stack that the change was computed against.
    fn stack(&self) -> Option<StackId> {
        match *self {
            Self::Create => None,
            Self::Update(stack, _) | Self::Rollback { stack, .. } => Some(stack),
        }
    }

    fn into_change(self, difference: Difference) -> Change {
        match self {
            Self::Create => Change::Create { difference },
            Self::Update(_, base) => Change::Update { base, difference },
            Self::Rollback {
                base, to, failed, ..
            } => Change::Rollback {
                base,
                to,
                difference,
                failed,
            },
        }
    }
}

/// A staged part with its pending proposal, or the error from submitting the part to Raft.
struct InFlightPart {
    part: StagePart,
    pending: Result<PendingProposal, ProposeError>,
}

impl Submitter {
    pub(super) async fn propose(
        &self,
        request: &ChangeContext,
        change_kind: ChangeKind,
        difference: Difference,
    ) -> Result<SubmitOutcome, SubmitError> {
        let (mut difference, compliant_base, _turn) = self.admit(request, difference).await?;
        self.record_authorship(request, &mut difference);
        let SplitDifference { parts, rest } = split_difference(difference).await?;
        let stack = change_kind.stack();
        let change = request.to_command(change_kind.into_change(rest));
        // The log entries of a large change share a stage id. Use a new id for each attempt, so
        // that a retry cannot pick up entries left by an earlier attempt.
        let stage = stage_id(request.request);
        let parts = zip(0.., parts).map(|(part, content)| StagePart {
            stage,
            part,
            stack,
            set: content.set,
            remove: content.remove,
            plan: content.plan,
        });
        let kind = match self.stage_parts(parts).await? {
            0 => CommandKind::ChangeStack(change),
            parts => CommandKind::CommitStaged(CommitStaged {
                stage,
                parts,
                change,
            }),
        };
        if let Some(stack) = stack {
            self.check_same_stack(request, stack)?;
        }
        let outcome = to_submit_outcome(self.commit_accepted(kind).await?)?;
        if let Some(base) = compliant_base.filter(|_| outcome.changed) {
            (self.compilers.built_in).record_admitted(base, outcome.stack, outcome.revision);
        }
        Ok(outcome)
    }

    /// Checks that the name in `request` still refers to `stack`. Call this after all slow work, just
    /// before the proposal.
    ///
    /// A command holds only a name and a base revision. If the stack has been deleted, a new stack
    /// of the same name may be at that revision too, and the state machine would accept the change.
    pub(super) fn check_same_stack(
        &self,
        request: &ChangeContext,
        stack: StackId,
    ) -> Result<(), SubmitError> {
        let rejection = match self.replica.stack(&request.namespace, &request.name) {
            Some(current) if current.id == stack => return Ok(()),
            Some(current) => Rejection::BaseMoved {
                current: current.revision,
            },
            None => Rejection::StackNotFound {
                name: request.name.as_str().into(),
            },
        };
        Err(rejection.into())
    }

    /// Proposes each part of a large change as a log entry, with up to `MAX_PARTS_IN_FLIGHT`
    /// proposals outstanding. Returns the number of parts.
    async fn stage_parts(
        &self,
        parts: impl Iterator<Item = StagePart>,
    ) -> Result<u32, SubmitError> {
        let mut count = 0;
        let mut in_flight = VecDeque::with_capacity(MAX_PARTS_IN_FLIGHT);
        for part in parts {
            if in_flight.len() == MAX_PARTS_IN_FLIGHT
                && let Some(first) = in_flight.pop_front()
            {
                self.wait_for_part(first).await?;
            }
            let kind = CommandKind::StagePart(part.clone());
            let pending = self.replica.submit_as_leader(kind).await;
            in_flight.push_back(InFlightPart { part, pending });
            count += 1;
        }
        for part in in_flight {
            self.wait_for_part(part).await?;
        }
        Ok(count)
    }

    /// Waits until one part of a large change is committed to the log. If the part was lost or
    /// arrived out of order, proposes it again. Committing a part twice is harmless.
    async fn wait_for_part(
        &self,
        InFlightPart { part, pending }: InFlightPart,
    ) -> Result<(), SubmitError> {
        let committed = match pending {
            Ok(pending) => self.replica.committed(pending).await,
            Err(error) => Err(error),
        };
        match committed.map(|committed| committed.outcome) {
            Ok(Outcome::Rejected(Rejection::StageIncomplete { .. })) | Err(_) => {
                let retried = self.commit_accepted(CommandKind::StagePart(part)).await;
                retried.map(drop).map_err(with_known_outcome)
            }
            Ok(Outcome::Rejected(rejection)) => Err(rejection.into()),
            Ok(_) => Ok(()),
        }
    }
}

/// Splits `difference` into parts if it does not fit into one log entry. For a large difference,
/// this work runs on a blocking thread, so that async tasks are not delayed.
async fn split_difference(difference: Difference) -> Result<SplitDifference, SubmitError> {
    if !stage::is_large(&difference) {
        return Ok(stage::split(difference)?);
    }
    let divided = tokio::task::spawn_blocking(move || stage::split(difference)).await;
    let divided = divided.map_err(|error| SubmitError::Internal(error.to_string()))?;
    Ok(divided?)
}

/// Marks an error from writing one part of a large change as a definite failure. Even if the part
/// reached the log, it has no effect without the final `CommitStaged` entry.
fn with_known_outcome(error: SubmitError) -> SubmitError {
    match error {
        SubmitError::Unavailable(unavailable) => SubmitError::Unavailable(Unavailable {
            outcome_unknown: false,
            ..unavailable
        }),
        other => other,
    }
}
