//! Implements [`StoredStacks`] with a member's replica.

use std::sync::Arc;

use crate::submission::{
    CurrentStack, StackReader as _, SubmitError, current_stack, stored_head, stored_parameters,
};
use anneal_definition::{Files, ParameterValues};
use anneal_issuer::keys::{self, IssuerError};
use anneal_issuer::rules::{CorruptRules, RuleSet};
use anneal_issuer::token::Signer;
use anneal_policy::{Policy, PolicyScope};
use anneal_provider_core::Sandbox;
use anneal_resource::sandbox;
use anneal_statemachine::id::{InstanceId, StackId};
use anneal_statemachine::{StateMachine, digest::Digest, record::RecordKind};
use anneal_store::{cluster_id::id_at_creation, replica::Replica};

use super::directory::directory_store;
use super::issued::{self, RuleCache};
use super::{
    DirectoryStore, FileId, RulesError, RunPhase, RunRecord, StoredStack, StoredStacks,
    TokenChoice, run, stored,
};
use crate::isolation::isolation;

/// Returns the idempotency key of the instance's call whose outcome is unknown.
pub(crate) fn lost_call_key(
    state: &StateMachine,
    cluster_id: &str,
    instance: InstanceId,
) -> Option<String> {
    let effect = state.instance(instance)?.row.effect.as_ref()?;
    let cluster = id_at_creation(cluster_id, instance);
    Some(format!(
        "{cluster}-{instance}-{}-{}",
        effect.action, effect.key
    ))
}

/// The stacks in a member's replica.
#[derive(Clone)]
pub struct ReplicaStacks {
    replica: Replica,
    rules: Arc<RuleCache>,
}

impl ReplicaStacks {
    pub fn new(replica: Replica) -> Self {
        Self {
            replica,
            rules: Arc::default(),
        }
    }

    fn current(&self, id: u64) -> Option<CurrentStack> {
        let id = StackId(id);
        (self.replica).read(|state| Some(current_stack(id, state.stack(id)?.row)))
    }
}

impl StoredStacks for ReplicaStacks {
    fn member_id(&self) -> u64 {
        self.replica.member_id()
    }

    fn stack(&self, namespace: &str, name: &str) -> Option<CurrentStack> {
        self.replica.stack(namespace, name)
    }

    fn head(&self, digest: Digest) -> Result<String, SubmitError> {
        Ok(stored_head(&self.replica, digest)?.template)
    }

    fn sandbox(&self, namespace: &str) -> Sandbox {
        self.replica
            .read(|state| sandbox::of_namespace(state, namespace))
    }

    fn namespaces_with_policy(&self) -> Vec<String> {
        self.replica.read(|state| {
            let policies = state.records(RecordKind::Policy, None);
            let names = policies
                .map(|(key, _)| &key.namespace)
                .chain(state.namespaces());
            let names = names.filter(|name| Policy::stored(state, name).is_some());
            let names: std::collections::BTreeSet<_> = names.map(ToString::to_string).collect();
            names.into_iter().collect()
        })
    }

    fn isolation(&self, id: u64) -> Result<(Policy, Sandbox), SubmitError> {
        self.replica.read(|state| {
            let stack = state
                .stack(StackId(id))
                .ok_or_else(SubmitError::stack_changed)?;
            Ok(isolation(state, PolicyScope::of_row(stack.row)))
        })
    }

    fn find(&self, namespace: &str, name: &str) -> Option<u64> {
        self.replica.stack(namespace, name).map(|stack| stack.id.0)
    }

    fn directory(&self, id: u64) -> DirectoryStore {
        directory_store(&self.replica, Some(StackId(id)))
    }

    fn cluster_id(&self) -> &str {
        &self.replica.addressee().cluster_id
    }

    fn name(&self, id: u64) -> Option<(String, String)> {
        self.replica.read(|state| {
            let row = state.stack(StackId(id))?.row;
            Some((row.namespace.to_string(), row.name.to_string()))
        })
    }

    fn parameters_digest(&self, id: u64) -> Option<FileId> {
        let digest = self
            .replica
            .read(|state| state.stack(StackId(id))?.row.parameters);
        digest.map(FileId::from)
    }

    fn deletion_run(&self, id: u64) -> Option<RunRecord> {
        let text = self.replica.read(|state| {
            let stack = state.stack(StackId(id)).filter(|it| it.row.deleting)?;
            stack.row.caller_credentials.clone()
        });
        RunRecord::decode_deletion(&text?)
    }

    fn run_phase(&self, id: u64) -> RunPhase {
        self.replica
            .read(|state| run::run_phase(state, StackId(id)))
    }

    fn lacks_check_credentials(&self, id: u64) -> bool {
        (self.current(id)).is_some_and(|stack| stack.options.lacks_check_credentials)
    }

    fn rules(&self, namespace: &str) -> Result<Arc<RuleSet>, CorruptRules> {
        self.replica.read(|state| self.rules.get(state, namespace))
    }

    fn has_rules(&self, id: u64) -> bool {
        self.name(id).is_some_and(|(namespace, name)| {
            self.rules(&namespace).map_or(true, |it| it.covers(&name))
        })
    }

    fn signer(&self) -> Result<Signer, IssuerError> {
        let (issuer, _) = self.replica.read(keys::stored)?;
        Signer::new(&issuer)
    }

    fn token_versions(&self, namespace: &str) -> [Option<u64>; 2] {
        self.replica
            .read(|state| issued::versions(state, namespace))
    }

    fn token_choice(
        &self,
        id: u64,
        run: &RunRecord,
        is_publication: bool,
    ) -> Result<TokenChoice, RulesError> {
        let recorded = (self.replica)
            .read(|state| issued::recorded_choice(state, StackId(id), run, is_publication));
        recorded.map_or_else(|| self.later_token_choice(id, run), Ok)
    }

    fn later_token_choice(&self, id: u64, last_run: &RunRecord) -> Result<TokenChoice, RulesError> {
        let (namespace, name) = self.name(id).unwrap_or_default();
        let rules = self.rules(&namespace)?;
        Ok(issued::later_choice(&rules, &name, last_run)?)
    }

    fn has_work(&self, id: u64) -> bool {
        (self.replica).read(|state| state.stack(StackId(id)).is_some_and(|it| it.can_progress))
    }

    fn lost_calls(&self, id: u64) -> Vec<String> {
        self.replica.read(|state| {
            let lost = state.due_probes(StackId(id), u64::MAX).into_iter();
            lost.filter_map(|it| lost_call_key(state, self.cluster_id(), it))
                .collect()
        })
    }

    fn has_caught_up(&self) -> bool {
        self.replica.has_caught_up()
    }

    fn is_converged(&self, id: u64) -> bool {
        self.replica.is_converged(StackId(id))
    }

    fn parameters(&self, id: u64) -> Result<ParameterValues, SubmitError> {
        let parameters = self
            .current(id)
            .map(|it| stored_parameters(&self.replica, &it));
        parameters.unwrap_or_else(|| Ok(ParameterValues::new()))
    }

    fn read(&self, id: u64) -> Result<(StoredStack, Files), SubmitError> {
        let current = self.current(id).ok_or_else(SubmitError::stack_changed)?;
        let head = current
            .head
            .map(|digest| stored_head(&self.replica, digest));
        let files = head.transpose()?.unwrap_or_default().files.into_iter();
        let files = files.map(|file| (file.path, file.content[..].into()));
        Ok((
            stored::read(&self.replica, &current, None)?,
            files.collect(),
        ))
    }
}
