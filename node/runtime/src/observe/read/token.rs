//! Asks a resource's provider for the objects that carry the token of an earlier create.

use anneal_provider_core::{Prior, ReadRequest, shown_id};
use anneal_resource::{compliance::PendingCall, sandbox::RunPurpose, secrets};
use anneal_statemachine::id::InstanceId;

use super::{DriftReader, RefreshOutcome, SettledInstance, StoredState, timed_out};
use crate::execute::runs;

impl DriftReader {
    /// Returns the ids of the objects that the create with the idempotency key `key` has made, or
    /// why the search failed. Uses the provider and the credentials of a drift check of
    /// `successor`.
    pub(in crate::observe) async fn late_duplicates(
        &self,
        successor: InstanceId,
        key: String,
    ) -> Result<Vec<String>, String> {
        self.prepare_directory(successor).await?;
        let settled = self.settled(successor).map_err(reason)?;
        let found = self.find_token(&settled, key).await;
        found.map_err(|error| format!("this member cannot read its storage: {error}"))?
    }

    async fn find_token(
        &self,
        settled: &SettledInstance,
        key: String,
    ) -> std::io::Result<Result<Vec<String>, String>> {
        let type_name = &settled.definition.type_name;
        let call = PendingCall {
            stack: settled.stack_id,
            type_name,
            body: &settled.definition.body,
            is_delete: false,
        };
        if let Err(error) = (self.compliance).check_call(&self.replica, &self.env.registry, call) {
            return Ok(Err(error.to_string()));
        }
        let Some(provider) = self.env.registry.provider(type_name) else {
            return Ok(Err(format!("no provider supports type {type_name}")));
        };
        let stack = settled.stack_id;
        let run = runs::current(&self.replica, &self.env, stack, RunPurpose::Check).await;
        let provider = settled.sandbox.with_run(run).wrap(provider);
        let configured = match self.provider_config(settled).await? {
            Ok(configured) => configured,
            Err(outcome) => return Ok(Err(reason(outcome))),
        };
        let stored = StoredState::read(&self.replica.rows().newest(), settled.instance)?;
        let request = ReadRequest {
            type_name,
            prior: Prior {
                properties: stored.properties.as_ref(),
                attributes: Some(&stored.attributes),
                physical_id: settled.physical_id.as_deref(),
                private: &stored.private,
            },
            aim: None,
        };
        let mut ctx = self.context(settled, configured.config);
        ctx.idempotency_key = key;
        let hidden = self.secrets_of(settled, configured.secrets)?;
        let timeout = self.limits.timeout(type_name);
        let search = tokio::time::timeout(timeout, provider.late_duplicates(&ctx, request));
        // A late request for a named object may only have moved the old token to the new object.
        let own = settled.physical_id.as_deref().map(shown_id);
        Ok(match search.await {
            Ok(Ok(found)) => {
                let others = found.into_iter().filter(|id| Some(id.as_str()) != own);
                Ok(others.map(|id| secrets::masked(id, &hidden)).collect())
            }
            Ok(Err(failure)) => Err(secrets::masked(failure.message, &hidden)),
            Err(_) => Err(reason(timed_out("the search", timeout))),
        })
    }
}

/// Returns why a read did not happen.
fn reason(outcome: RefreshOutcome) -> String {
    match outcome {
        RefreshOutcome::Failed(reason)
        | RefreshOutcome::FailedLocally(reason)
        | RefreshOutcome::Unhealthy(reason)
        | RefreshOutcome::Skipped(reason) => reason,
        RefreshOutcome::Same
        | RefreshOutcome::Different(..)
        | RefreshOutcome::DifferentAndEdited(..) => "the resource cannot be read".to_owned(),
    }
}
