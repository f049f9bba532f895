//! Ends `Anneal::Wait` resources at their wall-clock deadline.
//!
//! Timeouts are scheduled on the state machine's clock, which stands still while the cluster is
//! down or the leader's machine is suspended. A wait that spans such a gap would end late, so this
//! task signals the resource at its original deadline.

use std::time::Duration;

use anneal_provider_core::flow_wait;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{CommandKind, Stamp};
use anneal_statemachine::id::{InstanceId, RequestId};
use anneal_store::replica::{Leadership, ProposeError, Replica};
use futures_util::future::try_join_all;
use serde_json::json;

/// Interval between checks for `Anneal::Wait` resources that have reached their wall-clock
/// deadline. Most checks are cheap, because they only compare two clocks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How late an `Anneal::Wait` may end, in milliseconds.
///
/// Waits are timed by the state machine's clock, which can fall behind the wall clock. If the lag
/// exceeds this limit, a signal ends the wait at its wall-clock deadline.
const TOLERATED_LAG_MS: u64 = 500;
/// Maximum number of overdue `Anneal::Wait` resources to signal concurrently. Many can be overdue
/// after a long outage.
const MAX_CONCURRENT_SIGNALS: usize = 256;

pub(super) async fn run(replica: Replica, leadership: Leadership) -> Result<(), ProposeError> {
    let mut scanned_offset_ms: Option<u64> = None;
    let mut delayed = Vec::new();
    loop {
        let now = leadership.stamp();
        let offset_ms = now.wall_ms.saturating_sub(now.state_ms);
        if scanned_offset_ms.is_none_or(|before| before.abs_diff(offset_ms) > TOLERATED_LAG_MS) {
            scanned_offset_ms = Some(offset_ms);
            delayed = delayed_waits(&replica, now);
        }
        let count = delayed.partition_point(|(deadline_ms, _)| *deadline_ms <= now.wall_ms);
        let mut due: Vec<_> = delayed.drain(..count).collect();
        due.retain(|(_, id)| {
            replica
                .read(|machine| scheduled_end_ms(machine, *id))
                .is_some()
        });
        for batch in due.chunks(MAX_CONCURRENT_SIGNALS) {
            let mut proposals = Vec::new();
            for &(deadline_ms, instance) in batch {
                let signal = deadline_signal(instance, deadline_ms);
                proposals.push(replica.propose_until_applied(&leadership, signal));
            }
            try_join_all(proposals).await?;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the `Anneal::Wait` instances that would end late, because the state machine's clock has
/// fallen behind the wall clock. Sorted by wall-clock deadline.
fn delayed_waits(replica: &Replica, now: Stamp) -> Vec<(u64, InstanceId)> {
    let scheduled: Vec<_> = replica.read(|machine| {
        let waiting = machine.waiting_instances();
        waiting
            .filter_map(|id| Some((id, scheduled_end_ms(machine, id)?)))
            .collect()
    });
    let reader = replica.rows();
    let if_delayed = |(id, end_ms): (InstanceId, u64)| {
        let deadline_ms = flow_wait::deadline_ms(&reader.newest().private(id).ok()??)?;
        let wall_end_ms = now
            .wall_ms
            .saturating_add(end_ms.checked_sub(now.state_ms)?);
        (wall_end_ms.saturating_sub(deadline_ms) > TOLERATED_LAG_MS).then_some((deadline_ms, id))
    };
    let mut delayed: Vec<_> = scheduled.into_iter().filter_map(if_delayed).collect();
    delayed.sort_unstable();
    delayed
}

/// Returns when an unfinished `Anneal::Wait` times out, on the state machine's clock. Returns
/// `None` for any other instance.
fn scheduled_end_ms(machine: &StateMachine, id: InstanceId) -> Option<u64> {
    let row = machine.instance(id)?.row;
    let is_wait = machine.definition(row.definition)?.0.as_ref() == flow_wait::TYPE;
    row.signal_wait.as_ref()?.until_ms.filter(|_| is_wait)
}

fn deadline_signal(instance: InstanceId, deadline_ms: u64) -> CommandKind {
    let body = json!({ flow_wait::DEADLINE_FIELD: deadline_ms });
    CommandKind::Signal {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        instance,
        id: Some("deadline".into()),
        body: body.to_string().into(),
    }
}
