//! Enforces a namespace's policy outside the compiler: immediately before a change is proposed to
//! the log, and for requests that involve no compilation.

use crate::submission::{Admission, StackVersion, SubmitError, from_compliance_error};
use anneal_memory::DiskSpace;
use anneal_policy::PolicyScope;
use anneal_resource::storage::added_bytes;
use anneal_statemachine::{
    command::{Difference, StackAction},
    id::StackId,
};

use super::{ChangeContext, Submitter, proposal_locks::ProposalLock};

impl Submitter {
    /// Refuses all changes except deletions while the disk of `directory` is nearly full.
    #[must_use]
    pub fn with_data_dir(self, directory: &std::path::Path) -> Self {
        let data_dir = Some(directory.into());
        Self { data_dir, ..self }
    }

    /// Refuses to delete a stack that has yet to adopt some objects of its export. The deletion would
    /// succeed and leave those objects behind, although their previous owner has released them.
    pub(super) fn check_adopted(&self, context: &ChangeContext) -> Result<(), SubmitError> {
        let pending = self.replica.read(|state| {
            let stack = state.stack_named(&context.namespace, &context.name)?;
            (state.last_action(stack)).filter(|last| last.action == StackAction::Adopt)?;
            state.resources_after(stack, None).find_map(|id| {
                let resource = state.resource(id)?;
                let has_object =
                    !resource.import?.is_leftover() && !resource.desired?.traits.derived_id;
                has_object.then(|| resource.name.clone())
            })
        });
        pending.map_or(Ok(()), |resource| {
            Err(SubmitError::Argument(format!(
                "stack {name} has not adopted the object of {resource}, so a deletion would leave \
                 that object behind: see `anneal stack explain {name}` to finish the adoption, or \
                 keep all objects with `anneal stack abandon {name}`",
                name = context.name
            )))
        })
    }

    /// Checks a change against the namespace's policy.
    ///
    /// Hold the returned lock until the change is committed. The lock keeps concurrent changes from
    /// together exceeding a limit. See [`Admission::check`] for the returned `StackVersion`.
    pub(super) async fn admit(
        &self,
        context: &ChangeContext,
        difference: Difference,
    ) -> Result<(Difference, Option<StackVersion>, Option<ProposalLock>), SubmitError> {
        // Skip the policy check for an automatic change that touches no resource. Such a change
        // only records that a scaling signal was rejected.
        let is_bookkeeping =
            difference.automatic && difference.set.is_empty() && difference.remove.is_empty();
        let added = added_bytes(&difference);
        if let Some(directory) = self
            .data_dir
            .as_deref()
            .filter(|_| added > 0 && !is_bookkeeping)
        {
            let space = DiskSpace::at(directory).map_err(|error| {
                SubmitError::Internal(format!("cannot measure the free disk space: {error}"))
            })?;
            if space.after(added).is_nearly_full() {
                return Err(SubmitError::DiskFull(directory.to_owned()));
            }
        }
        let admission = self.admission(context.scope());
        let Some(admission) = admission.filter(|_| !is_bookkeeping) else {
            return Ok((difference, None, None));
        };
        let mut turn = None;
        if admission.policy.limits_size() {
            turn = Some(self.proposal_locks.lock(&context.namespace).await);
            // Wait until this replica has applied all committed changes, so that the namespace's
            // totals are current. The state machine does not check the limits again.
            self.linearize().await?;
        }
        let (name, meter, replica) = (
            context.name.clone(),
            self.storage.clone(),
            self.replica.clone(),
        );
        let check = move || {
            let policy = &admission.policy;
            if added > 0 && policy.max_storage_bytes.is_some() {
                let used = meter.measure(&replica, policy.namespace());
                policy.check_storage(used.map_err(internal_error)? + added)?;
            }
            admission
                .check(&name, &difference)
                .map(|base| (difference, base))
        };
        let (difference, base) = run_blocking(check).await?;
        Ok((difference, base, turn))
    }

    /// Checks the existing objects of a stack against the policy of `scope`. Passes if the stack
    /// does not exist, or if no rules apply.
    pub(super) async fn check_objects(&self, scope: PolicyScope<'_>) -> Result<(), SubmitError> {
        let admission = self.admission(scope);
        let found = admission.and_then(|it| Some((it.stack(scope.stack)?, it)));
        let Some((stack, admission)) = found else {
            return Ok(());
        };
        run_blocking(move || {
            admission
                .compliance()
                .check_objects(stack)
                .map_err(from_compliance_error)
        })
        .await
    }

    /// Checks that the providers of a stack may be called.
    ///
    /// # Errors
    ///
    /// Returns [`SubmitError::Policy`] if the stack has a resource that the policy forbids.
    pub async fn check_not_frozen(&self, stack: StackId) -> Result<(), SubmitError> {
        let Some(row) = self.replica.read(|it| Some(it.stack(stack)?.row.clone())) else {
            return Ok(());
        };
        self.check_stack(stack, PolicyScope::of_row(&row)).await
    }

    /// Checks the objects and the declared resources of `stack` against the policy of `scope`.
    ///
    /// # Errors
    ///
    /// Returns [`SubmitError::Policy`] if the stack has a resource that the policy forbids.
    pub async fn check_stack(
        &self,
        stack: StackId,
        scope: PolicyScope<'_>,
    ) -> Result<(), SubmitError> {
        let Some(admission) = self.admission(scope) else {
            return Ok(());
        };
        run_blocking(move || {
            admission
                .compliance()
                .check_stack(stack)
                .map_err(from_compliance_error)
        })
        .await
    }

    fn admission(&self, scope: PolicyScope<'_>) -> Option<Admission> {
        Admission::of(&self.replica, &self.compilers.built_in, scope)
    }
}

pub(super) async fn run_blocking<T: Send + 'static>(
    check: impl FnOnce() -> Result<T, SubmitError> + Send + 'static,
) -> Result<T, SubmitError> {
    let task = tokio::task::spawn_blocking(check);
    task.await.map_err(internal_error)?
}

fn internal_error(error: impl std::fmt::Display) -> SubmitError {
    SubmitError::Internal(format!("cannot check the namespace's policy: {error}"))
}
