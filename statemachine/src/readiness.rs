//! The answer of every rule that decides whether an action may start.

use crate::outcome::WaitReason;
use crate::row::Action;

/// Whether an action on a resource or instance may start. Stack-level conditions are checked
/// separately by `Stack::blocker`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    /// No action is needed.
    Idle,
    /// The action may start now.
    Now(Action),
    /// The action may start at the given time, in milliseconds on the state machine's clock.
    Later(Action, u64, WaitReason),
    /// The action is blocked for the given reason.
    Blocked(WaitReason),
}

impl Readiness {
    /// Returns whether the action can start, either now or at a known time.
    pub(crate) fn is_schedulable(&self) -> bool {
        matches!(self, Readiness::Now(_) | Readiness::Later(..))
    }

    /// Returns the action if it may start at `state_ms`, or the reason to wait.
    pub(crate) fn at(self, state_ms: u64) -> Result<Action, WaitReason> {
        match self {
            Readiness::Now(action) => Ok(action),
            Readiness::Later(action, from_ms, _) if from_ms <= state_ms => Ok(action),
            Readiness::Later(_, _, reason) | Readiness::Blocked(reason) => Err(reason),
            Readiness::Idle => Err(WaitReason::Settled),
        }
    }
}
