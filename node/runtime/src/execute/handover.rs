//! Surrounds the provider calls of a replacement with the steps of [`HandoverStep`].
//!
//! The replica identifies the predecessor, so a provider never has to guess from names or tags whose
//! ports it may take.

use std::panic::AssertUnwindSafe;

use anneal_provider::{
    Applied, ApplyRequest, CallContext, Failure, FailureClass, HandoverRequest, HandoverStep,
    Observed, Prior, Verdict,
};
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::{self, Role};
use anneal_statemachine::view::InstanceView;
use anneal_store::cluster_id::when_made;
use futures_util::FutureExt;

use super::before::Before;
use super::call::{self, Ask, Said};
use super::order::Order;
use super::walk::Shared;

/// An older instance of the resource that an action is about.
struct Predecessor {
    id: InstanceId,
    origin: InstanceId,
    physical_id: Text,
}

/// An action, with everything that a handover step needs.
struct Handover<'a> {
    shared: &'a Shared,
    ctx: &'a CallContext,
    order: &'a Order,
}

/// Sends a request to the order's provider, with the handover steps before and after it.
pub(super) async fn call(shared: &Shared, ctx: &CallContext, order: &Order, ask: Ask<'_>) -> Said {
    let handover = Handover { shared, ctx, order };
    let said = match handover.prepare(ask).await {
        Ok(()) => call::call(&*order.provider, ctx, ask).await,
        Err(failure) => Said::Applied(Err(Failure {
            verdict: Verdict::NothingDone,
            ..failure
        })),
    };
    if leaves_no_object(ask, &said) {
        handover.restore().await;
    }
    said
}

/// Whether the instance has no object after this response, so that it holds nothing any more.
fn leaves_no_object(ask: Ask<'_>, said: &Said) -> bool {
    match (ask, said) {
        (Ask::Apply(ApplyRequest::Create { .. }), Said::Applied(Err(failure))) => {
            failure.verdict == Verdict::NothingDone
        }
        (_, Said::Applied(Ok(Applied::Deleted | Applied::Gone | Applied::Conflict { .. })))
        | (_, Said::Observed(Ok(Observed::Absent { .. }))) => true,
        _ => false,
    }
}

impl Handover<'_> {
    async fn prepare(&self, ask: Ask<'_>) -> Result<(), Failure> {
        match ask {
            Ask::Apply(ApplyRequest::Create { properties, .. }) => {
                let step = HandoverStep::Release {
                    successor: properties,
                };
                for predecessor in self.predecessors() {
                    self.send_about(&predecessor, step).await?;
                }
                Ok(())
            }
            Ask::Apply(ApplyRequest::Delete {
                prior, half_made, ..
            }) if self.order.facts.desired.is_some() => {
                self.send(self.ctx, prior, HandoverStep::Preserve).await?;
                if !half_made && !self.is_deleted_first() {
                    self.release_to_predecessor(prior).await;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Lets a successor that is rolled back give up its attachments while it still runs, as Heat does.
    /// A failure is harmless, because the delete that follows frees them too.
    async fn release_to_predecessor(&self, own: Prior<'_>) {
        let Some(predecessor) = self.predecessors().pop() else {
            return;
        };
        let before = Before::of(&self.shared.replica.rows().newest(), predecessor.id);
        if let Some(successor) = &before.ok().and_then(|before| before.properties) {
            let step = HandoverStep::Release { successor };
            let _ = self.send(self.ctx, own, step).await;
        }
    }

    /// Restores the instance that a rollback would keep. Drift repair covers a failure here.
    async fn restore(&self) {
        let Some(predecessor) = self.predecessors().pop() else {
            return;
        };
        if let Err(failure) = self.send_about(&predecessor, HandoverStep::Restore).await {
            let error = self.order.without_secrets(failure.message);
            anneal_telemetry::warn!(instance = %predecessor.id, %error, "cannot restore a replaced object");
            self.ctx
                .remark(&format!("cannot restore the previous object: {error}"));
        }
    }

    fn predecessors(&self) -> Vec<Predecessor> {
        let facts = &self.order.facts;
        if facts.desired.is_none() || facts.traits.derived_id {
            return Vec::new();
        }
        let assignment = &facts.assignment;
        let find = |state: &StateMachine| {
            predecessors(state, assignment.instance, &assignment.type_name).unwrap_or_default()
        };
        self.shared.replica.read(find)
    }

    fn is_deleted_first(&self) -> bool {
        let facts = &self.order.facts;
        let role = |state: &StateMachine| {
            let role = state.instance(facts.assignment.instance)?.row.role;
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

    async fn send_about(
        &self,
        predecessor: &Predecessor,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let before = Before::of(&self.shared.replica.rows().newest(), predecessor.id)?;
        let origin = predecessor.origin;
        let cluster = when_made(&self.shared.surroundings.cluster_id, origin);
        let ctx = CallContext {
            instance_id: format!("{cluster}-{origin}"),
            ..self.ctx.clone()
        };
        let prior = Prior {
            properties: before.properties.as_ref(),
            attributes: Some(&before.attributes),
            physical_id: Some(&predecessor.physical_id),
            private: &before.private,
        };
        self.send(&ctx, prior, step).await
    }

    /// Calls the provider, bounded by the lease and the action's deadline.
    async fn send(
        &self,
        ctx: &CallContext,
        predecessor: Prior<'_>,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let request = HandoverRequest {
            type_name: &self.order.facts.assignment.type_name,
            predecessor,
            step,
        };
        let response = AssertUnwindSafe(self.order.provider.hand_over(ctx, request)).catch_unwind();
        tokio::select! {
            biased;
            response = response => response.unwrap_or_else(|_| {
                Err(Failure::refused("the provider panicked while preparing a replacement"))
            }),
            reason = call::over(ctx) => Err(Failure::nothing_done(FailureClass::Aborted, reason)),
        }
    }
}

/// The older, idle instances of the same resource and type. The instance that a rollback would keep
/// comes last. The list is empty once a newer instance has taken over.
fn predecessors(
    state: &StateMachine,
    instance: InstanceId,
    type_name: &str,
) -> Option<Vec<Predecessor>> {
    let resource = state.instance(instance)?.row.resource;
    let is_present = |it: &InstanceView<'_>| {
        matches!(it.row.observed, row::Observed::Present { .. })
            && !it.row.delete_begun
            && !it.row.condemned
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
    let predecessor = |it: InstanceView<'_>| {
        Some(Predecessor {
            id: it.id,
            origin: it.row.origin,
            physical_id: it.row.physical_id.clone()?,
        })
    };
    Some(older.filter_map(predecessor).collect())
}
