//! The texts of the alarms `state_not_published` and `state_lock_left`.

use std::sync::{Arc, Mutex, PoisonError};

use anneal_changes::configuration::publication::{has_failed, progress};
use anneal_proto::stored::v1::publication::Outcome;
use anneal_statemachine::{StateMachine, record::RecordKind};
use anneal_telemetry::alarms::{Alarms, STATE_LOCK_LEFT};

/// Maximum number of stacks or locks that an alarm names.
const MAX_NAMED: usize = 3;
/// How long someone else may hold a lock without an alarm. Longer than most runs of Terraform.
const LOCK_TOLERANCE_MS: u64 = 15 * 60 * 1000;

/// The locks that the cluster has given up on since `state_lock_left` was last cleared. Nothing tells
/// the cluster when such a lock is released. Clones share the same list.
#[derive(Clone, Default)]
pub struct LeftLocks(Arc<Mutex<Listed>>);

#[derive(Default)]
struct Listed {
    /// At most [`MAX_NAMED`] descriptions.
    named: Vec<String>,
    has_more: bool,
}

impl LeftLocks {
    /// Adds `lock` to the alarm. Set `is_local` for local state, whose alarms end with the command.
    pub(crate) fn report(&self, alarms: &Alarms, lock: String, is_local: bool) {
        let mut listed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if (alarms.all().iter()).all(|alarm| alarm.name != STATE_LOCK_LEFT) {
            *listed = Listed::default();
        }
        if listed.named.contains(&lock) {
            return;
        }
        if listed.named.len() < MAX_NAMED {
            listed.named.push(lock);
        } else {
            listed.has_more = true;
        }
        let mut text = format!("these locks may remain: {}", listed.named.join("; "));
        if listed.has_more {
            text.push_str("; and others, which the member's log names");
        }
        text.push_str(". Release each with Terraform's `force-unlock`");
        if !is_local {
            text.push_str(", and run `anneal cluster alarms --clear state_lock_left`");
        }
        alarms.raise(STATE_LOCK_LEFT, text);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_names_each_left_lock_once_until_it_is_cleared() {
        let (locks, alarms) = (LeftLocks::default(), Alarms::default());
        let report = |lock: &str| {
            locks.report(&alarms, lock.to_owned(), false);
            alarms.all().remove(0).text
        };
        let first = report("a;b;c;d");
        assert_eq!(report("a;b;c;d"), first);
        report("e");
        assert!(report("f").contains(": a;b;c;d; e; f. "));
        assert!(report("g").contains("; f; and others"));
        alarms.clear(STATE_LOCK_LEFT);
        assert!(report("h").contains(": h. "));
    }
}
