//! The API's rules for stacks whose runs have passed or issued credentials.

use std::net::SocketAddr;

use anneal_changes::configuration::{
    ReplicaStacks, RunRecord, StoredStacks as _, TokenChoice, check_may_pass_credentials,
};
use anneal_changes::submission::{ReceivedSubmission, SubmitError};
use anneal_policy::{Policy, PolicyScope};
use anneal_proto::v1;
use anneal_statemachine::{StateMachine, id::StackId};
use tonic::{Code, Status};

use super::Api;
use crate::access::identity::Identity;
use crate::status::{status, to_status};

const NO_CREDENTIALS: &str = "no_credentials";

impl Api {
    /// Fails if passed credentials would travel between the members in plain text.
    pub(super) fn require_private_network(&self) -> Result<(), Status> {
        let is_loopback = |address: &str| {
            address.starts_with("localhost:")
                || (address.parse::<SocketAddr>()).is_ok_and(|it| it.ip().is_loopback())
        };
        let membership = self.replica.membership();
        if self.has_tls
            || membership.nodes().count() == 1
            || membership.nodes().all(|(_, it)| is_loopback(&it.address))
        {
            return Ok(());
        }
        let message = "the members would copy the passed credentials in plain text: start them with \
                       --tls-cert, --tls-key and --tls-ca";
        Err(status(Code::FailedPrecondition, "tls_required", message))
    }

    /// Returns whether the stack is a configuration that has objects to delete.
    fn has_configured_objects(&self, id: u64) -> bool {
        let view = |state: &StateMachine| {
            let stack = state
                .stack(StackId(id))
                .filter(|it| it.row.is_configuration())?;
            Some(stack.unwanted > 0 || state.resources_after(stack.id, None).next().is_some())
        };
        self.replica.read(view) == Some(true)
    }

    /// Refuses a deletion by name unless it passes the credentials that the stack needs, and may pass
    /// them. Accepts any other submission.
    pub(super) fn check_deletion_credentials(
        &self,
        received: &ReceivedSubmission,
    ) -> Result<(), Status> {
        let v1::SubmitHeader {
            namespace, name, ..
        } = &received.header;
        if received.header.verb() != v1::Verb::Delete {
            return Ok(());
        }
        let passed = received
            .credentials
            .as_ref()
            .map(v1::PassedCredentials::given_names);
        if let Some(passed) = &passed {
            self.require_private_network()?;
            self.check_may_pass(PolicyScope::of(&received.header), passed)
                .map_err(to_status)?;
        }
        self.refuse_deletion_without_credentials(namespace, name, &passed.unwrap_or_default())
    }

    fn check_may_pass(
        &self,
        scope: PolicyScope<'_>,
        passed: &v1::PassedNames,
    ) -> Result<(), SubmitError> {
        let is_template = self.replica.read(|state| {
            let stack = state
                .stack_named(scope.namespace, scope.stack)
                .and_then(|id| state.stack(id));
            stack.is_some_and(|it| !it.row.is_configuration())
        });
        let message = if is_template {
            "only a Terraform configuration takes passed credentials: pass none"
        } else if passed.is_empty() {
            "the passed credentials have no names: set `PassedCredentials.names`"
        } else {
            return check_may_pass_credentials(
                &self.replica.read(|it| Policy::of_scope(it, scope)),
            );
        };
        Err(SubmitError::Argument(message.to_owned()))
    }

    /// Refuses a deletion by name that has `passed` less than the stack's last apply.
    pub(super) fn refuse_deletion_without_credentials(
        &self,
        namespace: &str,
        name: &str,
        passed: &v1::PassedNames,
    ) -> Result<(), Status> {
        let stacks = ReplicaStacks::new(self.replica.clone());
        let Some(id) = stacks
            .find(namespace, name)
            .filter(|id| self.has_configured_objects(*id))
        else {
            return Ok(());
        };
        let run = RunRecord::load(&stacks.parameters(id).map_err(to_status)?);
        let Some(flag) = run.and_then(|run| passed.missing_flag(&run.passed)) else {
            return Ok(());
        };
        let message = format!(
            "stack {name} was applied with passed credentials, which this deletion lacks: run \
             `anneal destroy {flag} {name}`, or in the stack's directory `anneal destroy \
             --cluster-credentials`"
        );
        Err(status(Code::FailedPrecondition, NO_CREDENTIALS, &message))
    }

    /// Returns what a deletion by name stores as the credentials of its `caller`, if the stack gets
    /// tokens. Fails if the objects were applied with a rule that has been removed.
    pub(super) fn deletion_requester(
        &self,
        namespace: &str,
        name: &str,
        caller: &Identity,
    ) -> Result<Option<String>, Status> {
        let stacks = ReplicaStacks::new(self.replica.clone());
        let is_configuration = |id: &u64| {
            (self.replica).read(|state| {
                state
                    .stack(StackId(*id))
                    .is_some_and(|it| it.row.is_configuration())
            })
        };
        let Some(id) = stacks.find(namespace, name).filter(is_configuration) else {
            return Ok(None);
        };
        let run = RunRecord::load(&stacks.parameters(id).map_err(to_status)?);
        let run = run.unwrap_or_default();
        let rules = match stacks.later_token_choice(id, &run) {
            Ok(choice) => choice.rules,
            Err(error) if self.has_configured_objects(id) => {
                let message = format!("cannot delete stack {name}: {error}");
                return Err(status(Code::FailedPrecondition, NO_CREDENTIALS, &message));
            }
            // Only a backend can still need tokens, and must not get other credentials instead.
            Err(_) => run.rules,
        };
        let choice = TokenChoice {
            rules,
            requested_by: caller.name.clone(),
        };
        Ok((!choice.rules.is_empty()).then(|| choice.encode()))
    }

    pub(super) fn require_check_credentials(&self, stack: StackId) -> Result<(), Status> {
        let stacks = ReplicaStacks::new(self.replica.clone());
        if !stacks.lacks_check_credentials(stack.0) {
            return Ok(());
        }
        let mut message = "not checked: no credentials. The stack's runs pass their own, so run \
                           `anneal plan` in its directory, or apply once with \
                           --cluster-credentials=checks"
            .to_owned();
        if !stacks.has_rules(stack.0) {
            message +=
                ". To check without a stored key, first run `anneal namespace credentials set`";
        }
        Err(status(Code::FailedPrecondition, NO_CREDENTIALS, &message))
    }
}
