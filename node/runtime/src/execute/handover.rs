//! Hands attachments such as ports over from an old object to its replacement, by running each
//! [`HandoverStep`] before or after the provider calls.
//!
//! The old object is identified from the replica's state, so a provider never has to guess from
//! names or tags which ports it may take.

use std::panic::AssertUnwindSafe;

use anneal_provider_core::{
    Applied, ApplyRequest, CallContext, Failure, FailureClass, FailureEffect, HandoverRequest,
    HandoverStep, Observed, Prior,
};
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::InstanceId;
use anneal_statemachine::row::{self, Role};
use anneal_statemachine::view::InstanceView;
use futures_util::FutureExt;

use super::call::{self, ProviderOperation, ProviderResponse};
use super::duplicates::DuplicateSearch;
use super::executor::Executor;
use super::predecessor::Predecessor;
use super::prior_state::PriorState;
use super::request::ProviderRequest;
use super::{late_create, missing, overwritten};

/// Moves attachments, such as ports, between a replaced object and its replacement during one
/// action.
struct Handover<'a> {
    shared: &'a Executor,
    ctx: &'a CallContext,
    request: &'a ProviderRequest,
}

/// Calls the provider. For a replacement, also runs the steps before and after the call that move
/// attachments, such as ports, between the old and the new object. After a lost create, also
/// accounts for an object that appears late.
pub(super) async fn call(
    shared: &Executor,
    ctx: &CallContext,
    request: &ProviderRequest,
    operation: ProviderOperation<'_>,
) -> ProviderResponse {
    if let Some(response) = overwritten::check(&shared.replica, ctx, request).await {
        return response;
    }
    if let Some(response) = request.keep_adopted_drift(ctx).await {
        return response;
    }
    let handover = Handover {
        shared,
        ctx,
        request,
    };
    let mut response = match handover.prepare(operation).await {
        Ok(()) => match missing::check(shared, ctx, request).await {
            Some(response) => response,
            None => call::call(&*request.provider, ctx, operation).await,
        },
        Err(failure) => ProviderResponse::Applied(Err(Failure {
            verdict: FailureEffect::NothingDone,
            ..failure
        })),
    };
    if let ProviderOperation::Probe(read) = operation {
        response = late_create::await_timeout(&shared.replica, ctx, request, read, response).await;
    }
    if leaves_no_object(operation, &response) {
        handover.restore().await;
    }
    response
}

/// Returns whether `response` proves that the instance has no object, for example because its
/// create had no effect. Such an instance cannot be holding its predecessor's ports or other
/// attachments.
fn leaves_no_object(operation: ProviderOperation<'_>, response: &ProviderResponse) -> bool {
    match (operation, response) {
        (
            ProviderOperation::Apply(ApplyRequest::Create { .. }),
            ProviderResponse::Applied(Err(failure)),
        ) => failure.verdict == FailureEffect::NothingDone,
        (
            _,
            ProviderResponse::Applied(Ok(
                Applied::Deleted | Applied::Gone | Applied::Conflict { .. },
            )),
        )
        | (_, ProviderResponse::Observed(Ok(Observed::Absent { .. }))) => true,
        _ => false,
    }
}

impl Handover<'_> {
    async fn prepare(&self, operation: ProviderOperation<'_>) -> Result<(), Failure> {
        if let ProviderOperation::Apply(ApplyRequest::Delete {
            type_name, prior, ..
        }) = operation
        {
            let search = DuplicateSearch {
                replica: &self.shared.replica,
                provider: &*self.request.provider,
                ctx: self.ctx,
                instance: self.request.snapshot.assignment.instance,
            };
            search.delete_all(type_name, prior).await?;
        }
        match operation {
            ProviderOperation::Apply(ApplyRequest::Create { properties, .. }) => {
                let step = HandoverStep::Release {
                    successor: properties,
                };
                for predecessor in self.predecessors() {
                    self.send_for_predecessor(&predecessor, step).await?;
                }
                Ok(())
            }
            ProviderOperation::Apply(ApplyRequest::Delete {
                prior,
                half_made: tainted,
                ..
            }) if self.request.snapshot.desired.is_some() => {
                self.send(self.ctx, prior, HandoverStep::Preserve).await?;
                if !tainted && !self.is_deleted_first() {
                    self.release_to_predecessor(prior).await;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Detaches the ports and other attachments that a replacement took from the old object, so
    /// that the old object can have them back.
    ///
    /// As in Heat, this happens when a rollback interrupts the replacement's create. Failures are
    /// ignored, because deleting the replacement detaches them too.
    async fn release_to_predecessor(&self, own: Prior<'_>) {
        let Some(predecessor) = self.predecessors().pop() else {
            return;
        };
        let before = PriorState::load(&self.shared.replica.rows().newest(), predecessor.id);
        if let Some(successor) = &before.ok().and_then(|before| before.properties) {
            let step = HandoverStep::Release { successor };
            let _ = self.send(self.ctx, own, step).await;
        }
    }

    /// Gives ports and other attachments back to the object that was being replaced, so that a
    /// rollback can reuse that object. A failure causes only a warning, because drift repair
    /// restores the attachments later.
    async fn restore(&self) {
        let Some(predecessor) = self.predecessors().pop() else {
            return;
        };
        if let Err(failure) = self
            .send_for_predecessor(&predecessor, HandoverStep::Restore)
            .await
        {
            let error = self.request.redact(failure.message);
            anneal_telemetry::warn!(instance = %predecessor.id, %error, "cannot restore a replaced object");
            self.ctx
                .remark(&format!("cannot restore the previous object: {error}"));
        }
    }

    fn predecessors(&self) -> Vec<Predecessor> {
        let snapshot = &self.request.snapshot;
        if snapshot.desired.is_none() || snapshot.traits.derived_id {
            return Vec::new();
        }
        let assignment = &snapshot.assignment;
        let find = |state: &StateMachine| {
            predecessors(state, assignment.instance, &assignment.type_name).unwrap_or_default()
        };
        self.shared.replica.read(find)
    }

    fn is_deleted_first(&self) -> bool {
        let snapshot = &self.request.snapshot;
        let role = |state: &StateMachine| {
            let role = state.instance(snapshot.assignment.instance)?.row.role;
            Some(role)
        };
        matches!(
            self.shared.replica.read(role),
            Some(Role::Deposed {
                before_successor: true,
                ..
            })
        )
    }

    async fn send_for_predecessor(
        &self,
        predecessor: &Predecessor,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let before = PriorState::load(&self.shared.replica.rows().newest(), predecessor.id)?;
        let ctx = predecessor.context(self.shared, self.ctx);
        self.send(&ctx, predecessor.prior(&before), step).await
    }

    /// Calls the provider, bounded by the lease and the action's deadline.
    async fn send(
        &self,
        ctx: &CallContext,
        predecessor: Prior<'_>,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let request = HandoverRequest {
            type_name: &self.request.snapshot.assignment.type_name,
            predecessor,
            step,
        };
        let response =
            AssertUnwindSafe(self.request.provider.hand_over(ctx, request)).catch_unwind();
        tokio::select! {
            biased;
            response = response => response.unwrap_or_else(|_| {
                Err(Failure::refused("the provider panicked while preparing a replacement"))
            }),
            reason = call::wait_for_abort(ctx) => Err(Failure::nothing_done(FailureClass::Aborted, reason)),
        }
    }
}

/// Returns the predecessors of `instance`: the older instances of the same resource and type that
/// have an object and no running action. A rollback would restore the last entry.
///
/// Returns `None` if `instance` has itself been replaced.
fn predecessors(
    state: &StateMachine,
    instance: InstanceId,
    type_name: &str,
) -> Option<Vec<Predecessor>> {
    let resource = state.instance(instance)?.row.resource;
    let is_present = |it: &InstanceView<'_>| {
        matches!(it.row.observed, row::ObservedState::Present { .. })
            && !it.row.delete_begun
            && !it.row.tainted
    };
    let current = state.resource(resource)?.current;
    if current.is_some_and(|current| current.id > instance && is_present(&current)) {
        return None;
    }
    let older = state.deposed(resource).chain(current).filter(|it| {
        let definition = state.definition(it.row.definition);
        it.id < instance
            && is_present(it)
            && it.row.assignment.is_none()
            && definition.is_some_and(|(name, _)| **name == *type_name)
    });
    Some(older.filter_map(Predecessor::of).collect())
}
