//! Waits for stacks to converge, and unblocks them as an operator would.
//!
//! Some of these operator requests allow Anneal to delete objects. This module records those
//! permissions, so that the checker does not report the deletions as unauthorized.

use std::time::Instant;

use anneal_client::{Error, Read, RequestId, StackName, v1};
use tokio::time::sleep;

use super::{
    operator::{Intervention, Operator, Situation},
    progress::SLOW_POLL_INTERVAL,
    run::{HANG_GUARD, Run},
};
use crate::checker::{Consent, ConsentScope};
use anneal_test_harness::cloud::now_us;

/// Returns whether a stack needs no more actions. The status alone is not enough: a stack whose
/// drift repair waits for approval is `converged`, although its objects differ from the template.
pub(super) fn is_in_sync(stack: &v1::Stack) -> bool {
    stack.status == "converged" && stack.held == 0
}

impl Run {
    /// Waits until no stack matches `is_pending`, and returns all stacks. On each poll, resumes
    /// pending stacks that are paused and lets the simulated operator unblock them, for example
    /// with an approval or a retry.
    ///
    /// # Errors
    ///
    /// Returns a description of the pending stacks after [`HANG_GUARD`].
    pub(super) async fn await_stacks(
        &mut self,
        situation: Situation,
        is_pending: impl Fn(&v1::Stack) -> bool,
    ) -> Result<Vec<v1::Stack>, String> {
        let began = Instant::now();
        loop {
            let is_last_poll = began.elapsed() > HANG_GUARD;
            match self.client.list_stacks(None, false).all().await {
                Ok(stacks) if !stacks.iter().any(&is_pending) => return Ok(stacks),
                Ok(mut stacks) => {
                    stacks.retain(&is_pending);
                    if is_last_poll {
                        return Err(self.explain_pending(&stacks).await);
                    }
                    for stack in &stacks {
                        self.attend(stack, situation).await;
                    }
                }
                Err(error) if is_last_poll => return Err(error.to_string()),
                Err(_) => {}
            }
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    /// Approves actions until none is waiting for approval. Unlike [`Self::await_stacks`], this
    /// function does not resume stacks, so it can be used while the cluster is paused.
    pub(super) async fn approve_all(&mut self) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let listed = self.client.list_stacks(None, false).all().await;
            match listed {
                Ok(stacks) if stacks.iter().all(|stack| stack.held == 0) => return Ok(()),
                other if began.elapsed() > HANG_GUARD => {
                    return Err(format!("actions are still held after approval: {other:?}"));
                }
                other => {
                    for stack in other.unwrap_or_default() {
                        let approvals = self.operator(Situation::Routine).approve(&stack).await;
                        self.record_interventions(&stack, approvals);
                    }
                }
            }
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    /// Requests the deletion of a stack, and tells the consent checker that the stack's objects may
    /// now be deleted. Returns the request's log index, or `None` if the stack does not exist.
    pub(super) async fn delete_stack(&mut self, name: &StackName) -> Result<Option<u64>, Error> {
        let (request, at_us) = (RequestId::fresh(), now_us());
        let index = match self.client.delete_stack(&request, name, None).await {
            Ok(reply) => reply.index,
            Err(Error::NotFound(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        self.record_stack_consent(&name.name, at_us, index);
        Ok(Some(index))
    }

    /// Records that a request from the harness allows Anneal to delete any object of `stack`.
    /// Without this record, the checker would report those deletions as unauthorized.
    pub(super) fn record_stack_consent(&mut self, stack: &str, at_us: u64, index: u64) {
        self.evidence.consents.push(Consent {
            stack: stack.to_owned(),
            scope: ConsentScope::Stack,
            at_us,
            index: Some(index),
        });
    }

    fn operator(&self, situation: Situation) -> Operator<'_> {
        Operator {
            client: &self.client,
            cloud: &self.cloud,
            situation,
        }
    }

    async fn attend(&mut self, stack: &v1::Stack, situation: Situation) {
        // Resume paused stacks. A stack that is paused during its deletion has the status
        // "deleting" with `stuck` set, instead of "paused".
        if stack.status == "paused" || (stack.status == "deleting" && stack.stuck) {
            // If this fails, the next poll retries.
            self.resume(&StackName::within(&stack.namespace, &stack.name))
                .await;
        }
        let interventions = self.operator(situation).attend(stack).await;
        self.record_interventions(stack, interventions);
    }

    fn record_interventions(&mut self, stack: &v1::Stack, interventions: Vec<Intervention>) {
        for intervention in interventions {
            let (kind, resource) = (intervention.kind, intervention.resource);
            if kind == "retry" {
                self.retried += 1;
                continue;
            }
            self.log(&format!("{kind} {} {resource}", stack.name));
            *self.interventions.entry(kind).or_default() += 1;
            self.evidence.consents.extend(intervention.consent);
        }
    }

    async fn explain_pending(&self, stacks: &[v1::Stack]) -> String {
        let mut details = Vec::new();
        for stack in stacks {
            let name = StackName::within(&stack.namespace, &stack.name);
            let reason = self.client.explain(&name, None, Read::default()).await;
            details.push(format!(
                "{} {} {} {:?} {:?}",
                stack.name,
                stack.status,
                stack.reason,
                stack.counts,
                reason.map(|reason| reason.reasons)
            ));
            let all = self.client.list_resources(&name, Read::default(), false);
            for resource in all.all().await.unwrap_or_default() {
                if resource.phase != "settled" || resource.drifted {
                    details.push(format!(
                        "{} {} {}",
                        resource.name, resource.phase, resource.reason
                    ));
                }
            }
        }
        details.join("; ")
    }
}
