//! Routes requests for late inputs, the Terraform arguments that are evaluated at call time, to the
//! member that planned the stack's revision, or else to a substitute.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anneal_proto::peer::v1::{
    LateInputRequest, LateInputResponse, late_inputs_client::LateInputsClient,
    late_inputs_server::LateInputs,
};
use anneal_provider_core::{CallContext, Failure, FailureClass, PLUGIN_SCOPE_KEY, Sandbox};
use anneal_resource::sandbox::RunPurpose;
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, StackId},
};
use anneal_store::replica::Replica;
use futures_util::future::join_all;
use serde_json::Value as Json;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status};

use super::peers::connect;
use super::{LateEvaluator, SharedMemory, applies};
use crate::execute::HostFiles;

/// Header that says which issued tokens the requesting call has: `apply` or `check`.
const PHASE: &str = "anneal-token-phase";

/// The status with which a member withholds values that contain one of its tokens.
const HAS_TOKEN: Code = Code::AlreadyExists;

/// Timeout for an evaluation, which may have to start plugins and call remote APIs. The
/// connection's keep-alive pings detect a dead or frozen member within seconds.
const TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// How long a member may take to catch up with the requesting engine, before a substitute evaluates
/// instead. A member that is cut off from the leader never catches up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments that were evaluated at call time, as `(JSON pointer, value)` pairs sorted by pointer.
/// The pointer specifies where to insert the value.
pub(super) type LateValues = Vec<(String, Json)>;

#[derive(Clone)]
pub(super) struct Relay {
    pub(super) replica: Replica,
    pub(super) evaluator: Arc<dyn LateEvaluator>,
    pub(super) memory: SharedMemory,
    pub(super) host_files: Arc<dyn HostFiles>,
    /// The members whose last request failed. They are asked last until they respond to a probe, so
    /// that a lost member does not delay every call.
    pub(super) unresponsive: Arc<Mutex<BTreeSet<u64>>>,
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
            let row = self.replica.read(|state| {
                let row = state.stack(stack)?.row;
                Some((row.revision.0, row.namespace.to_string()))
            });
            let (revision, namespace) = row.unzip();
            let scope = &mut Arc::make_mut(&mut ctx.config)[PLUGIN_SCOPE_KEY];
            scope["stack"] = format!("{} {stack}", self.replica.addressee().cluster_id).into();
            scope["revision"] = revision.into();
            (scope["namespace"], scope["name"]) = (namespace.into(), (*ctx.stack).into());
        }
        Ok(ctx)
    }

    /// Requests the call-time arguments of a resource or a provider. A failure means that no object
    /// was changed.
    pub(super) async fn request(
        &self,
        stack: StackId,
        mut request: LateInputRequest,
    ) -> Result<LateValues, Failure> {
        request.stack_id = stack.0;
        request.applied_index = self.replica.read_at(|_, index| index);
        let planner = applies::current(&self.replica, stack).ok().flatten();
        let planner = planner.map(|apply| apply.member);
        let mut result = Err(Status::unavailable("the cluster has no leader"));
        let mut remaining = self.evaluators(stack, planner).into_iter();
        for member in remaining.by_ref() {
            result = self.ask(member, &request).await;
            // Stop after a success or a timeout. A member that timed out is alive, and the next
            // member would wait for the same slow provider.
            if (result.as_ref().err()).is_none_or(|it| it.code() == Code::DeadlineExceeded) {
                break;
            }
        }
        // Only the planning member keeps the variables of a finished apply, and that member may
        // have recovered since its last failure.
        if result.as_ref().is_ok_and(|it| it.is_permanent)
            && let Some(planner) = remaining.find(|it| Some(*it) == planner)
        {
            result = self.ask(planner, &request).await.or(result);
        }
        let response = result.map_err(|status| {
            transient(format!(
                "cannot evaluate the resource's ephemeral or write-only values: {}",
                status.message()
            ))
        })?;
        decode(response)
    }

    /// Forgets the failures of the members that respond again, or that were removed.
    pub(super) async fn probe_unresponsive(&self) {
        let members = self.unresponsive().clone();
        let probes = members.into_iter().map(|member| async move {
            let is_removed = self.replica.membership().get_node(&member).is_none();
            if is_removed || self.memory.responds(member).await {
                self.unresponsive().remove(&member);
            }
        });
        join_all(probes).await;
    }

    fn unresponsive(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        (self.unresponsive.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the members to ask, in order. All engines use the same order, so that a single
    /// member normally reads the data sources and opens the ephemeral resources.
    fn evaluators(&self, stack: StackId, planner: Option<u64>) -> Vec<u64> {
        let mut members = Vec::from_iter(planner);
        self.replica.read(|state| {
            if let Some(home) = state.home(stack) {
                let engines = state.engines().filter(|it| it.row.host == home.host);
                members.extend(engines.map(|it| it.engine.member));
            }
        });
        members.extend(self.replica.leader().map(|leader| leader.member_id));
        members.push(self.replica.member_id());
        let mut seen = BTreeSet::new();
        members.retain(|member| seen.insert(*member));
        let unresponsive = self.unresponsive();
        members.sort_by_key(|member| unresponsive.contains(member));
        members
    }

    async fn ask(
        &self,
        member_id: u64,
        request: &LateInputRequest,
    ) -> Result<LateInputResponse, Status> {
        let response = timeout(TIMEOUT, self.send(member_id, request.clone())).await;
        let response = response.map_err(|_| Status::deadline_exceeded("timed out"))?;
        if response.is_err() {
            self.unresponsive().insert(member_id);
        }
        response
    }

    async fn send(
        &self,
        member_id: u64,
        request: LateInputRequest,
    ) -> Result<LateInputResponse, Status> {
        let purpose = purpose_of_call();
        if member_id == self.replica.member_id() {
            return self.evaluate_here(request, purpose).await;
        }
        let (channel, addressee) = connect(&self.replica, member_id)?;
        let mut client = LateInputsClient::new(channel);
        let mut message = addressee.address(request.clone());
        if let Some(purpose) = purpose {
            let phase = if purpose == RunPurpose::Check {
                "check"
            } else {
                "apply"
            };
            (message.metadata_mut()).insert(PHASE, MetadataValue::from_static(phase));
        }
        match client.evaluate(message).await {
            Err(status) if status.code() == HAS_TOKEN => self.evaluate_here(request, purpose).await,
            response => response.map(Response::into_inner),
        }
    }

    async fn evaluate_here(
        &self,
        request: LateInputRequest,
        purpose: Option<RunPurpose>,
    ) -> Result<LateInputResponse, Status> {
        let applied = self.replica.wait_applied(request.applied_index);
        let applied = timeout(CATCH_UP_TIMEOUT, applied).await;
        let applied = applied.map_err(|_| Status::unavailable("the member lags behind"))?;
        applied.map_err(|error| Status::unavailable(error.to_string()))?;
        let relay = self.clone();
        let response = tokio::task::spawn_blocking(move || {
            relay.prepare_directory(StackId(request.stack_id))?;
            Ok::<_, Status>(relay.evaluator.evaluate(&request, purpose))
        });
        (response.await).map_err(|_| Status::internal("the evaluation was aborted"))?
    }

    /// Brings this host's copy of the stack's files up to date, if the stack has files. Blocks.
    fn prepare_directory(&self, stack: StackId) -> Result<(), Status> {
        let names = self.replica.read(|state| {
            state.home(stack)?;
            let row = state.stack(stack)?.row;
            Some((row.namespace.clone(), row.name.clone()))
        });
        let prepared = names.map_or(Ok(()), |it| self.host_files.prepare(&it.0, &it.1));
        prepared.map_err(|error| {
            Status::unavailable(format!("cannot prepare the working directory: {error}"))
        })
    }
}

#[tonic::async_trait]
impl LateInputs for Relay {
    async fn evaluate(
        &self,
        request: Request<LateInputRequest>,
    ) -> Result<Response<LateInputResponse>, Status> {
        self.replica.addressee().check(request.metadata())?;
        let purpose = request
            .metadata()
            .get(PHASE)
            .map(|phase| match phase.as_bytes() {
                b"apply" => RunPurpose::Change,
                _ => RunPurpose::Check,
            });
        let response = self.evaluate_here(request.into_inner(), purpose).await?;
        // No token leaves the member that has signed it. The other member evaluates with its own.
        let has_token = |text: &String| anneal_mask::token::occurs_in(text);
        if response.values.values().any(has_token) || has_token(&response.error) {
            return Err(Status::new(HAS_TOKEN, "the values contain an issued token"));
        }
        Ok(Response::new(response))
    }
}

/// Returns what the running call is for, if the call has issued tokens.
fn purpose_of_call() -> Option<RunPurpose> {
    let sandbox = Sandbox::current();
    let issued = sandbox.run_credentials()?.issued.as_ref()?;
    Some(if issued.is_for_changes {
        RunPurpose::Change
    } else {
        RunPurpose::Check
    })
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
