//! The executor's main loop, which starts and stops actions when the replica changes.
//!
//! The cost of a wake-up is proportional to the number of changed instances, not to the number of
//! assignments. Inline actions run directly in this loop, in small slices and round-robin across
//! stacks, so that a large stack does not delay a small stack.

use std::sync::Arc;

use anneal_statemachine::StateMachine;
use anneal_statemachine::id::{EngineRef, InstanceId, StackId};
use anneal_store::replica::AppliedChanges;
use tokio::sync::broadcast;

use super::executor::Executor;
use super::ledger::{AssignedAction, InstanceAssignment, Ledger, LedgerDiff};
use super::preflight::ChunkProgress;
use crate::fair_queue::FairQueue;

/// Number of inline actions to run before yielding to other tasks.
const ACTIONS_PER_SLICE: usize = 256;

/// Runs the executor until the future is dropped.
pub(super) async fn run(shared: Arc<Executor>) {
    let mut ledger = Ledger::default();
    let mut changes = shared.replica.changes();
    let mut incarnation = shared.engine.incarnation();
    let mut me = None;
    let mut queued = FairQueue::default();
    loop {
        let changed = tokio::select! {
            // Handle changes first, so that new actions compete fairly with queued actions.
            biased;
            changed = incarnation.changed() => {
                if changed.is_err() {
                    return;
                }
                None
            }
            changed = changes.recv() => match changed {
                Ok(changes) => Some(changes),
                Err(broadcast::error::RecvError::Lagged(_)) => None,
                Err(broadcast::error::RecvError::Closed) => return,
            },
            () = tokio::task::yield_now(), if !queued.is_empty() => {
                run_inline_slice(&shared, &mut queued);
                continue;
            }
        };
        let now = *incarnation.borrow_and_update();
        if now != me {
            // The engine's registration has changed, which invalidates its assignments. Running
            // calls need no cancellation here, because they end with the old lease.
            ledger.clear();
            queued.clear();
        }
        let full_scan = now != me || changed.as_ref().is_none_or(|changes| changes.all);
        me = now;
        let Some(me) = me else { continue };
        let changed = changed.filter(|_| !full_scan);
        let steps = diff_ledger(&shared, &mut ledger, me, changed.as_deref());
        apply_diff(&shared, steps, &mut queued);
        shared.cancel_superseded();
    }
}

/// Has the results sent whenever the task that produced them yields, so that a run of quick actions
/// shares a log entry. The connection is on other threads, and would send each result at once.
pub(super) async fn send_results(shared: &Executor) {
    loop {
        shared.has_results.notified().await;
        shared.engine.send_results();
    }
}

/// Determines which actions to start and stop, by comparing this engine's assignments with
/// `ledger`, its record of started actions. Checks only the instances in `changed`, or all
/// assignments if `changed` is `None`.
fn diff_ledger(
    shared: &Executor,
    ledger: &mut Ledger,
    me: EngineRef,
    changed: Option<&AppliedChanges>,
) -> LedgerDiff {
    match changed.map(|changes| &changes.instances[..]) {
        None => {
            let assigned = shared.replica.read(|machine| all_assignments(machine, me));
            ledger.compare_all(me, assigned)
        }
        Some([]) => LedgerDiff::default(),
        Some(instances) => {
            let current = shared
                .replica
                .read(|machine| assignments_for(machine, me, instances));
            ledger.compare(me, current)
        }
    }
}

/// Cancels the actions in `diff.stop` and starts those in `diff.start`. Actions on types without an
/// external object go into `queued` instead, for `run_inline_slice` to start.
fn apply_diff(
    shared: &Arc<Executor>,
    diff: LedgerDiff,
    queued: &mut FairQueue<StackId, Vec<AssignedAction>>,
) {
    for (instance, token) in diff.stop {
        shared.cancel(|running, call| running == instance && call.token == token);
    }
    for actions in diff.start {
        match actions.first() {
            Some(first) if first.is_inline => queued.push_back(first.assignment.stack, actions),
            _ => start_chunk(shared, actions),
        }
    }
}

/// Starts about `ACTIONS_PER_SLICE` actions from `queued`, round-robin across stacks.
fn run_inline_slice(shared: &Arc<Executor>, queued: &mut FairQueue<StackId, Vec<AssignedAction>>) {
    let mut started = 0;
    while started < ACTIONS_PER_SLICE
        && let Some((_, actions)) = queued.pop()
    {
        started += actions.len();
        start_chunk(shared, actions);
    }
}

fn start_chunk(shared: &Arc<Executor>, actions: Vec<AssignedAction>) {
    let mut progress = ChunkProgress::default();
    let remaining = shared.run_inline(actions.into(), &mut progress);
    if !remaining.is_empty() {
        // The future takes about 15 KiB, and `spawn` would copy an unboxed one several times.
        tokio::spawn(Box::pin(Arc::clone(shared).run_chunk(remaining, progress)));
    }
}

fn all_assignments(machine: &StateMachine, me: EngineRef) -> Vec<InstanceAssignment> {
    let assigned = machine.assignments_of(me);
    assigned
        .map(|assignment| InstanceAssignment {
            instance: assignment.instance,
            is_inline: is_inline(machine, assignment.instance),
            assignment: Some(assignment),
        })
        .collect()
}

fn assignments_for(
    machine: &StateMachine,
    me: EngineRef,
    instances: &[InstanceId],
) -> Vec<InstanceAssignment> {
    let current = |instance: &InstanceId| {
        // Most changed instances are not assigned to this engine. Filter them out with a single
        // lookup.
        let found = machine.instance(*instance);
        let assignment = found.and_then(|found| found.row.assignment.as_deref());
        let mine = assignment.is_some_and(|assignment| assignment.engine == me && !assignment.lost);
        InstanceAssignment {
            instance: *instance,
            assignment: mine.then(|| machine.assignment(*instance)).flatten(),
            is_inline: found.is_some_and(|found| found.row.traits.derived_id),
        }
    };
    instances.iter().map(current).collect()
}

fn is_inline(machine: &StateMachine, instance: InstanceId) -> bool {
    let instance = machine.instance(instance);
    instance.is_some_and(|instance| instance.row.traits.derived_id)
}
