//! Describes the stacks whose state is not published, for the `state_not_published` alarm.

use anneal_planner::configuration::publication::{has_failed, progress};
use anneal_proto::stored::v1::publication::Outcome;
use anneal_statemachine::{StateMachine, record::RecordKind};

/// Maximum number of stacks that the alarm names.
const MAX_NAMED: usize = 3;
/// How long someone else may hold a lock without an alarm. Longer than most runs of Terraform.
const LOCK_TOLERANCE_MS: u64 = 15 * 60 * 1000;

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
