//! Simulated engines, which read their assignments from the rows, execute them step by step against
//! the simulated world, and submit reports.
//!
//! The engines follow the protocol in `docs/concepts/convergence.md`, with faults injected at random. They
//! must depend only on the state machine's rows, not on its logic.

pub mod calls;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anneal_statemachine::command::{ActionResult, Input, ReportItem};
use anneal_statemachine::digest::{fingerprint, missing_value, value_digest};
use anneal_statemachine::id::{EngineRef, InstanceId, ResourceId, Text, Token};
use anneal_statemachine::row::{Action, InstanceRow, Role, RowKey, RowValue};

use super::blueprint::evaluate;
use super::coverage::Coverage;
use super::rng::SimRng;
use super::world::{Call, CallKind, CallResponse, ObjectProperties, World};
use crate::chains::{decline_reason, is_success};
use crate::engines::calls::scope_of;
use crate::reference::{ReferenceModel, Rows};

/// Fault probabilities, in percent. All are zero when fault injection is off.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// A call fails before it has any effect.
    pub fail_before_effect: u64,
    /// A create fails partway through.
    pub partial_create: u64,
    /// A call ends with an indeterminate result.
    pub indeterminate: u64,
    /// A created or updated object is unhealthy.
    pub unhealthy: u64,
    /// An engine declines a valid assignment.
    pub decline: u64,
    /// An engine acts on a stale replica.
    pub stale: u64,
    /// An injected error is permanent.
    pub permanent: u64,
    /// An injected error ends its action, as the error of a Terraform provider does.
    pub final_error: u64,
    /// A provider call takes effect after its deadline, when the engine has stopped waiting.
    pub overrun: u64,
    /// A delivered report stays in the queue and is delivered again later.
    pub duplicate_report: u64,
    /// A provider requires a replacement although an update would do.
    pub false_replace: u64,
    /// A provider reports that a known object does not exist.
    pub false_not_found: u64,
}

/// An engine's progress on an assignment.
#[derive(Clone, Debug)]
pub enum AssignmentStage {
    /// The engine has read the assignment from its replica.
    Received,
    /// The provider call has started.
    Started,
    /// The provider has executed the call.
    Executed(CallResponse),
    /// The engine has produced its report.
    Reported(Box<ReportItem>),
}

/// An engine's local state for an assignment.
#[derive(Clone, Debug)]
pub struct RunningAssignment {
    /// The assignment's fencing token.
    pub token: Token,
    pub action: Action,
    /// `(chunk number, position)` if the assignment is in a chunk, an ordered batch of actions.
    pub chunk: Option<(u32, u32)>,
    /// The call's deadline, on the state machine's clock.
    pub not_after_ms: u64,
    pub stage: AssignmentStage,
    /// The provider call, once it has been prepared.
    pub call: Option<Call>,
    /// Digests of the values that this resource's definition read from other resources.
    pub inputs: Vec<Input>,
    /// The desired properties, which a probe compares with the actual object.
    pub target: Option<ObjectProperties>,
}

/// A simulated engine process.
#[derive(Clone, Debug)]
pub struct Engine {
    /// The id of the member that runs this engine.
    pub member: u64,
    pub host: String,
    /// The engine's registration, or `None` while the process is down.
    pub registration: Option<EngineRef>,
    /// The end of the lease, according to the engine's own clock.
    pub lease_until_ms: u64,
    /// Whether the process is paused. A frozen engine takes no steps and does not renew its lease.
    pub frozen: bool,
    /// The engine's view of the rows, which may lag behind the log.
    pub replica: Rc<Rows>,
    /// The assignments that the engine is executing.
    pub running: BTreeMap<InstanceId, RunningAssignment>,
}

/// The output of a single engine step.
#[derive(Debug, Default)]
pub struct StepResult {
    /// A report to send to the leader.
    pub report: Option<ReportItem>,
    /// A line to append to the trace.
    pub trace_line: Option<String>,
}

impl Engine {
    /// Synchronizes `running` with the engine's assignments in `rows`.
    pub fn sync_assignments(&mut self, rows: &Rows) {
        let Some(me) = self.registration else { return };
        let assigned: BTreeMap<InstanceId, &InstanceRow> = assigned_to(rows, me).collect();
        self.running.retain(|instance, running| {
            let current = assigned
                .get(instance)
                .and_then(|row| row.assignment.as_ref());
            current.is_some_and(|assignment| assignment.token == running.token)
        });
        for (instance, row) in assigned {
            let assignment = row.assignment.as_ref().expect("assigned");
            self.running
                .entry(instance)
                .or_insert_with(|| RunningAssignment {
                    token: assignment.token,
                    action: assignment.action,
                    chunk: assignment.chunk,
                    not_after_ms: assignment.not_after_ms,
                    stage: AssignmentStage::Received,
                    call: None,
                    inputs: Vec::new(),
                    target: None,
                });
        }
    }

    /// Advances the action on `instance` by one stage. `reference` models the engine's replica.
    pub fn step(
        &mut self,
        instance: InstanceId,
        env: &mut EngineEnv,
        reference: &ReferenceModel,
        rng: &mut SimRng,
    ) -> StepResult {
        let Some(running) = self.running.get(&instance) else {
            return StepResult::default();
        };
        match running.stage.clone() {
            AssignmentStage::Received => self.start_call(instance, env, reference, rng),
            AssignmentStage::Started => self.perform_call(instance, env, rng),
            AssignmentStage::Executed(response) => {
                self.report_response(instance, &response, env, rng)
            }
            AssignmentStage::Reported(report) => StepResult {
                report: Some(*report),
                trace_line: None,
            },
        }
    }

    pub fn start_call(
        &mut self,
        instance: InstanceId,
        env: &mut EngineEnv,
        reference: &ReferenceModel,
        rng: &mut SimRng,
    ) -> StepResult {
        let me = self
            .registration
            .expect("a running engine should be registered");
        let running = self.running[&instance].clone();
        let Some(row) = reference.instances.get(&instance).copied() else {
            return StepResult::default();
        };
        if env.now_ms >= self.lease_until_ms {
            return StepResult::default();
        }
        if let Some(dependencies) =
            self.check_chunk_dependencies(instance, &running, row, reference)
        {
            match dependencies {
                DependencyStatus::Pending => return StepResult::default(),
                DependencyStatus::Unsatisfiable(reason) => {
                    return self.decline(instance, reason, env);
                }
            }
        }
        if is_superseded(instance, &running, row, reference) {
            env.coverage
                .record("an engine declines a superseded assignment");
            return self.decline(instance, "superseded", env);
        }
        if rng.percent(env.faults.decline) {
            return self.decline(instance, "injected decline", env);
        }
        let Some((call, inputs, target)) = self.prepare(&running, row, reference, env) else {
            return self.decline(instance, "a referenced value is missing", env);
        };
        if let Some(reason) = decline_reason(reference, row, &inputs) {
            env.coverage.record(reason);
            return self.decline(instance, reason, env);
        }
        let trace_line = Some(format!(
            "engine {me} starts {} of i{instance} (token {}, key {})",
            running.action, running.token, call.key
        ));
        if rng.percent(env.faults.fail_before_effect) {
            env.coverage.record("a provider fails before any effect");
            let result = ActionResult::Failed(env.failure(rng, env.faults.permanent, true));
            return self.finish_with(instance, result, trace_line);
        }
        let running = self
            .running
            .get_mut(&instance)
            .expect("the assignment should still be running");
        running.stage = AssignmentStage::Started;
        running.call = Some(call);
        running.inputs = inputs;
        running.target = target;
        StepResult {
            report: None,
            trace_line,
        }
    }

    /// Returns why a batched action cannot start yet, or `None` if it can. A delete waits for
    /// dependents, and a create or update for dependencies, whether in the batch or not.
    fn check_chunk_dependencies(
        &self,
        instance: InstanceId,
        running: &RunningAssignment,
        row: &InstanceRow,
        reference: &ReferenceModel,
    ) -> Option<DependencyStatus> {
        let (chunk, position) = running.chunk?;
        if running.action == Action::Probe {
            return None;
        }
        let prerequisites: BTreeSet<InstanceId> = match running.action {
            Action::Delete => reference.dependents_blocking_delete(instance),
            _ => row.requires.iter().copied().collect(),
        };
        for other in prerequisites {
            let in_chunk = self.running.get(&other).filter(|r| {
                r.token == running.token && r.chunk.is_some_and(|(c, p)| c == chunk && p < position)
            });
            if let Some(earlier) = in_chunk {
                match &earlier.stage {
                    AssignmentStage::Reported(it) if is_success(earlier.action, &it.result) => {}
                    AssignmentStage::Reported(_) => {
                        return Some(DependencyStatus::Unsatisfiable(
                            "an earlier step of the chunk failed",
                        ));
                    }
                    _ => return Some(DependencyStatus::Pending),
                }
                continue;
            }
            if running.action == Action::Delete {
                return Some(DependencyStatus::Unsatisfiable(
                    "an instance outside the chunk still requires this instance",
                ));
            }
            let settled = reference.instances.get(&other).is_some_and(|upstream| {
                upstream.role == Role::Current
                    && reference.settled.get(&upstream.resource) == Some(&true)
            });
            if !settled {
                return Some(DependencyStatus::Unsatisfiable("a dependency has changed"));
            }
        }
        None
    }

    pub fn prepare(
        &self,
        running: &RunningAssignment,
        row: &InstanceRow,
        reference: &ReferenceModel,
        env: &mut EngineEnv,
    ) -> Option<(Call, Vec<Input>, Option<ObjectProperties>)> {
        let assignment = row.assignment.as_ref()?;
        let digest = match (running.action, &row.effect) {
            (Action::Probe, Some(effect)) => effect.definition,
            _ => assignment.definition,
        };
        let definition = reference.definition(digest)?;
        let mut inputs = Vec::new();
        let values_of = |name: &str, attribute: &str| {
            self.resolve_reference(reference, env.rows, row.resource, name, attribute)
        };
        for wanted in &definition.references {
            let attribute = wanted.attribute.as_deref().unwrap_or("id");
            let digest = values_of(&wanted.resource, attribute)
                .map_or_else(missing_value, |v| value_digest(&v));
            inputs.push(Input {
                resource: wanted.resource.clone(),
                attribute: wanted.attribute.clone(),
                digest,
            });
        }
        let evaluated = evaluate(&definition.body, values_of);
        let kind = kind_of(env.world, &definition.type_name);
        let verb = match running.action {
            Action::Create => CallKind::Create,
            Action::Update => CallKind::Update,
            Action::Delete => CallKind::Delete,
            Action::Probe => CallKind::Read,
        };
        let import = reference.resources[&row.resource].import.as_ref();
        let lost = row.effect.as_ref().map(|effect| effect.action);
        let import = import.filter(|_| {
            let probes_create = running.action == Action::Probe && lost == Some(Action::Create);
            row.role == Role::Current && (running.action == Action::Create || probes_create)
        });
        let verb = import.map_or(verb, |_| CallKind::Import);
        let content = evaluated.map(|(_, content)| content);
        if content.is_none() && matches!(verb, CallKind::Create | CallKind::Update) {
            env.coverage
                .record("an engine is missing a referenced value");
            return None;
        }
        let known = row.physical_id.as_ref();
        let physical = import
            .map(|object| &object.physical_id)
            .or(known)
            .map(|id| id.to_string())
            .or_else(|| {
                (env.world.kinds[kind].id_is_name && verb != CallKind::Create)
                    .then(|| content.as_ref().and_then(|c| c.name.clone()))
                    .flatten()
            });
        let key = row.effect.as_ref().map_or(0, |effect| effect.key);
        // A probe compares the object with the properties that an interrupted action was applying.
        // These properties can be recomputed only if the inputs are unchanged.
        let used = fingerprint(digest, &definition.references, &inputs);
        let target = row
            .effect
            .as_ref()
            .and_then(|effect| effect.target_fingerprint);
        let knows_target = running.action != Action::Probe || target == Some(used);
        let call = Call {
            kind,
            verb,
            instance: row.origin.0,
            key: format!("i{}/{:?}/{key}", row.origin, verb),
            location: env.world.location(kind, row.origin.0),
            token: running.token.0,
            not_after_ms: running.not_after_ms,
            host: self.host.clone(),
            physical,
            content: content.clone(),
            dependencies: assignment.requires_after.iter().map(|id| id.0).collect(),
            caller: self
                .registration
                .map_or((0, 0), |me| (me.member, me.incarnation)),
            in_time: true,
            verify_only: verb == CallKind::Update && !reference.may_modify(row.resource),
        };
        Some((call, inputs, content.filter(|_| knows_target)))
    }

    /// Resolves the reference `name.attribute` within the stack of `resource`. A result that this
    /// engine has just produced takes precedence over the value stored in `rows`.
    pub fn resolve_reference(
        &self,
        reference: &ReferenceModel,
        rows: &Rows,
        resource: ResourceId,
        name: &str,
        attribute: &str,
    ) -> Option<Vec<u8>> {
        let stack = reference.resources.get(&resource)?.stack;
        let upstream = reference.names.get(&(stack, Text::from(name)))?;
        let instance = reference.current.get(upstream)?;
        let attribute = (attribute != "id").then(|| Text::from(attribute));
        if let Some(RunningAssignment {
            stage: AssignmentStage::Reported(report),
            ..
        }) = self.running.get(instance)
            && let ActionResult::Done(done) = &report.result
        {
            return done
                .values
                .iter()
                .find(|v| v.name == attribute)
                .map(|v| v.bytes.to_vec());
        }
        match rows.get(&RowKey::Attribute(*instance, attribute)) {
            Some(RowValue::Attribute(row)) => Some(row.bytes.to_vec()),
            _ => None,
        }
    }

    pub fn decline(
        &mut self,
        instance: InstanceId,
        reason: &str,
        env: &mut EngineEnv,
    ) -> StepResult {
        env.coverage.record("an assignment is declined");
        let trace_line = format!("the engine declines i{instance}: {reason}");
        self.finish_with(
            instance,
            ActionResult::Declined {
                reason: reason.into(),
            },
            Some(trace_line),
        )
    }

    pub fn finish_with(
        &mut self,
        instance: InstanceId,
        result: ActionResult,
        trace_line: Option<String>,
    ) -> StepResult {
        let engine = self
            .registration
            .expect("a running engine should be registered");
        let running = self
            .running
            .get_mut(&instance)
            .expect("the assignment should be running on this engine");
        let report = ReportItem {
            instance,
            token: running.token,
            engine,
            result,
            id_scope: running.call.as_ref().map(scope_of).unwrap_or_default(),
        };
        running.stage = AssignmentStage::Reported(Box::new(report.clone()));
        StepResult {
            report: Some(report),
            trace_line,
        }
    }

    /// Simulates a process crash and returns the reports that may still reach the leader. Calls in
    /// progress may take effect later or never.
    pub fn crash(&mut self, env: &mut EngineEnv, rng: &mut SimRng) -> Vec<ReportItem> {
        self.registration = None;
        let mut reports = Vec::new();
        for (_, running) in std::mem::take(&mut self.running) {
            match running.stage {
                AssignmentStage::Started if rng.percent(50) => {
                    let mut call = running.call.expect("begun");
                    call.in_time = false;
                    env.coverage
                        .record("an engine is lost and its call takes effect later");
                    env.late_calls.push(call);
                }
                AssignmentStage::Started => {
                    env.coverage.record("an engine is lost before the effect")
                }
                AssignmentStage::Executed(_) => {
                    env.coverage.record("an engine is lost after the effect")
                }
                AssignmentStage::Reported(report) if rng.percent(50) => reports.push(*report),
                AssignmentStage::Reported(_) | AssignmentStage::Received => {}
            }
        }
        reports
    }
}

/// The parts of the simulation that an engine can access while running an action.
pub struct EngineEnv<'a> {
    /// The current time on the state machine's clock.
    pub now_ms: u64,
    pub world: &'a mut World,
    /// Provider calls that no engine is waiting for anymore, but that may still take effect.
    pub late_calls: &'a mut Vec<Call>,
    /// The rows of the engine's replica.
    pub rows: &'a Rows,
    pub faults: Faults,
    pub coverage: &'a mut Coverage,
}

impl EngineEnv<'_> {
    /// Finishes any calls that a dead engine left running on the instance that `next` targets.
    /// Applies only to providers whose calls outlive their engine.
    ///
    /// An engine can wait only for calls that were started on its own host. Repeating the same
    /// change from another host is therefore recorded as a violation.
    pub fn complete_lost_calls(&mut self, next: &Call) {
        if !self.world.kinds[next.kind].outlives_engine {
            return;
        }
        let (lost, others) = std::mem::take(self.late_calls)
            .into_iter()
            .partition(|call| call.kind == next.kind && call.instance == next.instance);
        *self.late_calls = others;
        for mut call in lost {
            if call.host == next.host {
                self.coverage.record("a lost call is waited for");
                call.not_after_ms = self.now_ms;
                self.world.perform(&call, self.now_ms);
            } else if call.verb != CallKind::Read && effect_of(&call) == effect_of(next) {
                self.world.violations.push(format!(
                    "{:?} of i{} ran on {} while a lost call for the same instance was still \
                     running on {}",
                    next.verb, next.instance, next.host, call.host
                ));
            } else {
                self.late_calls.push(call);
            }
        }
    }
}

/// Returns an identifier that all attempts at the same change share: the last segment of the call's
/// idempotency key.
fn effect_of(call: &Call) -> Option<&str> {
    call.key.rsplit('/').next()
}

enum DependencyStatus {
    Pending,
    Unsatisfiable(&'static str),
}

/// Returns the instances that have an active assignment to `engine`.
pub fn assigned_to(
    rows: &Rows,
    engine: EngineRef,
) -> impl Iterator<Item = (InstanceId, &InstanceRow)> {
    rows.range(RowKey::Instance(InstanceId(0))..=RowKey::Instance(InstanceId(u64::MAX)))
        .filter_map(move |(key, value)| match (key, value) {
            (RowKey::Instance(id), RowValue::Instance(row)) => {
                let assignment = row.assignment.as_ref()?;
                (assignment.engine == engine && !assignment.lost).then_some((*id, row.as_ref()))
            }
            _ => None,
        })
}

/// Returns the current instances of the resource's declared dependencies.
pub fn dependency_instances(reference: &ReferenceModel, resource: ResourceId) -> BTreeSet<u64> {
    let Some(row) = reference.resources.get(&resource) else {
        return BTreeSet::new();
    };
    row.requires
        .iter()
        .filter_map(|upstream| reference.current.get(upstream))
        .map(|i| i.0)
        .collect()
}

/// Returns the index of the provider kind that implements `type_name`.
pub fn kind_of(world: &World, type_name: &str) -> usize {
    world
        .kinds
        .iter()
        .position(|k| k.name == type_name)
        .expect("every type should have a provider")
}

fn is_superseded(
    instance: InstanceId,
    running: &RunningAssignment,
    row: &InstanceRow,
    reference: &ReferenceModel,
) -> bool {
    let assignment = row
        .assignment
        .as_ref()
        .expect("the instance should have an assignment");
    match running.action {
        Action::Probe => false,
        Action::Create | Action::Update => {
            let goal = reference.target_definition(row.resource);
            goal.map(|(definition, _)| definition) != Some(assignment.definition)
                || row.role != Role::Current
                || (running.action == Action::Create && !reference.may_create(row.resource))
                || dependency_instances(reference, row.resource)
                    != assignment
                        .requires_after
                        .iter()
                        .map(|id| id.0)
                        .collect::<BTreeSet<u64>>()
        }
        Action::Delete => {
            assignment.first_delete
                && row.role == Role::Current
                && !row.tainted
                && reference.is_desired(row.resource)
                && !reference.is_cascade_deleted(instance)
        }
    }
}
