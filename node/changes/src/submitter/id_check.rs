//! Checks the id with which an operator answers a hold, before the answer is recorded.

use std::sync::Arc;

use anneal_definition::{Evaluator, ParameterValues};
use anneal_policy::{Authorship, Policy, PolicyScope};
use anneal_proto::v1::{self, check_id_reply::Result as CheckResult};
use anneal_provider_core::{Registry, Sandbox, is_hosted, shown_id};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, StackId},
    outcome::Rejection,
};

use super::Submitter;
use crate::configuration::{
    Ownership, ReplicaStacks, ResolvedObject, RunRecord, StoredStacks as _,
    check_may_pass_credentials,
};
use crate::isolation::isolation;
use crate::preview::{ObjectById, ReadResult};
use crate::submission::{StackReader as _, SubmitError, namespace};

/// An authorized request to check an id.
pub struct IdCheck<'a> {
    pub evaluator: &'a dyn Evaluator,
    pub registry: &'a Arc<Registry>,
    pub stack: StackId,
    pub request: &'a v1::CheckIdRequest,
    /// The roles of the caller.
    pub grants: &'a [v1::Grant],
    /// Whether the caller's role is limited to namespaces.
    pub has_limited_caller: bool,
    /// The authenticated caller.
    pub requested_by: &'a str,
    /// Why the caller must not read the object, if so.
    pub obstacle: Option<String>,
}

impl Submitter {
    /// Reads the object with the given id, and looks for another resource that manages the object.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource has no such instance, or the credentials are invalid.
    pub async fn check_id(&self, check: IdCheck<'_>) -> Result<v1::CheckIdReply, SubmitError> {
        let request = check.request;
        let selected = self.replica.read(|state| select_instance(state, &check));
        let (instance, definition) = selected.ok_or_else(|| Rejection::NotOnHold {
            name: request.name.as_str().into(),
        })?;
        let definition = self.replica.definition(definition)?;
        if !is_hosted(&definition.type_name) {
            let reason = "only the ids of Terraform providers can be checked".to_owned();
            return Ok(reply(CheckResult::Unchecked(reason), None));
        }
        // A provider has already reported this object, and its type may not support an import.
        if self.has_stored_object(instance, &request.physical_id)? {
            return Ok(reply(CheckResult::Found(true), None));
        }
        let parameters = ReplicaStacks::new(self.replica.clone()).parameters(check.stack.0)?;
        let reader = ObjectById {
            evaluator: check.evaluator,
            replica: &self.replica,
            registry: check.registry,
            stack: check.stack,
            parameters: &parameters,
            resource: &request.name,
            definition: &definition,
        };
        let limits = self.replica.read(|state| {
            let row = state.stack(check.stack)?.row;
            let mut scope = PolicyScope::of_row(row);
            if check.has_limited_caller {
                scope.authorship = Authorship::Limited;
            }
            Some(isolation(state, scope))
        });
        let (policy, mut sandbox) = limits.ok_or_else(SubmitError::stack_changed)?;
        let read = match self.obstacle_to_read(&check, &parameters).await {
            Some(reason) => ReadResult::Impossible(reason),
            None => {
                sandbox = self.with_credentials(sandbox, &policy, &check).await?;
                reader.read(&sandbox, &request.physical_id).await
            }
        };
        let (result, found) = match read {
            ReadResult::Found(object) => (CheckResult::Found(true), Some(object)),
            ReadResult::Impossible(reason) => (CheckResult::Unchecked(reason), None),
            ReadResult::Failed(problem) => return Ok(reply(CheckResult::Refusal(problem), None)),
        };
        let object = ResolvedObject {
            request: request.clone(),
            grants: check.grants.to_vec(),
            instance,
            definition,
            parameters,
            found,
        };
        let replica = self.replica.clone();
        let registry = Arc::clone(check.registry);
        let compare = move || sandbox.sync_scope(|| object.ownership(&replica, &registry));
        Ok(match blocking(compare).await? {
            Ownership::Taken(owner) => reply(CheckResult::Refusal(owner), None),
            Ownership::Free { warning } => reply(result, warning),
        })
    }

    /// Returns whether `instance` has a provider's state of the object that is shown as `id`.
    fn has_stored_object(&self, instance: InstanceId, id: &str) -> Result<bool, SubmitError> {
        self.replica.read_then(
            |state| state.instance(instance)?.row.physical_id.clone(),
            |recorded, rows| {
                if recorded.is_none_or(|recorded| shown_id(&recorded) != id) {
                    return Ok(false);
                }
                let private = rows.private(instance).map_err(SubmitError::storage)?;
                Ok(private.is_some_and(|private| !private.is_empty()))
            },
        )
    }

    /// Returns why no provider may be asked about the object, if so.
    async fn obstacle_to_read(
        &self,
        check: &IdCheck<'_>,
        parameters: &ParameterValues,
    ) -> Option<String> {
        let request = check.request;
        if request.skips_read {
            return Some("the request skips the read".to_owned());
        }
        if check.obstacle.is_some() {
            return check.obstacle.clone();
        }
        if let Err(violation) = self.check_not_frozen(check.stack).await {
            return Some(violation.to_string());
        }
        let passed = request.credentials.as_ref();
        if passed.is_some() && self.is_template(check.stack) {
            let reason = "a template takes no passed credentials; to check the id, pass none";
            return Some(reason.to_owned());
        }
        let stacks = ReplicaStacks::new(self.replica.clone());
        let may_read_as_cluster =
            passed.is_none() && !stacks.lacks_check_credentials(check.stack.0);
        if request.uses_cluster_credentials || may_read_as_cluster {
            return None;
        }
        let passed = passed.map(v1::PassedCredentials::given_names);
        let needed = RunRecord::load(parameters)?.passed;
        let flag = passed.unwrap_or_default().missing_flag(&needed)?;
        Some(format!(
            "the stack was applied with passed credentials; to check the id, add {flag}"
        ))
    }

    /// Returns the sandbox in which the stack's next plan would read the object.
    async fn with_credentials(
        &self,
        sandbox: Sandbox,
        policy: &Policy,
        check: &IdCheck<'_>,
    ) -> Result<Sandbox, SubmitError> {
        let request = check.request;
        let passed = request.credentials.clone();
        if let Some(passed) = &passed {
            passed.check().map_err(SubmitError::Argument)?;
            check_may_pass_credentials(policy)?;
        } else if self.is_template(check.stack)
            || !ReplicaStacks::new(self.replica.clone()).has_rules(check.stack.0)
        {
            return Ok(sandbox);
        }
        let planner = self.configurations.clone().ok_or_else(|| {
            SubmitError::Argument("this member does not accept passed credentials".to_owned())
        })?;
        let within = namespace(&request.namespace)?.to_owned();
        let name = request.stack.clone();
        let caller = check.requested_by.to_owned();
        blocking(move || {
            planner.with_credentials(&sandbox, (&within, &name), passed.as_ref(), &caller)
        })
        .await
    }

    fn is_template(&self, stack: StackId) -> bool {
        self.replica.read(|state| {
            let stack = state.stack(stack);
            stack.is_some_and(|stack| !stack.row.is_configuration())
        })
    }
}

/// Returns the instance that the request means, and the instance's definition.
fn select_instance(state: &StateMachine, check: &IdCheck<'_>) -> Option<(InstanceId, Digest)> {
    let resource = state.resource_named(check.stack, &check.request.name)?;
    let current = state.resource(resource)?.current;
    let mut instances = current.into_iter().chain(state.deposed(resource));
    let instance = instances.find(|it| [0, it.id.0].contains(&check.request.instance))?;
    let lost = instance.row.effect.as_ref().map(|effect| effect.definition);
    Some((instance.id, lost.unwrap_or(instance.row.definition)))
}

fn reply(result: CheckResult, warning: Option<String>) -> v1::CheckIdReply {
    v1::CheckIdReply {
        result: Some(result),
        warnings: Vec::from_iter(warning),
    }
}

async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, SubmitError> + Send + 'static,
) -> Result<T, SubmitError> {
    let result = tokio::task::spawn_blocking(job).await;
    result.map_err(|error| SubmitError::Internal(error.to_string()))?
}
