//! Handles requests to roll back or restore a stack to an earlier revision.

use crate::submission::{
    Compiler, ConstraintChecks, CurrentStack, PreparedChange, StackReader as _, SubmitError,
    rollback_target,
};
use anneal_statemachine::command::{Consent, Difference, Sender, StackAction};
use anneal_statemachine::id::{RequestId, Revision};
use anneal_store::replica::Replica;

use super::propose::ChangeKind;
use super::{ChangeContext, MAX_ATTEMPTS, NO_SNAPSHOT, SubmitOutcome, Submitter};
use crate::preview::{affects_protected_stack, check_protected, check_removals};

/// Where a requested rollback returns to, which also decides what the rollback may destroy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackTarget {
    /// The last settled revision. Permits only undoing the unfinished change.
    Settled,
    /// A revision that the user has named. Permits whatever is needed to reach it.
    Named(Revision),
    /// The revision before an update that a client of the Heat API has cancelled.
    BeforeHeatUpdate(Revision),
}

impl RollbackTarget {
    /// Returns the requested revision, or `None` for the last settled one.
    pub fn revision(self) -> Option<Revision> {
        match self {
            Self::Settled => None,
            Self::Named(to) | Self::BeforeHeatUpdate(to) => Some(to),
        }
    }

    fn consent(self) -> Consent {
        match self {
            Self::Settled => Consent::Rollback,
            Self::Named(_) => Consent::TEMPLATE,
            Self::BeforeHeatUpdate(_) => Consent::Template(Sender::Heat),
        }
    }
}

impl Submitter {
    /// Rolls a stack back. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`SubmitError`] if the rollback cannot be computed, is rejected or cannot be
    /// committed.
    pub async fn rollback(
        &self,
        context: &ChangeContext,
        to: RollbackTarget,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.linearize().await?;
        self.deduplicated(context, self.rollback_as(context, to, None))
            .await
    }

    /// Restores the revision that `snapshot` refers to, like a rollback to that revision. Must be
    /// called on the leader.
    ///
    /// # Errors
    /// Returns an error if the snapshot does not exist. See also [`SubmitError`].
    pub async fn restore(
        &self,
        context: &ChangeContext,
        snapshot: RequestId,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.linearize().await?;
        self.deduplicated(context, self.restore_once(context, snapshot))
            .await
    }

    async fn restore_once(
        &self,
        context: &ChangeContext,
        snapshot: RequestId,
    ) -> Result<SubmitOutcome, SubmitError> {
        let current = self.stack(context)?;
        let revision = self.replica.read(|state| {
            let mut snapshots = state.stack(current.id)?.row.snapshots.iter();
            let known = snapshots.find(|known| known.id == snapshot)?;
            Some(known.revision)
        });
        let revision = revision.ok_or_else(|| SubmitError::Argument(NO_SNAPSHOT.to_owned()))?;
        self.rollback_as(
            context,
            RollbackTarget::Named(revision),
            Some(StackAction::Restore),
        )
        .await
    }

    async fn rollback_as(
        &self,
        context: &ChangeContext,
        target: RollbackTarget,
        action: Option<StackAction>,
    ) -> Result<SubmitOutcome, SubmitError> {
        for _ in 0..MAX_ATTEMPTS {
            self.wait_for_pending_change(&context.namespace, &context.name)
                .await?;
            let current = self.stack(context)?;
            if current.has_pending_changes {
                continue;
            }
            let to = rollback_target(&self.replica, &current, target.revision())?;
            let base = current.revision;
            let failed = None;
            let change_kind = ChangeKind::Rollback {
                stack: current.id,
                base,
                to,
                failed,
            };
            let consent = target.consent();
            let result = if to == current.revision && !current.deleting {
                let difference = Difference {
                    action,
                    ..Difference::new(consent)
                };
                self.propose(context, change_kind, difference).await
            } else {
                self.propose_rollback(context, current, to, change_kind, (action, consent))
                    .await
            };
            match result {
                Err(error) if context.base.is_none() && error.is_conflict() => {}
                other => return other,
            }
        }
        Err(SubmitError::TooBusy(MAX_ATTEMPTS))
    }

    /// Computes and proposes the rollback to revision `to`.
    pub(super) async fn propose_rollback(
        &self,
        context: &ChangeContext,
        current: CurrentStack,
        to: Revision,
        change_kind: ChangeKind,
        (action, consent): (Option<StackAction>, Consent),
    ) -> Result<SubmitOutcome, SubmitError> {
        let has_failed = matches!(
            change_kind,
            ChangeKind::Rollback {
                failed: Some(_),
                ..
            }
        );
        // The rollback counts as automatic if it follows a failure and undoes only revisions that
        // the cluster itself created.
        let is_automatic =
            has_failed && rollback_target(&self.replica, &current, Some(to))? == current.revision;
        let job = move |compiler: &Compiler, replica: &Replica| {
            let mut difference = compiler.revert_to(replica, &current, to, has_failed)?;
            difference.action = action;
            difference.automatic = is_automatic;
            difference.consent = consent;
            if difference.consent.covers_earlier_work() {
                return check_as_submission(compiler, replica, current, difference, to);
            }
            let is_live = replica.read(|state| {
                (state.stack(current.id)).is_some_and(|stack| stack.row.permits.is_live)
            });
            if to < current.settled_revision || (is_live && !has_failed) {
                check_protection_stays(replica, &current, &difference, to)?;
            }
            // A manual rollback must not remove protected data. A rollback to revision 0 needs no
            // check here, because the state machine checks it like a deletion of the stack. The state
            // machine also holds the protected deletions of an automatic rollback.
            if !has_failed && to != Revision(0) {
                check_removals(replica, &current, &difference)?;
            }
            Ok(difference)
        };
        let difference = if has_failed {
            self.run_job(context.scope(), job).await?
        } else {
            self.run_job_in_namespace(context.scope(), job).await?
        };
        self.propose(context, change_kind, difference).await
    }
}

/// Rejects a rollback to a named revision if submitting that revision's template would be rejected.
fn check_as_submission(
    compiler: &Compiler,
    replica: &Replica,
    current: CurrentStack,
    difference: Difference,
    to: Revision,
) -> Result<Difference, SubmitError> {
    let prepared = PreparedChange {
        base: Some(current),
        difference,
        constraint_checks: ConstraintChecks::default(),
        warnings: Vec::new(),
    };
    if to != Revision(0) && affects_protected_stack(replica, &prepared) {
        check_protected(compiler, replica, &prepared)?;
    }
    Ok(prepared.difference)
}

/// Rejects a rollback that removes `protect` or `stateful` although no user has named its revision.
fn check_protection_stays(
    replica: &Replica,
    current: &CurrentStack,
    difference: &Difference,
    to: Revision,
) -> Result<(), SubmitError> {
    let unprotected = difference.set.iter().find_map(|set| {
        let (target, now) = (
            set.definition.as_ref()?,
            replica.desired(current.id, &set.name)?,
        );
        let stateful = now.policy.as_deref().and_then(|policy| policy.stateful);
        let is_stateful = |key: Option<bool>| key.unwrap_or(now.traits.is_stateful());
        if now.is_protected() && !target.policy.protect {
            return Some((set, "protect"));
        }
        (now.definition.is_some() && is_stateful(stateful) && !is_stateful(target.policy.stateful))
            .then_some((set, "stateful"))
    });
    unprotected.map_or(Ok(()), |(set, key)| {
        Err(SubmitError::Argument(format!(
            "returning to revision {to} removes `{key}` from resource {}: to do that, run \
             `anneal stack rollback STACK --to {to}`",
            set.name
        )))
    })
}
