//! Carrying out duties: one, or the steps of a chunk one after the other, without the log in between.
//!
//! Every step is checked in the replica just before its call. A step that can't begin is declined, and so are the steps that
//! depend on it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_provider::{BootTime, Progress};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{ActionResult, Done, ReportItem, ReportedScope};
use anneal_statemachine::id::{InstanceId, Text, Token};
use anneal_statemachine::row::Action;
use anneal_statemachine::view::AssignmentView;
use anneal_store::{
    codec,
    replica::{COMMAND_BYTES, Replica, Rows},
};
use anneal_telemetry::measures::{ActionLabels, MEASURES};
use prost::Message;
use tokio_util::sync::CancellationToken;

use super::call::{self, call_now};
use super::definitions::Definitions;
use super::facts::{self, Facts, NotBegun, Walked};
use super::heard::{Heard, Waits};
use super::id_scope::{Scopes, spare_shared_object};
use super::ledger::Duty;
use super::order::{Order, Prepared, Surroundings};
use super::traced::TracedAction;
use super::{along, handover, takeover, verdict};
use crate::lease::Engine;

/// What everything that runs here shares.
pub(super) struct Shared {
    pub(super) replica: Replica,
    pub(super) engine: Arc<Engine>,
    pub(super) surroundings: Surroundings,
    definitions: Mutex<Definitions>,
    running: Mutex<BTreeMap<InstanceId, Running>>,
}

/// A call under way.
pub(super) struct Running {
    pub(super) token: Token,
    cancel: CancellationToken,
    /// Cutting it off at a person's wish is possible.
    cancellable: bool,
    /// Cutting it off does no harm, so nobody has to wish for it.
    cancels_safely: bool,
}

/// What becomes of a step.
enum Step {
    /// Nobody waits for an answer any more.
    Dropped,
    Ended(ActionResult),
    Ask(Box<Order>),
}

impl Shared {
    pub(super) fn new(replica: Replica, engine: Arc<Engine>, surroundings: Surroundings) -> Self {
        Self {
            replica,
            engine,
            surroundings,
            definitions: Mutex::default(),
            running: Mutex::default(),
        }
    }

    /// Carries out what can be done without waiting. What is left is to be walked.
    pub(super) fn walk_now(
        &self,
        mut duties: VecDeque<Duty>,
        walked: &mut Walked,
    ) -> VecDeque<Duty> {
        while let Some(duty) = duties.front() {
            if !duty.derived || !self.engine.holds_lease() {
                break;
            }
            let result = match self.prepare(duty, walked) {
                Step::Dropped => None,
                Step::Ended(result) => Some(result),
                Step::Ask(order) => {
                    let ctx = self.context(&order, CancellationToken::new(), None);
                    if !ctx.may_act() {
                        break;
                    }
                    match call_now(&*order.provider, &ctx, order.ask()) {
                        Some(said) => Some(self.ended(*order, said, walked, None)),
                        None => break,
                    }
                }
            };
            if let Some(duty) = duties.pop_front()
                && let Some(result) = result
            {
                self.report(&duty, result, ReportedScope::default());
            }
        }
        duties
    }

    /// Carries out duties one after the other.
    pub(super) async fn walk(self: Arc<Self>, duties: VecDeque<Duty>, mut walked: Walked) {
        for duty in duties {
            if !self.lease(&duty).await {
                return;
            }
            match self.prepare(&duty, &walked) {
                Step::Dropped => {}
                Step::Ended(result) => self.report(&duty, result, ReportedScope::default()),
                Step::Ask(order) => {
                    // It ends once its result is on its way: a member that stops waits for both.
                    let under_way = UnderWay::begin(&self, &order);
                    let mut scopes = Scopes::before_call(&self.replica, &order);
                    let result = self.ask(*order, &under_way, &mut scopes, &mut walked).await;
                    let scope = scopes.for_report(&result);
                    self.report(&duty, result, scope);
                }
            }
        }
    }

    async fn ask(
        &self,
        order: Order,
        under_way: &UnderWay<'_>,
        scopes: &mut Scopes,
        walked: &mut Walked,
    ) -> ActionResult {
        let early = Arc::new(Heard::new(
            Arc::clone(&self.engine),
            order.facts.assignment.clone(),
            Arc::clone(&under_way.waits),
            scopes.clone(),
        ));
        let ctx = self.context(&order, under_way.cancel.clone(), Some(early.clone()));
        if !ctx.may_act() {
            return verdict::declined(NotBegun::TooLate.to_string());
        }
        // What came between the look at the state and the entry among what runs has cancelled nothing.
        if self.is_void(&order) {
            return verdict::declined(NotBegun::Revoked.to_string());
        }
        if let Some(spared) = spare_shared_object(&self.replica, &order) {
            walked.done.insert(order.facts.assignment.instance);
            return spared;
        }
        let ask = match takeover::check(self, &order, scopes, &ctx).await {
            Ok(ask) => ask,
            Err(refused) => return refused,
        };
        failpoint::pass(Failpoint::CallBegins);
        let traced = TracedAction::begin(&order.facts);
        let began = Instant::now();
        let said = handover::call(self, &ctx, &order, ask).await;
        failpoint::pass(Failpoint::CallEnded);
        scopes.after_call(&order, &said);
        let took = began.elapsed();
        let r#type = order.facts.assignment.type_name.to_string();
        let action = order.facts.assignment.action.to_string();
        let remarks = early.remarks(&order);
        let subject = (
            order.facts.assignment.stack,
            order.facts.assignment.instance,
        );
        let result = self.ended(order, said, walked, early.take().as_deref());
        let mut result = along::complete(self, &ctx, subject, result).await;
        let labels = ActionLabels {
            r#type,
            action,
            result: word(&result).replace(' ', "_"),
        };
        MEASURES.acted(labels, took);
        traced.end(&result);
        if let ActionResult::Done(done) = &mut result {
            done.remark = remarks;
        }
        result
    }

    fn ended(
        &self,
        order: Order,
        said: call::Said,
        walked: &mut Walked,
        early: Option<&str>,
    ) -> ActionResult {
        let (instance, action) = (
            order.facts.assignment.instance,
            order.facts.assignment.action,
        );
        let name = order.facts.assignment.name.clone();
        let mut result = order.end(said);
        match &mut result {
            // What follows waits too.
            ActionResult::Done(Done { waits: Some(_), .. }) => {}
            ActionResult::Done(done) if action != Action::Delete => {
                walked.done.insert(instance);
                walked.produced.add(name, done.values.clone());
            }
            ActionResult::Done(_) | ActionResult::Gone => {
                walked.done.insert(instance);
            }
            ActionResult::NoVerdict { physical_id, .. } if physical_id.is_none() => {
                *physical_id = early.map(Text::from);
            }
            ActionResult::Failed(failed)
                if !failed.before_effect && failed.physical_id.is_none() =>
            {
                failed.physical_id = early.map(Text::from);
            }
            _ => {}
        }
        result
    }

    /// Waits for the lease; false if the assignment's incarnation is over.
    async fn lease(&self, duty: &Duty) -> bool {
        let mut end = self.engine.lease_end();
        loop {
            if *self.engine.incarnation().borrow() != Some(duty.assignment.engine) {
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

    fn prepare(&self, duty: &Duty, walked: &Walked) -> Step {
        if *self.engine.draining().borrow() && duty.assignment.action != Action::Look {
            return Step::Ended(verdict::declined(NotBegun::Draining.to_string()));
        }
        match self.try_prepare(duty, walked) {
            Ok(Ok(Prepared::Ask(order))) => Step::Ask(order),
            Ok(Ok(Prepared::Ended(result))) => Step::Ended(result),
            Ok(Err(NotBegun::Over)) => Step::Dropped,
            Ok(Err(reason)) => Step::Ended(verdict::declined(reason.to_string())),
            // The member can't go on without its rows; until it stops, nothing is begun on a guess.
            Err(error) => {
                anneal_telemetry::error!(instance = %duty.assignment.instance, %error, "rows can't be read");
                Step::Ended(verdict::declined(format!(
                    "this member can't read its rows: {error}"
                )))
            }
        }
    }

    fn try_prepare(
        &self,
        duty: &Duty,
        walked: &Walked,
    ) -> std::io::Result<Result<Prepared, NotBegun>> {
        let reader = self.replica.rows();
        let newest = reader.newest();
        let definition = lock(&self.definitions).get(&newest, duty.assignment.definition)?;
        let Some(definition) = definition else {
            return Ok(Err(NotBegun::NoDefinition));
        };
        let references = &definition.references;
        let gather = |machine: &StateMachine| facts::gather(machine, duty, references, walked);
        let surroundings = &self.surroundings;
        let finish = |facts: Result<Facts, NotBegun>, rows: &Rows<'_>| match facts {
            Ok(facts) => {
                let definition = Arc::clone(&definition);
                Order::prepare(surroundings, rows, definition, facts, walked).map(Ok)
            }
            Err(reason) => Ok(Err(reason)),
        };
        if references.is_empty() {
            return finish(self.replica.read(gather), &newest);
        }
        // Values must be of the very instances that memory says are current.
        self.replica.read_then(gather, finish)
    }

    fn context(
        &self,
        order: &Order,
        cancel: CancellationToken,
        early: Option<Arc<Heard>>,
    ) -> anneal_provider::CallContext {
        let not_after = self.engine.moment_of(order.facts.assignment.not_after_ms);
        // Without a lease there is no idea of state time either, and no call is made.
        let not_after = not_after.unwrap_or(BootTime { boot_ms: 0 });
        let progress = early.map(|early| early as Arc<dyn Progress>);
        order.context(&self.surroundings, not_after, cancel, progress)
    }

    fn report(&self, duty: &Duty, result: ActionResult, scope: ReportedScope) {
        anneal_telemetry::debug!(
            instance = %duty.assignment.instance,
            token = %duty.assignment.token,
            action = %duty.assignment.action,
            result = word(&result),
            "an action ended"
        );
        send(&self.engine, &duty.assignment, result, scope);
    }

    /// Cancels what runs and fits.
    pub(super) fn cancel(&self, fits: impl Fn(InstanceId, &Running) -> bool) {
        for (instance, running) in &*lock(&self.running) {
            if fits(*instance, running) {
                running.cancel.cancel();
            }
        }
    }

    /// Ends what a person cancels, and what runs for a goal that is none any more if that does no harm. Everything else goes on
    /// to its end: half a migration is worse than one that nobody needs any more.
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

    /// Whether an order that is about to be carried out must not be any more.
    fn is_void(&self, order: &Order) -> bool {
        let (instance, token) = (
            order.facts.assignment.instance,
            order.facts.assignment.token,
        );
        self.replica.read(|machine| {
            machine.assignment(instance).is_none_or(|now| {
                now.token != token || now.revoked || (now.cancel && now.action != Action::Look)
            })
        })
    }
}

/// Counts a call for as long as it runs, however it ends.
struct UnderWay<'a> {
    shared: &'a Shared,
    instance: InstanceId,
    token: Token,
    cancel: CancellationToken,
    waits: Arc<Waits>,
}

impl<'a> UnderWay<'a> {
    fn begin(shared: &'a Shared, order: &Order) -> Self {
        let (instance, token) = (
            order.facts.assignment.instance,
            order.facts.assignment.token,
        );
        let cancel = CancellationToken::new();
        let running = Running {
            token,
            cancel: cancel.clone(),
            cancellable: order.facts.traits.cancellable,
            cancels_safely: order.cancels_safely(),
        };
        lock(&shared.running).insert(instance, running);
        shared.engine.call_began();
        Self {
            shared,
            instance,
            token,
            cancel,
            waits: Arc::new(Waits::new(Arc::clone(&shared.engine))),
        }
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let mut running = lock(&self.shared.running);
        if running
            .get(&self.instance)
            .is_some_and(|running| running.token == self.token)
        {
            running.remove(&self.instance);
        }
        drop(running);
        // Whatever of it still runs elsewhere has no right to any more.
        self.cancel.cancel();
        self.waits.end();
        self.shared.engine.call_ended();
    }
}

/// A report with everything in it, at most: it has to fit into a log entry, with the small ones that come before it.
const MAX_REPORT_BYTES: usize = COMMAND_BYTES - (4 << 20);

/// Puts a result on its way to the leader.
pub(super) fn send(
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
        item.result = verdict::too_large(item.result, report.len());
        report = codec::report(&item).encode_to_vec();
    }
    engine.report(assignment.stack, report.into());
}

pub(super) fn word(result: &ActionResult) -> &'static str {
    match result {
        ActionResult::Done(_) => "done",
        ActionResult::NeedsReplace { .. } => "needs replacement",
        ActionResult::Declined { .. } => "declined",
        ActionResult::Failed(_) => "failed",
        ActionResult::NoVerdict { .. } => "no verdict",
        ActionResult::Looked(_) => "looked",
        ActionResult::Gone => "gone",
        ActionResult::Conflict { .. } => "conflict",
        ActionResult::LatePhysicalId { .. } => "late physical id",
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
