//! Phases, counts and the status of a stack, with the words that listings show.

use crate::state::{Stack, State};

/// Where a stack stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Something runs or can still run.
    Converging,
    /// All is as declared, and nothing is left to delete.
    Converged,
    /// Nothing can move.
    Failed,
    /// Nothing new starts.
    Paused,
    /// Everything is to go.
    Deleting,
    /// It is gone. (Only in answers about a stack that is no more.)
    Deleted,
}

impl Status {
    /// The word that listings show.
    pub fn word(self) -> &'static str {
        match self {
            Status::Converging => "converging",
            Status::Converged => "converged",
            Status::Failed => "failed",
            Status::Paused => "paused",
            Status::Deleting => "deleting",
            Status::Deleted => "deleted",
        }
    }
}

/// The status of a stack, a function of the state alone.
pub(crate) fn status_of(state: &State, stack: &Stack) -> Status {
    // Nobody knows how something is on a host that nobody is on.
    if stack.converged && state.lost_host(stack).is_none() {
        return Status::Converged;
    }
    if stack.row.deleting {
        return Status::Deleting;
    }
    if stack.row.paused {
        return Status::Paused;
    }
    match can_move(state, stack) {
        true => Status::Converging,
        false => Status::Failed,
    }
}

/// Something runs or can still run, a due retry included.
pub(crate) fn can_move(state: &State, stack: &Stack) -> bool {
    use crate::outcome::StackStops;
    // A stack that only has to forget its history before it is gone is carried on by the leader.
    let goes = stack.row.deleting && !stack.forgotten_past.is_empty();
    if stack.running > 0 || goes {
        return true;
    }
    match stack.stops() {
        // The leader carries these on by itself.
        Some(StackStops::Queue | StackStops::RollbackDue) => true,
        Some(_) => false,
        None => {
            let reachable = |lane: &crate::state::stack::Lane| {
                lane.count > lane.behind && state.reachable(&lane.type_name, lane.host.as_deref())
            };
            stack.lanes.iter().any(reachable)
        }
    }
}
