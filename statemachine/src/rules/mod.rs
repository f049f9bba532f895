//! The convergence rules. Each rule is local and level-triggered, so its result depends only on the
//! current state and not on the command that produced that state.

pub(crate) mod cascade;
pub(crate) mod chain;
pub(crate) mod create_update;
pub(crate) mod current;
pub(crate) mod delete;
pub(crate) mod drift;
pub(crate) mod evaluate;
pub(crate) mod failure;
pub(crate) mod fallback;
pub(crate) mod grant;
pub(crate) mod hold;
pub(crate) mod hook;
pub(crate) mod legacy;
pub(crate) mod missing;
pub(crate) mod moved;
pub(crate) mod names;
pub(crate) mod notify;
pub(crate) mod order;
pub(crate) mod phase;
pub(crate) mod placement;
pub(crate) mod probe;
pub(crate) mod propagation;
pub(crate) mod repair_limit;
pub(crate) mod rollout;
pub(crate) mod settle;
pub(crate) mod signal;
pub(crate) mod slots;
pub(crate) mod timeouts;
pub(crate) mod unsettle;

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
