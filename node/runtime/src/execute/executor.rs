//! Executes assigned actions, either individually or as a chunk: a sequence of steps that are
//! assigned together.
//!
//! The steps of a chunk do not wait for each other's results to be committed. Just before each
//! step, the executor checks in the replica that the step may still start. If not, the step is
//! declined, as are the steps that depend on it.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_provider_core::sandbox::Run;
use anneal_provider_core::{BootTime, FailureClass, Progress};
use anneal_resource::compliance::{ComplianceCache, ComplianceError, PendingCall};
use anneal_resource::sandbox::RunPurpose;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{ActionResult, ReportItem, ReportedObject, ReportedScope};
use anneal_statemachine::id::{InstanceId, Text, Token};
use anneal_statemachine::row::Action;
use anneal_statemachine::view::AssignmentView;
use anneal_store::{
    codec,
    replica::{COMMAND_BYTES, Replica, Rows},
};
use anneal_telemetry::metrics::{ActionLabels, METRICS};
use prost::Message;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::call::{self, try_call_now};
use super::definitions::DefinitionCache;
use super::id_scope::{Scopes, spare_shared_object};
use super::ledger::AssignedAction;
use super::lost_host::LostHostProgress;
use super::preflight::{self, ActionSnapshot, ChunkProgress, DeclineReason};
use super::progress::{CallProgress, WaitTracker};
use super::request::{PreparedAction, ProviderEnv, ProviderRequest};
use super::traced::TracedAction;
use super::unprepared::UnpreparedStacks;
use super::{cascade, handover, host_files, outcome, runs, servers, slow_call, takeover};
use crate::gate::StackGate;
use crate::lease::Engine;
use crate::lease::clock::BootTimeExt;

/// State shared by all actions running on this engine.
pub(super) struct Executor {
    pub(super) replica: Replica,
    pub(super) engine: Arc<Engine>,
    pub(super) env: ProviderEnv,
    pub(super) gate: Option<StackGate>,
    definitions: Mutex<DefinitionCache>,
    compliance: ComplianceCache,
    running: Mutex<BTreeMap<InstanceId, RunningCall>>,
    unprepared: Mutex<UnpreparedStacks>,
    pub(super) has_results: Notify,
}

/// A provider call in progress.
pub(super) struct RunningCall {
    pub(super) token: Token,
    cancel: CancellationToken,
    /// Whether the operator can cancel the call.
    cancellable: bool,
    /// Whether interrupting the call is harmless, so that it can be cancelled automatically.
    cancels_safely: bool,
}

/// The result of preparing one step.
enum PreparedStep {
    /// The action is no longer assigned to this engine. Skip the step without reporting a result.
    Dropped,
    Finished(ActionResult),
    Call(Box<ProviderRequest>),
}

impl Executor {
    pub(super) fn new(
        replica: Replica,
        engine: Arc<Engine>,
        env: ProviderEnv,
        gate: Option<StackGate>,
    ) -> Self {
        Self {
            replica,
            engine,
            env,
            gate,
            definitions: Mutex::default(),
            compliance: ComplianceCache::default(),
            running: Mutex::default(),
            unprepared: Mutex::default(),
            has_results: Notify::new(),
        }
    }

    /// Runs actions from the front of `actions` on the current thread, and stops at the first that
    /// could block. The caller must pass the returned remainder to `run_chunk`.
    pub(super) fn run_inline(
        &self,
        mut actions: VecDeque<AssignedAction>,
        chunk: &mut ChunkProgress,
    ) -> VecDeque<AssignedAction> {
        while let Some(action) = actions.front() {
            if !action.is_inline || !self.engine.holds_lease() {
                break;
            }
            let result = match self.prepare(action, Run::default(), chunk) {
                PreparedStep::Dropped => None,
                PreparedStep::Finished(result) => Some(result),
                // A delete that waits for signals from servers must check whether the servers still
                // exist. The check blocks, so the action cannot run on the current thread.
                PreparedStep::Call(request) if request.snapshot.continues_delete() => break,
                // Evaluating this provider's configuration may block on a data source, so the
                // action cannot run on the current thread.
                PreparedStep::Call(request) if request.has_computed_config() => break,
                PreparedStep::Call(request) => {
                    let ctx = self.context(&request, CancellationToken::new(), None);
                    if !ctx.may_act() {
                        break;
                    }
                    match try_call_now(&*request.provider, &ctx, request.operation()) {
                        Some(response) => Some(self.finish_step(*request, response, chunk, None)),
                        None => break,
                    }
                }
            };
            if let Some(action) = actions.pop_front()
                && let Some(result) = result
            {
                self.report(&action, result, ReportedScope::default());
            }
        }
        actions
    }

    /// Runs `actions` sequentially.
    pub(super) async fn run_chunk(
        self: Arc<Self>,
        mut actions: VecDeque<AssignedAction>,
        mut chunk: ChunkProgress,
    ) {
        let started_at = Instant::now();
        while let Some(action) = actions.pop_front() {
            let resource = action.assignment.resource;
            let prepared = host_files::prepare(&self.replica, &self.env, resource).await;
            let stack = action.assignment.stack;
            let run = runs::current(&self.replica, &self.env, stack, RunPurpose::Change).await;
            if !self.wait_for_lease(&action).await {
                return;
            }
            if let Err(reason) = prepared {
                let result = lock(&self.unprepared).failed(stack, reason, Instant::now());
                self.report(&action, result, ReportedScope::default());
                continue;
            }
            if preflight::has_waited_too_long(&action.assignment, started_at.elapsed()) {
                let result = outcome::declined(DeclineReason::Expired.to_string());
                self.report(&action, result, ReportedScope::default());
                continue;
            }
            match self.prepare(&action, run, &chunk) {
                PreparedStep::Dropped => {}
                PreparedStep::Finished(result) => {
                    self.report(&action, result, ReportedScope::default())
                }
                PreparedStep::Call(request) => {
                    // Hold the guard until the result is queued, so that shutdown waits for both
                    // the call and its report.
                    let guard = CallGuard::begin(&self, &request);
                    let mut scopes = Scopes::before_call(&self.replica, &request);
                    // Run the whole action in the namespace's sandbox, because the action may call
                    // other providers too, for example to read a data source.
                    let sandbox = request.snapshot.sandbox.clone();
                    let result = slow_call::release_followers(
                        &self,
                        pin!(sandbox.scope(self.call_provider(
                            *request,
                            &guard,
                            &mut scopes,
                            &mut chunk
                        ))),
                        &mut actions,
                    )
                    .await;
                    let result = host_files::store(&self, &action.assignment, result).await;
                    let scope = scopes.for_report(&result);
                    self.report(&action, result, scope);
                }
            }
        }
    }

    async fn call_provider(
        &self,
        request: ProviderRequest,
        guard: &CallGuard<'_>,
        scopes: &mut Scopes,
        chunk: &mut ChunkProgress,
    ) -> ActionResult {
        let progress = Arc::new(CallProgress::new(
            Arc::clone(&self.engine),
            &request,
            Arc::clone(&guard.wait_tracker),
            scopes.clone(),
            takeover::TaggedObjects::new(self),
            LostHostProgress::new(self, &request.snapshot.assignment),
        ));
        let mut ctx = self.context(&request, guard.cancel.clone(), Some(progress.clone()));
        let configuring = request.configure((&self.env, &self.replica), chunk, &mut ctx);
        let mut request = match configuring.await {
            Ok(request) => request,
            Err(result) => return result,
        };
        let adjust_result = request.after_computed_call(&self.env);
        if !ctx.may_act() {
            return outcome::declined(DeclineReason::Expired.to_string());
        }
        // Check again: a cancellation between the preflight check and the call's registration would
        // otherwise be missed.
        if self.is_revoked(&request) {
            return outcome::declined(DeclineReason::Revoked.to_string());
        }
        if let Some(spared) = spare_shared_object(&self.replica, &request) {
            chunk.done.insert(request.snapshot.assignment.instance);
            return spared;
        }
        let prepared = match request.check_files_unedited(&ctx).await {
            Ok(()) => request.accept_changes(&ctx).await,
            refused => refused,
        };
        if let Err(failure) = prepared {
            let mut result = request.into_result(call::ProviderResponse::Applied(Err(failure)));
            adjust_result(&mut result);
            return result;
        }
        let operation = match takeover::check(self, &request, scopes, &ctx).await {
            Ok(operation) => operation,
            Err(refused) => return refused,
        };
        failpoint::pass(Failpoint::CallBegins);
        let traced = TracedAction::begin(&request.snapshot);
        let started_at = Instant::now();
        let began_at = self.replica.read_at(|_, index| index);
        let instance = request.snapshot.assignment.instance;
        let delayed =
            super::removed_command::check(&self.replica, &ctx, instance, scopes.own(), operation);
        let response = match (delayed, request.continued_delete()) {
            (Some(response), _) => response,
            (None, Some(delete)) => servers::continue_delete(self, &ctx, &request, delete).await,
            (None, None) => handover::call(self, &ctx, &request, operation).await,
        };
        failpoint::pass(Failpoint::CallEnded);
        scopes.after_call(&request, &response);
        let confirming =
            super::reused_id::confirm(&self.replica, &ctx, &request, scopes, began_at, response);
        let response = match confirming.await {
            Ok(response) => response,
            Err(repeated) => {
                traced.end(&repeated);
                return repeated;
            }
        };
        let response =
            super::name_holder::identify(&self.replica, &request.snapshot.assignment, response);
        let elapsed = started_at.elapsed();
        let r#type = request.snapshot.assignment.type_name.to_string();
        let action = request.snapshot.assignment.action.to_string();
        let remarks = progress.remarks(&request);
        let candidates = progress.lost_host.candidates(&request);
        let is_delete = request.snapshot.assignment.action == Action::Delete;
        let subject = (request.snapshot.assignment.stack, instance);
        let is_drift = request.is_replaced_for_drift(&ctx, &response).await;
        let is_edit = request
            .is_replaced_for_edit(&self.replica, &ctx, &response)
            .await;
        let creates_first = request.creates_replacement_first();
        let may_adopt = request.may_adopt();
        let mut result = self.finish_step(
            request,
            response,
            chunk,
            progress.take_physical_id().as_deref(),
        );
        adjust_result(&mut result);
        progress.lost_host.complete(&mut result, candidates);
        if may_adopt || progress.is_adopted() {
            super::import::mark_as_adopted(&mut result);
        }
        if let ActionResult::Failed(failure) = &mut result {
            failure.is_unproven = failure.partially_applied && progress.has_unproven_leftover();
        }
        if let ActionResult::NeedsReplace {
            is_repair,
            is_requested,
            may_share_name,
            ..
        } = &mut result
        {
            (*is_repair, *is_requested) = (is_drift, is_edit);
            *may_share_name &= !creates_first;
        }
        let result = progress.lost_host.create.complete(result);
        let result = cascade::add_dependents(self, &ctx, subject, result).await;
        let labels = ActionLabels {
            r#type,
            action,
            result: result_label(&result).replace(' ', "_"),
        };
        METRICS.record_action(labels, elapsed);
        traced.end(&result);
        match remarks {
            Some(remarks) => outcome::with_remarks(result, remarks, is_delete),
            None => result,
        }
    }

    fn finish_step(
        &self,
        request: ProviderRequest,
        response: call::ProviderResponse,
        chunk: &mut ChunkProgress,
        reported_id: Option<&str>,
    ) -> ActionResult {
        let (instance, action) = (
            request.snapshot.assignment.instance,
            request.snapshot.assignment.action,
        );
        let name = request.snapshot.assignment.name.clone();
        let mut result = request.into_result(response);
        match &mut result {
            // The resource is not ready until its signals arrive. Leave the instance out of
            // `chunk.done`, so that later actions that depend on it do not start.
            ActionResult::Done(ReportedObject {
                signal_wait: Some(_),
                ..
            }) => {}
            // The object is unhealthy or missing. Leave the instance out of `chunk.done`, so that
            // later actions that depend on the object do not start.
            ActionResult::Done(ReportedObject {
                unhealthy: true, ..
            })
            | ActionResult::Gone
                if action != Action::Delete => {}
            ActionResult::Done(done) if action != Action::Delete => {
                chunk.done.insert(instance);
                chunk.produced.add(name, done.values.clone());
            }
            ActionResult::Done(_) | ActionResult::Gone => {
                chunk.done.insert(instance);
            }
            ActionResult::Indeterminate { physical_id, .. } if physical_id.is_none() => {
                *physical_id = reported_id.map(Text::from);
            }
            ActionResult::Failed(failed)
                if !failed.before_effect && failed.physical_id.is_none() =>
            {
                failed.physical_id = reported_id.map(Text::from);
            }
            _ => {}
        }
        result
    }

    /// Waits until the engine holds a lease. Returns `false` if the engine is no longer registered
    /// under the incarnation that `action` was assigned to.
    async fn wait_for_lease(&self, action: &AssignedAction) -> bool {
        let mut end = self.engine.lease_end();
        loop {
            if *self.engine.incarnation().borrow() != Some(action.assignment.engine) {
                return false;
            }
            if self.engine.holds_lease() {
                return true;
            }
            end.mark_unchanged();
            if self.engine.holds_lease() {
                return true;
            }
            if end.changed().await.is_err() {
                return false;
            }
        }
    }

    fn prepare(&self, action: &AssignedAction, run: Run, chunk: &ChunkProgress) -> PreparedStep {
        if *self.engine.draining().borrow() && action.assignment.action != Action::Probe {
            return PreparedStep::Finished(outcome::declined(DeclineReason::Draining.to_string()));
        }
        // The action waits for its tokens before it starts, and so never stops halfway.
        if let Some(Err(failure)) = &run.credentials
            && failure.is_pending()
            && action.assignment.action != Action::Probe
        {
            return PreparedStep::Finished(outcome::from_failure(failure.clone()));
        }
        // A create can have an effect before it needs the credentials, as with a provisioner.
        if let (Action::Create, Some(Err(failure))) = (action.assignment.action, &run.credentials) {
            let message = failure.message.clone();
            return PreparedStep::Finished(match failure.class {
                FailureClass::Permanent => outcome::permanent_failure(message),
                _ => outcome::transient_failure(message),
            });
        }
        match self.try_prepare(action, run, chunk) {
            Ok(Ok(PreparedAction::Call(request))) => PreparedStep::Call(request),
            Ok(Ok(PreparedAction::Finished(result))) => PreparedStep::Finished(result),
            Ok(Err(DeclineReason::AssignmentEnded)) => PreparedStep::Dropped,
            Ok(Err(reason)) => PreparedStep::Finished(outcome::declined(reason.to_string())),
            // A storage failure is fatal for the member. Decline all actions until the member has
            // stopped.
            Err(error) => {
                anneal_telemetry::error!(instance = %action.assignment.instance, %error, "failed to read from storage");
                PreparedStep::Finished(outcome::declined(format!(
                    "this member cannot read its storage: {error}"
                )))
            }
        }
    }

    fn try_prepare(
        &self,
        action: &AssignedAction,
        run: Run,
        chunk: &ChunkProgress,
    ) -> std::io::Result<Result<PreparedAction, DeclineReason>> {
        let reader = self.replica.rows();
        let newest = reader.newest();
        let definition = lock(&self.definitions).get(&newest, action.assignment.definition)?;
        let Some(definition) = definition else {
            return Ok(Err(DeclineReason::NoDefinition));
        };
        let references = &definition.references;
        let gather = |machine: &StateMachine| {
            preflight::check_and_snapshot(machine, action, references, chunk)
                .map(|snapshot| snapshot.with_original_sources(machine))
        };
        let env = &self.env;
        let assignment = &action.assignment;
        let call = PendingCall {
            stack: assignment.stack,
            type_name: &definition.type_name,
            body: &definition.body,
            is_delete: assignment.lost_action.unwrap_or(assignment.action) == Action::Delete,
        };
        match (self.compliance).check_call(&self.replica, &env.registry, call) {
            Ok(()) => {}
            Err(ComplianceError::Storage(error)) => return Err(error),
            Err(ComplianceError::Forbidden(violation)) => {
                let failure = outcome::permanent_failure(violation.to_string());
                let snapshot = self.replica.read(gather);
                return Ok(snapshot.map(|_| PreparedAction::Finished(failure)));
            }
        }
        let finish = |facts: Result<ActionSnapshot, DeclineReason>, rows: &Rows<'_>| match facts {
            Ok(mut facts) => {
                facts.sandbox = facts.sandbox.with_run(run);
                let definition = Arc::clone(&definition);
                ProviderRequest::prepare(env, rows, definition, facts, chunk).map(Ok)
            }
            Err(reason) => Ok(Err(reason)),
        };
        if references.is_empty() {
            return finish(self.replica.read(gather), &newest);
        }
        // Read memory and storage at the same point in time, so that the stored values match the
        // instances in the snapshot.
        match self.replica.read_then(gather, finish)? {
            Ok(PreparedAction::Call(request)) => {
                request.with_whole_value(&self.replica, chunk).map(Ok)
            }
            other => Ok(other),
        }
    }

    fn context(
        &self,
        request: &ProviderRequest,
        cancel: CancellationToken,
        call_progress: Option<Arc<CallProgress>>,
    ) -> anneal_provider_core::CallContext {
        let assignment = &request.snapshot.assignment;
        // Cap the deadline at the current time plus the action's timeout. This matters when a test
        // advances the clock: until the next heartbeat, `to_boot_time` uses the old offset and
        // returns a time that is too late.
        let timeout_ms = assignment.not_after_ms.saturating_sub(assignment.since_ms);
        let latest = BootTime::now().plus_ms(timeout_ms);
        let not_after = self.engine.to_boot_time(assignment.not_after_ms);
        let not_after = not_after.map(|time| time.min(latest));
        // The deadline cannot be converted to local time before the engine's first lease renewal.
        // In that case, use a deadline in the past, so that the call does not start.
        let not_after = not_after.unwrap_or(BootTime { boot_ms: 0 });
        let progress = call_progress.map(|call_progress| call_progress as Arc<dyn Progress>);
        request.context(&self.env, not_after, cancel, progress)
    }

    pub(super) fn report(
        &self,
        assigned: &AssignedAction,
        result: ActionResult,
        scope: ReportedScope,
    ) {
        anneal_telemetry::debug!(
            instance = %assigned.assignment.instance,
            token = %assigned.assignment.token,
            action = %assigned.assignment.action,
            result = result_label(&result),
            "action finished"
        );
        queue_report(&self.engine, &assigned.assignment, result, scope);
        self.has_results.notify_one();
    }

    /// Cancels the running calls that match `predicate`.
    pub(super) fn cancel(&self, predicate: impl Fn(InstanceId, &RunningCall) -> bool) {
        for (instance, running) in &*lock(&self.running) {
            if predicate(*instance, running) {
                running.cancel.cancel();
            }
        }
    }

    /// Interrupts the provider calls that the operator has cancelled.
    ///
    /// A call that a newer revision has made obsolete is interrupted only if that is known to be
    /// safe. Otherwise the call runs to completion: for example, a half-finished migration is worse
    /// than an unnecessary migration.
    pub(super) fn cancel_superseded(&self) {
        let running: Vec<(InstanceId, Token, bool)> = lock(&self.running)
            .iter()
            .filter(|(_, call)| call.cancellable || call.cancels_safely)
            .filter(|(_, call)| !call.cancel.is_cancelled())
            .map(|(instance, call)| (*instance, call.token, call.cancels_safely))
            .collect();
        if running.is_empty() {
            return;
        }
        let over: Vec<(InstanceId, Token)> = self.replica.read(|machine| {
            let is_over = |(instance, _, cancels_safely): &(InstanceId, Token, bool)| {
                machine.assignment(*instance).is_none_or(|assignment| {
                    assignment.cancel || (*cancels_safely && assignment.superseded)
                })
            };
            let over = running.into_iter().filter(is_over);
            over.map(|(instance, token, _)| (instance, token)).collect()
        });
        if !over.is_empty() {
            self.cancel(|instance, call| over.contains(&(instance, call.token)));
        }
    }

    /// Returns whether the assignment has ended, been revoked or been cancelled since the request
    /// was prepared.
    fn is_revoked(&self, request: &ProviderRequest) -> bool {
        let (instance, token) = (
            request.snapshot.assignment.instance,
            request.snapshot.assignment.token,
        );
        self.replica.read(|machine| {
            machine.assignment(instance).is_none_or(|now| {
                now.token != token || now.revoked || (now.cancel && now.action != Action::Probe)
            })
        })
    }
}

/// Guard that registers a call as running until dropped.
struct CallGuard<'a> {
    shared: &'a Executor,
    instance: InstanceId,
    token: Token,
    cancel: CancellationToken,
    wait_tracker: Arc<WaitTracker>,
}

impl<'a> CallGuard<'a> {
    fn begin(shared: &'a Executor, request: &ProviderRequest) -> Self {
        let (instance, token) = (
            request.snapshot.assignment.instance,
            request.snapshot.assignment.token,
        );
        let cancel = CancellationToken::new();
        let running = RunningCall {
            token,
            cancel: cancel.clone(),
            cancellable: request.snapshot.traits.cancellable,
            cancels_safely: request.cancels_safely(),
        };
        lock(&shared.running).insert(instance, running);
        shared.engine.call_started();
        Self {
            shared,
            instance,
            token,
            cancel,
            wait_tracker: Arc::new(WaitTracker::new(Arc::clone(&shared.engine))),
        }
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        let mut running = lock(&self.shared.running);
        if running
            .get(&self.instance)
            .is_some_and(|running| running.token == self.token)
        {
            running.remove(&self.instance);
        }
        drop(running);
        // Stop any background work that the provider started for this call.
        self.cancel.cancel();
        self.wait_tracker.end();
        self.shared.engine.call_ended();
    }
}

/// Maximum size of an encoded report. Leaves room for other reports that are batched into the same
/// log entry.
const MAX_REPORT_BYTES: usize = COMMAND_BYTES - (4 << 20);

/// Encodes a result and queues it for the leader.
pub(super) fn queue_report(
    engine: &Engine,
    assignment: &AssignmentView,
    result: ActionResult,
    id_scope: ReportedScope,
) {
    let mut item = ReportItem {
        instance: assignment.instance,
        token: assignment.token,
        engine: assignment.engine,
        result,
        id_scope,
    };
    let mut report = codec::report(&item).encode_to_vec();
    if report.len() > MAX_REPORT_BYTES {
        item.result = outcome::too_large(item.result, report.len());
        report = codec::report(&item).encode_to_vec();
    }
    engine.report(assignment.stack, report.into());
}

pub(super) fn result_label(result: &ActionResult) -> &'static str {
    match result {
        ActionResult::Done(_) => "done",
        ActionResult::NeedsReplace { .. } => "needs replacement",
        ActionResult::NeedsPermit { .. } => "needs permit",
        ActionResult::Declined { .. } => "declined",
        ActionResult::Failed(_) => "failed",
        ActionResult::Indeterminate { .. } => "no verdict",
        ActionResult::Probed(_) => "looked",
        ActionResult::Gone => "gone",
        ActionResult::Conflict { .. } => "conflict",
        ActionResult::LatePhysicalId { .. } => "late physical id",
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().expect("mutex is not poisoned")
}
