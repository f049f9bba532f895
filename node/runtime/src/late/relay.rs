//! Routes requests for late inputs, the Terraform arguments that are evaluated at call time, to the
//! member that planned the stack's revision, or else to the leader.

use std::sync::Arc;
use std::time::Duration;

use anneal_proto::peer::v1::{
    LateInputRequest, LateInputResponse, late_inputs_client::LateInputsClient,
    late_inputs_server::LateInputs,
};
use anneal_provider_core::{CallContext, Failure, FailureClass, PLUGIN_SCOPE_KEY};
use anneal_resource::parameters::read_parameters;
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, StackId},
};
use anneal_store::{
    network::{Addressee, Purpose},
    replica::Replica,
};
use serde_json::Value as Json;
use tonic::{Code, Request, Response, Status};

use super::{LATE_KEY, LateEvaluator};

/// Timeout for an evaluation, which may have to start plugins and call remote APIs.
const TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Arguments that were evaluated at call time, as `(JSON pointer, value)` pairs sorted by pointer.
/// The pointer specifies where to insert the value.
pub(super) type LateValues = Vec<(String, Json)>;

#[derive(Clone)]
pub(super) struct Relay {
    pub(super) replica: Replica,
    pub(super) evaluator: Arc<dyn LateEvaluator>,
}

impl Relay {
    /// Looks up the stack that owns the call's instance. The stack must not be read from the
    /// provider configuration: a template controls that value, and could name a stack in another
    /// namespace.
    pub(super) fn stack_of(&self, ctx: &CallContext) -> Result<StackId, Failure> {
        let origin = ctx.instance_id.rsplit('-').next();
        let origin = origin.and_then(|id| id.parse().ok()).map(InstanceId);
        let stack = origin.and_then(|id| self.replica.read(|state| find_stack(state, ctx, id)));
        stack.ok_or_else(|| transient("the resource's stack was not found".to_owned()))
    }

    /// Returns `ctx` with the stack and its revision added to [`PLUGIN_SCOPE_KEY`], if that key is
    /// present.
    pub(super) fn with_scope(&self, ctx: &CallContext) -> Result<CallContext, Failure> {
        let mut ctx = ctx.clone();
        if ctx.config.get(PLUGIN_SCOPE_KEY).is_some() {
            let stack = self.stack_of(&ctx)?;
            let revision = (self.replica).read(|state| Some(state.stack(stack)?.row.revision.0));
            let scope = &mut Arc::make_mut(&mut ctx.config)[PLUGIN_SCOPE_KEY];
            scope["stack"] = format!("{} {stack}", self.replica.addressee().cluster_id).into();
            scope["revision"] = revision.into();
        }
        Ok(ctx)
    }

    /// Requests the call-time arguments of a resource or a provider. The request goes to the member
    /// that planned `stack`, with the leader as a fallback. A failure means that no object was
    /// changed.
    pub(super) async fn request(
        &self,
        stack: StackId,
        mut request: LateInputRequest,
    ) -> Result<LateValues, Failure> {
        request.stack_id = stack.0;
        request.applied_index = self.replica.read_at(|_, index| index);
        let leader = self.replica.leader().map(|leader| leader.member_id);
        let mut result = Err(Status::unavailable("the cluster has no leader"));
        for member in self.planning_member(stack).into_iter().chain(leader) {
            let response = tokio::time::timeout(TIMEOUT, self.send(member, request.clone())).await;
            result = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out")));
            // Stop after a success or a timeout. A member that timed out may still be handling the
            // request. Trying another member would then open each Terraform ephemeral resource
            // twice.
            if (result.as_ref().err()).is_none_or(|it| it.code() == Code::DeadlineExceeded) {
                break;
            }
        }
        let response = result.map_err(|status| {
            transient(format!(
                "cannot evaluate the resource's ephemeral or write-only values: {}",
                status.message()
            ))
        })?;
        decode(response)
    }

    fn planning_member(&self, stack: StackId) -> Option<u64> {
        let blob = self.replica.read_then(
            |state| state.stack(stack)?.row.parameters,
            |digest, rows| rows.blob(digest?).ok().flatten(),
        );
        let parameters = read_parameters(&blob?).ok()?;
        let settings: Json =
            serde_json::from_str(parameters.get(LATE_KEY)?.value.as_str()?).ok()?;
        settings["member"].as_u64()
    }

    async fn send(
        &self,
        member_id: u64,
        request: LateInputRequest,
    ) -> Result<LateInputResponse, Status> {
        let replica = &self.replica;
        if member_id == replica.member_id() {
            return self.evaluate_here(request).await;
        }
        let address = {
            let membership = replica.membership();
            let node = membership.nodes().find(|(id, _)| **id == member_id);
            let (_, node) = node.ok_or_else(|| Status::not_found("the member was removed"))?;
            replica.roster().address_of(member_id, node)
        };
        let channel = replica.channels().get(&address, Purpose::Calls);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let addressee = Addressee {
            cluster_id: replica.addressee().cluster_id.clone(),
            member_id,
        };
        let mut client = LateInputsClient::new(channel);
        let response = client.evaluate(addressee.address(request)).await?;
        Ok(response.into_inner())
    }

    async fn evaluate_here(&self, request: LateInputRequest) -> Result<LateInputResponse, Status> {
        let applied = self.replica.wait_applied(request.applied_index).await;
        applied.map_err(|error| Status::unavailable(error.to_string()))?;
        let evaluator = Arc::clone(&self.evaluator);
        let response = tokio::task::spawn_blocking(move || evaluator.evaluate(&request)).await;
        response.map_err(|_| Status::internal("the evaluation was aborted"))
    }
}

#[tonic::async_trait]
impl LateInputs for Relay {
    async fn evaluate(
        &self,
        request: Request<LateInputRequest>,
    ) -> Result<Response<LateInputResponse>, Status> {
        self.replica.addressee().check(request.metadata())?;
        let response = self.evaluate_here(request.into_inner()).await;
        response.map(Response::new)
    }
}

fn find_stack(state: &StateMachine, ctx: &CallContext, origin: InstanceId) -> Option<StackId> {
    if let Some(instance) = state.instance(origin) {
        return Some(state.resource(instance.row.resource)?.stack);
    }
    // The original instance is gone, but its object may survive as an orphan. An orphan is tracked
    // by a new instance, whose `origin` field holds the original id. Search all stacks for such an
    // instance.
    let owns = |stack: &StackId| {
        let resource = state.resource_named(*stack, &ctx.resource);
        let resource = resource.and_then(|id| state.resource(id));
        resource.is_some_and(|resource| {
            let mut instances = state.deposed(resource.id).chain(resource.current);
            instances.any(|it| it.row.origin == origin)
        })
    };
    state.stacks().map(|stack| stack.id).find(owns)
}

fn decode(response: LateInputResponse) -> Result<LateValues, Failure> {
    match (response.error.is_empty(), response.is_permanent) {
        (true, _) => {}
        (false, true) => return Err(Failure::refused(response.error)),
        (false, false) => return Err(transient(response.error)),
    }
    let values = response.values.into_iter();
    let values = values.map(|(pointer, text)| Some((pointer, serde_json::from_str(&text).ok()?)));
    let values: Option<LateValues> = values.collect();
    let mut values = values.ok_or_else(|| {
        transient("internal error: an ephemeral or write-only value is not valid JSON".to_owned())
    })?;
    values.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(values)
}

fn transient(message: String) -> Failure {
    Failure::nothing_done(FailureClass::Transient, message)
}
