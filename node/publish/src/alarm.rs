//! The texts of the alarms `state_not_published` and `state_lock_left`.

use anneal_planner::configuration::publication::{has_failed, progress};
use anneal_proto::stored::v1::publication::Outcome;
use anneal_statemachine::{StateMachine, record::RecordKind};
use anneal_telemetry::alarms::{Alarms, STATE_LOCK_LEFT};

/// Maximum number of stacks that the alarm names.
const MAX_NAMED: usize = 3;
/// How long someone else may hold a lock without an alarm. Longer than most runs of Terraform.
const LOCK_TOLERANCE_MS: u64 = 15 * 60 * 1000;

/// Adds `lock` to the alarm for the locks that the cluster has given up on. Nothing tells the cluster
/// when such a lock is released, so the alarm lasts until an operator clears it.
pub(crate) fn report_left_lock(alarms: &Alarms, lock: &str) {
    const ADVICE: &str = "these locks may remain. Release each with Terraform's `force-unlock`, \
                          and run `anneal cluster alarms --clear state_lock_left`:";
    const MORE: &str = " others, which the member's log names.";
    let active = (alarms.all().into_iter()).find(|alarm| alarm.name == STATE_LOCK_LEFT);
    let text = active.map_or_else(|| ADVICE.to_owned(), |alarm| alarm.text);
    if text.matches(';').count() < MAX_NAMED {
        alarms.raise(STATE_LOCK_LEFT, format!("{text} {lock};"));
    } else if !text.ends_with(MORE) {
        alarms.raise(STATE_LOCK_LEFT, text + MORE);
    }
}

/// Describes the stacks whose state is not published.
pub(crate) fn describe(state: &StateMachine, now_ms: u64) -> Option<String> {
    let records = state.records(RecordKind::Publication, None);
    let names = records.filter_map(|(key, _)| {
        let stack = key.published_stack()?;
        let (progress, row) = (progress(state, stack)?, state.stack(stack)?.row);
        let is_overdue = progress.outcome() == Outcome::Locked
            && now_ms.saturating_sub(progress.problem_since_ms) > LOCK_TOLERANCE_MS;
        (has_failed(&progress) || is_overdue).then(|| format!("{}/{}", row.namespace, row.name))
    });
    let mut names = Vec::from_iter(names);
    if names.len() > MAX_NAMED {
        let more = names.split_off(MAX_NAMED).len();
        names.push(format!("and {more} more"));
    }
    (!names.is_empty()).then(|| {
        format!(
            "the Terraform backend is out of date for {}. For the cause, run `anneal stack show STACK`",
            names.join(", ")
        )
    })
}
