//! The leader's side of drift detection. Schedules reads, sends them to engines, and proposes any
//! differences they find to the Raft log.

mod active_checks;
mod engines;
mod logins;
mod overdue;
mod persistent_checks;
mod scan_results;
mod vanished;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anneal_policy::Policy;
use anneal_proto::engine::v1::{self as proto, from_leader, observation_answer::Found};
use anneal_proto::log::v1::Observed;
use anneal_statemachine::command::{CommandKind, DriftObservation, ObserveItem};
use anneal_statemachine::event::EventKind;
use anneal_statemachine::id::{EngineRef, InstanceId, Revision, StackId, Text};
use anneal_statemachine::view::StackView;
use anneal_store::{
    codec,
    replica::{AppliedChanges, Leadership, ProposeError, Replica},
};
use prost::Message;
use tokio::sync::{broadcast, mpsc, oneshot};

use super::backoff::{Backoff, ObjectKind};
use super::freshness::{Freshness, wall_ms};
use super::login::LoginResolver;
use super::notifications::UNSOLICITED;
use super::page::{ReadPage, ReadTarget, page};
use super::schedule::{READS_PER_TURN, ScanSchedule};
use super::verification::Verifications;
use super::{
    CheckMode, CheckRequest, DriftReport, DriftedResource, MaskedDifference, ReadFailure,
    RefreshSettings,
};
use crate::affinity::plugin_of;
use crate::budget::{BatchingBucket, PARTS_PER_TOKEN};
use crate::lease::hub::{EngineHub, ReadResponse};

/// Maximum number of outstanding reads across all engines. Batched reads count as a fraction of a
/// read.
pub(super) const MAX_PENDING_READS: usize = 256;
/// How long drift reads pause after reaching their rate limit.
///
/// The pause lets tokens accumulate, so that reads are sent in batches: 50 reads at the default
/// rate. If reads were sent one by one, the overhead of wake-ups and requests would dominate. An
/// engine's queue can hold a whole batch, even if every read needs its own request.
const THROTTLE_PAUSE_MS: u64 = 125;
/// Maximum number of resource pages to scan before yielding to other work.
const MAX_PAGES: usize = 16;
/// Maximum number of consecutive turns for a stack whose reads need a plugin. If other stacks took
/// turns in between, the plugin could be evicted and would have to start again.
const MAX_PLUGIN_TURNS: usize = 16;
/// How long to wait for an engine's response. Longer than the engine's own read timeout, except
/// for plugins; see [`overdue::SlowRequest`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a check waits for a suitable engine to become available, for example just after
/// startup. Longer than a lease, so that the work of a lost engine is reassigned in time.
const ENGINE_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval while a check waits for an engine.
const ENGINE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of drifted objects recorded in one log entry.
const MAX_ENTRY_ITEMS: usize = 256;

/// A read request that was sent to an engine and is awaiting its response.
struct PendingRead {
    stack: StackId,
    resource: Text,
    deadline: Instant,
    /// The check that is waiting for this read, or `None` for a background refresh.
    check: Option<u64>,
    /// Whether a background scan requested the read. A survey may have set `check` since.
    is_of_scan: bool,
    login: Option<u64>,
    kind: ObjectKind,
    parts: usize,
    slow: Option<overdue::SlowRequest>,
}

/// A drift check in progress.
struct ActiveCheck {
    stack: StackId,
    mode: CheckMode,
    started_ms: u64,
    /// Whether an object was left out because it is changing or has failed, or has drift that this
    /// check does not commit.
    is_partial: bool,
    cursor: Option<Text>,
    listed: bool,
    /// Whether the check is waiting for an engine that can read the next batch of resources. The
    /// wait ends at `engine_deadline`.
    waiting_for_engine: bool,
    engine_deadline: Instant,
    pending_reads: usize,
    report: DriftReport,
    /// The objects that this check has found missing. They are committed together when the check
    /// ends, so that the state machine can detect a mass disappearance before repairing any.
    vanished: BTreeMap<InstanceId, ObserveItem>,
    requester: CheckRequester,
}

/// The recipient of a check's result.
enum CheckRequester {
    /// A caller that is waiting for the result.
    Caller(oneshot::Sender<DriftReport>),
    /// The check was requested by the Raft log entry at this index. The result is stored with the
    /// stack.
    Stack(u64),
    /// The coordinator started the check itself after finding an object missing, to see whether
    /// similar objects in the stack are missing too.
    Peers(vanished::PeerSurvey),
}

/// Coordinates drift detection for as long as this member is the leader.
pub(super) struct DriftCoordinator {
    replica: Replica,
    leadership: Leadership,
    hub: Arc<EngineHub>,
    started_at: Instant,
    schedule: ScanSchedule<StackId, Text>,
    pub(super) freshness: Freshness,
    verifications: Verifications,
    logins: LoginResolver,
    backoffs: BTreeMap<StackId, Backoff<ReadTarget>>,
    /// The stacks that have objects waiting in `backoffs`.
    gated_stacks: BTreeSet<StackId>,
    /// The stacks whose pauses may differ from those in the log.
    changed_backoffs: BTreeSet<StackId>,
    /// How many turns in a row the scanning stack has had.
    repeated_turns: usize,
    budget: BatchingBucket,
    /// Types whose providers batch concurrent reads.
    batched_types: BTreeSet<Text>,
    pending: BTreeMap<InstanceId, PendingRead>,
    /// Weighted count of the reads in flight. Each read counts as `PARTS_PER_TOKEN`, or less if its
    /// provider batches reads.
    pending_parts: usize,
    checks: BTreeMap<u64, ActiveCheck>,
    last_check: u64,
    last_request: u64,
    last_engine: Option<EngineRef>,
    differences: VecDeque<ObserveItem>,
}

impl DriftCoordinator {
    pub(super) fn new(
        logins: LoginResolver,
        leadership: Leadership,
        hub: Arc<EngineHub>,
        settings: RefreshSettings,
    ) -> Self {
        let registry = Arc::clone(&logins.registry);
        let batched = registry
            .schemas()
            .filter(|schema| schema.limits.reads_at_a_time.is_some());
        Self {
            replica: logins.replica.clone(),
            leadership,
            hub,
            started_at: Instant::now(),
            schedule: ScanSchedule::default(),
            freshness: Freshness::default(),
            verifications: Verifications::default(),
            logins,
            backoffs: BTreeMap::new(),
            gated_stacks: BTreeSet::new(),
            changed_backoffs: BTreeSet::new(),
            repeated_turns: 0,
            budget: BatchingBucket::new(settings.reads_per_second, THROTTLE_PAUSE_MS),
            batched_types: batched.map(|schema| schema.name.as_str().into()).collect(),
            pending: BTreeMap::new(),
            pending_parts: 0,
            checks: BTreeMap::new(),
            last_check: 0,
            last_request: 0,
            last_engine: None,
            differences: VecDeque::new(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut responses: mpsc::Receiver<ReadResponse>,
        mut requests: mpsc::Receiver<CheckRequest>,
    ) -> Result<(), ProposeError> {
        let mut changes = self.replica.changes();
        self.sync_all_stacks();
        loop {
            self.expire_pending_reads();
            // A failed trial is recorded before the next is sent, so that a new leader counts it.
            self.propose_pauses().await?;
            // A survey can take over the reads of a scan, but only once they have been sent.
            self.release_reads();
            self.advance_checks();
            let mut wait = self.advance_scans();
            self.propose_pauses().await?;
            wait = wait.min(self.release_reads());
            if let Some(at_ms) = self.schedule.next_at_ms().filter(|it| *it > self.now_ms()) {
                // The end of a pause may have brought the next scan forward.
                wait = wait.min(Duration::from_millis(at_ms.saturating_sub(self.now_ms())));
            }
            if self.checks.values().any(|check| check.waiting_for_engine) {
                wait = wait.min(ENGINE_POLL_INTERVAL);
            }
            self.propose().await?;
            self.complete_checks().await?;
            wait = wait.min(self.propose_scan_results().await?);
            tokio::select! {
                response = responses.recv() => match response {
                    Some(response) => self.handle_response(response),
                    None => return Ok(()),
                },
                Some(request) = requests.recv() => {
                    let requester = CheckRequester::Caller(request.reply);
                    self.begin_check(request.stack, request.mode, requester);
                }
                seen = changes.recv() => match seen {
                    Ok(changes) => self.on_applied(&changes),
                    Err(broadcast::error::RecvError::Lagged(_)) => self.sync_all_stacks(),
                    Err(broadcast::error::RecvError::Closed) => return Ok(()),
                },
                () = tokio::time::sleep(wait) => {}
            }
            while let Ok(response) = responses.try_recv() {
                self.handle_response(response);
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    // Stack tracking

    fn sync_all_stacks(&mut self) {
        let now: BTreeMap<StackId, u64> = self.replica.read(|machine| {
            let interval = |stack: StackView<'_>| (stack.id, stack.row.options.observe_interval_ms);
            machine.stacks().map(interval).collect()
        });
        let gone: Vec<StackId> = self
            .schedule
            .stacks()
            .filter(|stack| !now.contains_key(stack))
            .collect();
        for stack in gone {
            self.verifications.remove(stack);
            self.schedule.remove(stack);
            self.freshness.remove(stack);
        }
        self.sync_pauses();
        for (stack, interval_ms) in now {
            self.schedule
                .set_interval(stack, interval_ms, self.now_ms(), rand::random());
        }
        for (stack, begun) in self.replica.read(persistent_checks::unfinished_checks) {
            self.begin_persistent_check(stack, begun);
        }
    }

    fn on_applied(&mut self, changes: &AppliedChanges) {
        if changes.all {
            return self.sync_all_stacks();
        }
        self.end_pauses(changes);
        for event in &changes.events {
            if let (EventKind::Checking, Some(stack)) = (event.kind, event.stack) {
                self.begin_persistent_check(stack, event.index);
            }
        }
        let concerns = |kind| matches!(kind, EventKind::Revised | EventKind::Deleted);
        let touched = changes.events.iter().filter(|event| concerns(event.kind));
        for stack in touched.filter_map(|event| event.stack) {
            let found = self.replica.read(|machine| {
                let row = machine.stack(stack)?.row;
                Some((row.options.observe_interval_ms, row.revision))
            });
            let Some((interval_ms, revision)) = found else {
                self.verifications.remove(stack);
                self.schedule.remove(stack);
                self.freshness.remove(stack);
                self.backoffs.remove(&stack);
                continue;
            };
            self.schedule
                .set_interval(stack, interval_ms, self.now_ms(), rand::random());
            if revision == Revision::default().next() {
                self.freshness.record(stack, wall_ms());
            }
        }
    }

    // Scheduling background reads

    /// Sends the background reads that are due, as far as the rate limit allows. Returns how long
    /// the caller may sleep.
    fn advance_scans(&mut self) -> Duration {
        let mut pages = 0;
        loop {
            if pages == MAX_PAGES {
                // Yield to other work. The rate limit alone does not bound this loop, because a
                // page with no readable resources costs nothing.
                return Duration::ZERO;
            }
            let now_ms = self.now_ms();
            let Some(next_at_ms) = self.schedule.next_at_ms() else {
                return self.until_next_timeout();
            };
            if next_at_ms > now_ms {
                let wait = Duration::from_millis(next_at_ms - now_ms);
                return wait.min(self.until_next_timeout());
            }
            let parts = match self.budget.available_parts(now_ms) {
                Ok(parts) => parts.min(READS_PER_TURN * PARTS_PER_TOKEN),
                Err(ms) => return Duration::from_millis(ms).min(self.until_next_timeout()),
            };
            if parts > self.free_parts() {
                // Too many reads are in flight. Sleep until a response arrives or a read times out.
                return self.until_next_timeout();
            }
            let Some((stack, after)) = self.schedule.next_turn(now_ms) else {
                return self.until_next_timeout();
            };
            let page = self.page(stack, after.as_ref(), parts);
            self.budget
                .spend_parts(page.targets.iter().map(ReadTarget::parts).sum());
            pages += 1;
            self.schedule
                .record_progress(stack, page.last, page.ended, now_ms, rand::random());
            let needs_plugin = |target: &ReadTarget| plugin_of(&target.type_name).is_some();
            self.repeated_turns += 1;
            if !page.ended
                && self.repeated_turns < MAX_PLUGIN_TURNS
                && page.targets.iter().any(needs_plugin)
            {
                self.schedule.repeat_turn(stack);
            } else {
                self.repeated_turns = 0;
            }
            if after.is_none() {
                self.freshness.start_scan(stack, wall_ms());
                self.verifications.start_scan(stack, wall_ms());
                self.start_gated_scan(stack);
            }
            if page.is_partial {
                self.verifications.skip_object(stack);
            }
            let admitted = self.admit(page.targets);
            self.request_scan_reads(stack, admitted);
            if page.ended {
                self.end_gated_listing(stack);
                self.verifications.end_listing(stack);
                self.end_scan_if_answered(stack);
            }
        }
    }

    fn request_scan_reads(&mut self, stack: StackId, targets: Vec<ReadTarget>) {
        let is_taken = |target: &ReadTarget| {
            self.pending
                .get(&target.instance)
                .is_some_and(|read| !read.is_of_scan)
        };
        if targets.iter().any(is_taken) {
            self.verifications.skip_object(stack);
        }
        for (target, refused) in self.request_reads(targets, None) {
            self.abandon_trial(&target);
            self.freshness.miss_object(stack);
            let failure = ReadFailure {
                resource: target.name,
                message: refused,
                is_unhealthy: false,
            };
            self.verifications.start_read(stack, target.instance);
            self.verifications
                .end_read(stack, target.instance, Some(failure));
        }
    }

    /// Returns the remaining capacity for drift reads in flight, in the same unit as
    /// `pending_parts`.
    fn free_parts(&self) -> usize {
        (MAX_PENDING_READS * PARTS_PER_TOKEN).saturating_sub(self.pending_parts)
    }

    fn page(&self, stack: StackId, after: Option<&Text>, max_parts: usize) -> ReadPage {
        let mut page = self
            .replica
            .read(|machine| page(machine, stack, after, max_parts, &self.batched_types));
        self.logins.resolve(stack, &mut page.targets);
        page
    }

    fn until_next_timeout(&self) -> Duration {
        let first = self.pending.values().map(|pending| pending.deadline).min();
        first.map_or(Duration::MAX, |until| {
            until.saturating_duration_since(Instant::now())
        })
    }

    // Sending read requests

    /// Sends read requests to engines. Returns the targets for which no request could be sent, each
    /// with the reason.
    fn request_reads(
        &mut self,
        targets: Vec<ReadTarget>,
        check: Option<u64>,
    ) -> Vec<(ReadTarget, String)> {
        let mut requests: BTreeMap<EngineRef, Vec<ReadTarget>> = BTreeMap::new();
        let mut refused = Vec::new();
        // Skip instances that are already being read. The response goes to the original requester.
        let (pending, targets): (Vec<ReadTarget>, Vec<ReadTarget>) = targets
            .into_iter()
            .partition(|target| self.pending.contains_key(&target.instance));
        debug_assert!(
            check.is_none() || pending.is_empty(),
            "a check must wait for pending reads of its instances"
        );
        // If a provider batches the reads of a type, send them all to one engine, so that they can
        // be combined.
        let mut engine_by_type: BTreeMap<Text, Option<EngineRef>> = BTreeMap::new();
        for target in targets {
            let engine = if target.batched {
                *engine_by_type
                    .entry(target.type_name.clone())
                    .or_insert_with(|| self.pick_engine(&target))
            } else {
                self.pick_engine(&target)
            };
            match engine {
                Some(engine) => requests.entry(engine).or_default().push(target),
                None => {
                    let host = target
                        .host
                        .as_ref()
                        .map_or(String::new(), |host| format!(" on host {host}"));
                    let policy = self.replica.read(|it| Policy::of_stack(it, target.stack));
                    let pool = (policy.pool).map_or(String::new(), |it| format!(" in pool {it}"));
                    let type_name = &target.type_name;
                    let reason =
                        format!("no live engine{host}{pool} supports resource type {type_name}");
                    refused.push((target, reason));
                }
            }
        }
        for (engine, targets) in requests {
            self.last_request += 1;
            let request = read_request(self.last_request, &targets, check);
            if !self
                .hub
                .send(engine, from_leader::Message::Observe(request))
            {
                let reason = || format!("engine {engine} is unreachable");
                refused.extend(targets.into_iter().map(|target| (target, reason())));
                continue;
            }
            for target in targets {
                let slow = plugin_of(&target.type_name).map(|_| overdue::SlowRequest {
                    engine,
                    request: read_request(self.last_request, std::slice::from_ref(&target), check),
                    sent: Instant::now(),
                });
                let pending = PendingRead {
                    slow,
                    stack: target.stack,
                    parts: target.parts(),
                    kind: target.kind(),
                    login: target.login.as_ref().map(|login| login.id),
                    resource: target.name,
                    deadline: Instant::now() + RESPONSE_TIMEOUT,
                    check,
                    is_of_scan: check.is_none(),
                };
                if pending.is_of_scan {
                    self.verifications
                        .start_read(pending.stack, target.instance);
                }
                self.pending_parts += pending.parts;
                self.pending.insert(target.instance, pending);
            }
        }
        refused
    }

    /// Removes a pending read after its response or timeout.
    fn remove_pending(&mut self, instance: InstanceId) -> Option<PendingRead> {
        let pending = self.pending.remove(&instance)?;
        self.pending_parts -= pending.parts;
        Some(pending)
    }

    // Handling read responses

    fn handle_response(&mut self, response: ReadResponse) {
        let instance = InstanceId(response.response.instance);
        if response.response.sequence == UNSOLICITED {
            // The leader did not request this read: the engine made it after a provider
            // notification. Record any drift. Do not treat the message as the response to a pending
            // read of the same instance.
            if let Some(Found::Different(different)) = response.response.found {
                self.differences.extend(decode_item(&different));
            }
            return;
        }
        let Some(pending) = self.remove_pending(instance) else {
            return;
        };
        self.record_response(instance, &pending, response.response.found.as_ref());
        let Some(found) = response.response.found else {
            return;
        };
        let check = pending.check.and_then(|id| self.checks.get(&id));
        let commits = check.is_none_or(|check| self.commits(check.mode, instance));
        let mut note = |update: &mut dyn FnMut(&mut DriftReport)| {
            if let Some(check) = pending.check.and_then(|id| self.checks.get_mut(&id)) {
                check.pending_reads -= 1;
                update(&mut check.report);
            }
        };
        match found {
            Found::Same(_) => note(&mut |report| report.read += 1),
            Found::PassedOver(_) => note(&mut |_| {}),
            Found::Failed(failed) => {
                self.freshness.fail(pending.stack);
                anneal_telemetry::debug!(resource = %pending.resource, reason = failed.reason, "refresh failed");
                note(&mut |report| {
                    report.failures.push(ReadFailure {
                        resource: pending.resource.clone(),
                        message: failed.reason.clone(),
                        is_unhealthy: failed.is_unhealthy,
                    });
                });
            }
            Found::Different(different) => {
                let Some(item) = decode_item(&different) else {
                    return note(&mut |_| {});
                };
                note(&mut |report| {
                    report.read += 1;
                    report
                        .drifts
                        .extend(drift(&pending.resource, &item.observation, &different));
                });
                if commits {
                    self.queue_difference(&pending, item);
                } else if let Some(check) = pending.check.and_then(|id| self.checks.get_mut(&id)) {
                    check.is_partial = true;
                }
            }
        }
    }

    /// Proposes the differences found so far.
    async fn propose(&mut self) -> Result<(), ProposeError> {
        while !self.differences.is_empty() {
            let count = self.differences.len().min(MAX_ENTRY_ITEMS);
            let items = self.differences.drain(..count).collect();
            self.commit_observations(items).await?;
        }
        while let Some(items) = self.take_vanished() {
            self.commit_observations(items).await?;
        }
        Ok(())
    }

    async fn commit_observations(&mut self, items: Vec<ObserveItem>) -> Result<(), ProposeError> {
        let command = CommandKind::Observe { items };
        let committed = self
            .replica
            .propose_until_applied(&self.leadership, command)
            .await?;
        let checks = self.checks.values_mut();
        for check in checks.filter(|check| check.mode == CheckMode::Commit) {
            check.report.index = committed.index;
        }
        Ok(())
    }
}

fn read_request(
    sequence: u64,
    targets: &[ReadTarget],
    check: Option<u64>,
) -> proto::ObservationRequest {
    let instances = targets.iter().map(|target| proto::ObservedInstance {
        stack: target.stack.0,
        resource: target.resource.0,
        instance: target.instance.0,
    });
    proto::ObservationRequest {
        sequence,
        instances: instances.collect(),
        is_background: check.is_none(),
    }
}

fn decode_item(different: &proto::ObservedDifference) -> Option<ObserveItem> {
    let observed = Observed::decode(different.observed.clone()).map_err(Into::into);
    match observed.and_then(codec::read_observed) {
        Ok(item) => Some(item),
        Err(error) => {
            anneal_telemetry::error!(%error, "failed to decode observation");
            None
        }
    }
}

fn drift(
    resource: &Text,
    seen: &DriftObservation,
    different: &proto::ObservedDifference,
) -> Option<DriftedResource> {
    if matches!(
        seen,
        DriftObservation::InSync | DriftObservation::NewAttributes
    ) {
        return None;
    }
    let difference = |difference: &proto::PropertyDifference| MaskedDifference {
        path: difference.path.clone(),
        desired: difference.desired.clone(),
        found: difference.found.clone(),
    };
    Some(DriftedResource {
        resource: resource.clone(),
        vanished: *seen == DriftObservation::Vanished,
        differences: different.differences.iter().map(difference).collect(),
    })
}
