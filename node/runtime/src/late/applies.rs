//! Reads a stack's current apply from the replica, and decides how long the apply's shared values
//! are needed.

use std::io;
use std::time::Duration;

use anneal_resource::parameters::read_parameters;
use anneal_statemachine::id::StackId;
use anneal_store::replica::Replica;
use serde::Deserialize;

use super::memory::HeldRun;
use super::{LATE_KEY, LateEvaluator};

/// How long to keep the values of a plan while waiting for the plan to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The parts of a stack's [`LATE_KEY`] parameter that the runtime needs.
#[derive(Deserialize)]
pub(super) struct Apply {
    #[serde(rename = "apply")]
    id: String,
    /// The id of the member that planned the revision.
    pub(super) member: u64,
    /// Whether another plan will continue the same apply.
    continues: bool,
    /// Whether the revision has converged at least once.
    #[serde(skip)]
    is_settled: bool,
}

/// Returns the apply of the stack's current revision, or `None` if the revision has no late inputs.
pub(super) fn current(replica: &Replica, stack: StackId) -> io::Result<Option<Apply>> {
    let found = replica.read_then(
        |state| {
            let row = state.stack(stack)?.row;
            let is_settled = row.settled_revision >= row.revision && !row.deleting;
            Some((row.parameters?, is_settled))
        },
        |found, rows| found.map(|(digest, is_settled)| (rows.blob(digest), is_settled)),
    );
    let Some((blob, is_settled)) = found else {
        return Ok(None);
    };
    let blob = blob?.ok_or_else(|| io::Error::other("the stack's parameters are missing"))?;
    let parameters = read_parameters(&blob).ok();
    let text = (parameters.as_ref()).and_then(|it| it.get(LATE_KEY)?.value.as_str());
    let apply = text.and_then(|text| serde_json::from_str::<Apply>(text).ok());
    Ok(apply.map(|apply| Apply {
        is_settled,
        ..apply
    }))
}

/// Returns whether this member must keep its copy of a run's values.
pub(super) fn is_needed(
    replica: &Replica,
    evaluator: &dyn LateEvaluator,
    held: &mut HeldRun,
) -> bool {
    if let Some((namespace, name)) = &held.stack
        && let Some(is_needed) = evaluator.needs_credentials(&held.run, (namespace, name))
    {
        held.is_committed = true;
        return is_needed;
    }
    let stack = (held.stack.as_ref())
        .and_then(|(namespace, name)| replica.read(|state| state.stack_named(namespace, name)));
    let Ok(current) = stack.map_or(Ok(None), |stack| current(replica, stack)) else {
        return true;
    };
    // A member that is cut off cannot know whether the plan was committed.
    let is_overdue = held.touched.elapsed() > COMMIT_TIMEOUT
        && replica.has_active_leader()
        && replica.has_caught_up();
    decide(held, current.as_ref(), is_overdue)
}

fn decide(held: &mut HeldRun, current: Option<&Apply>, is_overdue: bool) -> bool {
    match current.filter(|apply| apply.id == held.run) {
        Some(apply) => {
            held.is_committed = true;
            !apply.is_settled || apply.continues
        }
        None => !held.is_committed && !is_overdue,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn held() -> HeldRun {
        HeldRun {
            run: "own".to_owned(),
            stack: None,
            touched: Instant::now(),
            is_committed: false,
        }
    }

    fn apply(id: &str, is_settled: bool, continues: bool) -> Apply {
        Apply {
            id: id.to_owned(),
            member: 1,
            continues,
            is_settled,
        }
    }

    #[test]
    fn copy_is_kept_until_the_last_round_has_converged() {
        let mut held = held();
        assert!(decide(&mut held, Some(&apply("own", false, false)), true));
        assert!(decide(&mut held, Some(&apply("own", true, true)), true));
        assert!(!decide(&mut held, Some(&apply("own", true, false)), false));
    }

    #[test]
    fn copy_is_dropped_when_its_apply_is_superseded_or_its_stack_is_gone() {
        let mut held = held();
        assert!(decide(&mut held, Some(&apply("own", false, false)), false));
        assert!(!decide(
            &mut held,
            Some(&apply("next", false, false)),
            false
        ));
        assert!(!decide(&mut held, None, false));
    }

    #[test]
    fn copy_of_an_uncommitted_plan_is_dropped_when_the_commit_is_overdue() {
        let earlier = apply("earlier", true, false);
        assert!(decide(&mut held(), Some(&earlier), false));
        assert!(!decide(&mut held(), Some(&earlier), true));
    }
}
