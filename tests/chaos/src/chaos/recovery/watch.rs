//! Tracks a lost member's in-flight actions by polling a surviving member's replica.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anneal_client::{Client, Read, StackName, v1};
use tokio::time::sleep;

use super::{InterruptedAction, Loss, Observation, RecoveryState, WaitReason};

/// Shortest interval between two polls.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The poll interval is the time since the member failed, divided by this value. This bounds the
/// relative measurement error while using little CPU during slow recoveries.
const POLL_BACKOFF_DIVISOR: u32 = 10;

/// Maximum tracking time. An action that is not reassigned by then counts as never recovered.
const TRACKING_LIMIT: Duration = Duration::from_secs(30);

/// Options for reading from the member's local replica.
const LOCAL: Read = Read {
    local: true,
    show_secrets: false,
};

/// The member from which the harness observes the recovery after another member fails.
///
/// `client` connects to the most up-to-date surviving member. `log_end` is the highest log index on
/// any surviving member.
pub(crate) struct Survivor {
    pub(crate) client: Client,
    pub(crate) log_end: u64,
}

/// Queries the members in `survivors`, skipping any that do not respond, and returns the member
/// with the highest applied log index.
pub(crate) async fn most_advanced(survivors: Vec<Client>) -> Result<Survivor, String> {
    let mut best: Option<(u64, Survivor)> = None;
    for client in survivors {
        let Ok(status) = client.cluster_status(true).await else {
            continue;
        };
        let so_far = best.as_ref().map_or(0, |(_, best)| best.log_end);
        let log_end = so_far.max(status.last_log_index);
        match &mut best {
            Some((applied, best)) if *applied >= status.applied_index => best.log_end = log_end,
            _ => best = Some((status.applied_index, Survivor { client, log_end })),
        }
    }
    let (_, survivor) = best.ok_or("no survivor reported its last log index")?;
    Ok(survivor)
}

impl Survivor {
    /// Returns the actions that are assigned to `member`.
    pub(crate) async fn actions_of(&self, member: u64) -> Result<Vec<InterruptedAction>, String> {
        let stacks = self.client.list_stacks(None, true).all().await;
        let mut held = Vec::new();
        for stack in stacks.map_err(|e| e.to_string())? {
            let name = StackName::within(&stack.namespace, &stack.name);
            // The stack may have been deleted in the meantime.
            let resources = self.client.list_resources(&name, LOCAL, true).all().await;
            for resource in resources.unwrap_or_default() {
                if resource.engine == member {
                    held.push(InterruptedAction {
                        stack: stack.name.clone(),
                        resource: resource.name,
                        instance: resource.instance,
                        sights: Vec::new(),
                        to_the_end: false,
                    });
                }
            }
        }
        Ok(held)
    }
}

/// Tracks the actions that a failed member was running, by polling a surviving member. Stops when
/// every action is reassigned or needs no recovery, or after [`TRACKING_LIMIT`]. `since` is the
/// time at which the member failed.
pub(crate) async fn watch(survivor: Survivor, mut loss: Loss, since: Instant) -> Loss {
    while since.elapsed() < TRACKING_LIMIT && loss.held.iter().any(|held| !held.to_the_end) {
        // A failed read is retried on the next poll.
        if let Ok(rows) = rows(&survivor.client, &loss.held).await {
            let after_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
            for held in loss.held.iter_mut().filter(|held| !held.to_the_end) {
                let key = (held.stack.clone(), held.resource.clone());
                held.observe(after_ms, rows.get(&key), loss.member);
            }
        }
        sleep(MIN_POLL_INTERVAL.max(since.elapsed() / POLL_BACKOFF_DIVISOR)).await;
    }
    for held in &mut loss.held {
        held.to_the_end = true;
    }
    loss
}

type Rows = BTreeMap<(String, String), v1::Resource>;

/// Reads the resources of every stack in which the harness is still monitoring an interrupted
/// action.
async fn rows(client: &Client, held: &[InterruptedAction]) -> Result<Rows, anneal_client::Error> {
    let mut rows = Rows::new();
    for stack in client.list_stacks(None, true).all().await? {
        if held
            .iter()
            .all(|held| held.to_the_end || held.stack != stack.name)
        {
            continue;
        }
        let name = StackName::within(&stack.namespace, &stack.name);
        for resource in client.list_resources(&name, LOCAL, true).all().await? {
            let key = (stack.name.clone(), resource.name.clone());
            rows.insert(key, resource);
        }
    }
    Ok(rows)
}

impl InterruptedAction {
    fn observe(&mut self, after_ms: u64, row: Option<&v1::Resource>, lost: u64) {
        let before = self.sights.last().map(|sight| &sight.standing);
        let left = before.is_some_and(|before| *before != RecoveryState::Held);
        let standing = recovery_state(self.instance, row, lost, left);
        self.to_the_end = matches!(
            standing,
            RecoveryState::Acted { .. } | RecoveryState::Reported
        );
        if before != Some(&standing) {
            self.sights.push(Observation { after_ms, standing });
        }
    }
}

/// Derives the `RecoveryState` of an interrupted action from `row`, the status of its resource.
///
/// `lost` is the id of the member that failed while running the action. That member may come back
/// and be assigned the action again. To distinguish the two assignments, the caller sets `left`
/// once the original assignment has ended.
fn recovery_state(
    instance: u64,
    row: Option<&v1::Resource>,
    lost: u64,
    left: bool,
) -> RecoveryState {
    let Some(row) = row.filter(|row| row.instance == instance) else {
        return RecoveryState::Reported;
    };
    if row.engine == lost && !left {
        return RecoveryState::Held;
    }
    if row.engine != 0 {
        return RecoveryState::Acted { member: row.engine };
    }
    if row.observed != "unknown" {
        return RecoveryState::Reported;
    }
    let reason = row.reason_details.first();
    let is = |codes: &[&str]| reason.is_some_and(|reason| codes.contains(&reason.code.as_str()));
    let stopped = [
        "stack_paused",
        "stack_halted",
        "stack_timed_out",
        "rollback_pending",
    ];
    let dependent = [
        "waiting_for_dependencies",
        "waiting_for_dependents",
        "waiting_for_predecessor",
        "waiting_for_tainted",
        "waiting_for_name",
        "waiting_for_signal",
    ];
    if is(&stopped) {
        RecoveryState::Waits(WaitReason::StackStopped)
    } else if row.retry_at_ms > 0 {
        RecoveryState::Waits(WaitReason::BackingOff)
    } else if is(&["waiting_for_refresh"]) {
        RecoveryState::Waits(WaitReason::LookOrder)
    } else if is(&["waiting_for_late_effect"]) {
        RecoveryState::Waits(WaitReason::LateEffect)
    } else if is(&dependent) {
        RecoveryState::Waits(WaitReason::Requires)
    } else if row.phase == "on_hold" {
        RecoveryState::Waits(WaitReason::OnHold)
    } else {
        RecoveryState::Owed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reassignment_to_the_returned_member_counts_as_recovery() {
        let row = |engine, observed: &str| v1::Resource {
            instance: 5,
            engine,
            observed: observed.to_owned(),
            ..Default::default()
        };
        let mut held = InterruptedAction {
            stack: "s".to_owned(),
            resource: "a".to_owned(),
            instance: 5,
            sights: Vec::new(),
            to_the_end: false,
        };
        held.observe(1, Some(&row(3, "unknown")), 3);
        held.observe(2, Some(&row(3, "unknown")), 3);
        held.observe(3, Some(&row(0, "unknown")), 3);
        assert!(!held.to_the_end);
        held.observe(4, Some(&row(3, "unknown")), 3);
        assert!(held.to_the_end);
        let seen: Vec<_> = held.sights.into_iter().map(|one| one.standing).collect();
        let acted = RecoveryState::Acted { member: 3 };
        assert_eq!(seen, [RecoveryState::Held, RecoveryState::Owed, acted]);
    }
}
