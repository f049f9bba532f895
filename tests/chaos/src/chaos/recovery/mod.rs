//! Measures recovery times after a member is lost: killed, frozen or partitioned.
//!
//! The first measurement is how soon the cluster commits again. When the member is lost, the
//! harness notes the highest log index on the surviving members. Each provider call carries the log
//! index of its assignment as a fencing token. The first call with a higher index proves a new
//! commit, so its arrival time is an upper bound for the recovery.
//!
//! The second measurement is how soon the lost member's running actions are reassigned. The harness
//! polls a surviving member, which also shows whether an action has a valid reason to wait.

mod watch;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(super) use watch::{most_advanced, watch};

use crate::checker::Call;

/// The way in which a member was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LossKind {
    /// Killed with SIGKILL.
    Killed,
    /// Stopped with SIGSTOP.
    Frozen,
    /// Partitioned from the other members.
    CutOff,
}

impl LossKind {
    fn as_str(self) -> &'static str {
        match self {
            Self::Killed => "killed",
            Self::Frozen => "frozen",
            Self::CutOff => "cut off",
        }
    }
}

/// The loss of a member, with the state needed to measure recovery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Loss {
    pub(crate) how: LossKind,
    /// The id of the lost member.
    pub(crate) member: u64,
    /// The time of the loss, in microseconds since the Unix epoch.
    pub(crate) at_us: u64,
    /// Whether the member was the leader.
    pub(crate) led: bool,
    /// The end of the log at the moment this member was lost, taken as the highest index on any
    /// surviving member. An assignment with a higher index must have been committed after the loss.
    pub(crate) floor: u64,
    /// The actions that the member had in flight.
    pub(crate) held: Vec<InterruptedAction>,
}

/// An action that was in flight on a lost member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InterruptedAction {
    pub(crate) stack: String,
    pub(crate) resource: String,
    pub(crate) instance: u64,
    /// The states that the action went through after the member running it failed, each with the
    /// time at which it was observed.
    pub(crate) sights: Vec<Observation>,
    /// Whether tracking finished: the action was reassigned, no longer needed recovery, or reached
    /// the tracking time limit.
    pub(crate) to_the_end: bool,
}

/// The state of an interrupted action, `after_ms` milliseconds after the member running it failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Observation {
    pub(crate) after_ms: u64,
    pub(crate) standing: RecoveryState,
}

/// The recovery state of an interrupted action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RecoveryState {
    /// The action is still assigned to the lost member, because that member's lease has not expired
    /// yet.
    Held,
    /// Recovery is due but has not started. The object's state is unknown, and the cluster should
    /// now assign an engine to read that state.
    Owed,
    /// The action was reassigned to an engine.
    Acted {
        /// The member that runs the engine.
        member: u64,
    },
    /// The lost member reported its result in time, so the action needs no recovery.
    Reported,
    /// The action has not been reassigned yet, but the delay is legitimate. Holds the reason.
    Waits(WaitReason),
}

/// A valid reason for delaying the recovery of an interrupted action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WaitReason {
    /// The stack is paused, or cannot start actions for another reason.
    StackStopped,
    /// An earlier attempt failed, and the retry is not due yet.
    BackingOff,
    /// A dependency's state is also unknown and must be probed first.
    LookOrder,
    /// The resource's dependencies are not up to date yet. Once they are, Anneal resends the
    /// interrupted create with the same idempotency key.
    Requires,
    /// Anneal has read the object's state, but cannot rely on the result yet. The provider call
    /// that the failed member started could still take effect.
    LateEffect,
    /// The action cannot continue until an operator intervenes, for example by stating whether the
    /// object exists.
    OnHold,
}

impl WaitReason {
    fn as_str(self) -> &'static str {
        match self {
            Self::StackStopped => "stack paused or stopped",
            Self::BackingOff => "backing off",
            Self::LookOrder => "another look first",
            Self::Requires => "what it requires first",
            Self::LateEffect => "late effect",
            Self::OnHold => "on hold",
        }
    }
}

/// The final classification of an interrupted action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryOutcome {
    /// The action was reassigned this many milliseconds after the member was lost. No `WaitReason`
    /// delayed the reassignment.
    Recovered(u64),
    /// The action was reassigned after a legitimate wait. Holds the reason for the wait, and the
    /// milliseconds from the member's failure to the reassignment.
    Delayed(WaitReason, u64),
    /// The action needed no recovery, because the failed member's result reached the cluster before
    /// that member's lease expired.
    Reported,
    /// The action was not reassigned within the harness's time limit, although nothing blocked it.
    Never,
    /// The harness stopped tracking the action before its outcome was known.
    Unwatched,
}

/// Recovery measurements for all lost members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recoveries {
    /// How long the cluster took to resume work after each leader failure, in milliseconds, by kind
    /// of failure. Work counts as resumed when the cloud receives a call that was assigned after
    /// the failure.
    pub(crate) leaders: BTreeMap<LossKind, Vec<u64>>,
    /// How each action recovered after the member that was running it failed. The key is `(how the
    /// member failed, whether the member was the leader)`.
    pub(crate) actions: BTreeMap<(LossKind, bool), Vec<RecoveryOutcome>>,
}

impl LossKind {
    /// Returns the report label for the loss of an engine.
    pub(crate) fn engine_label(self, led: bool) -> String {
        let role = if led { "leading engine" } else { "engine" };
        format!("{role} {}: its actions elsewhere", self.as_str())
    }

    /// Returns the report label for the loss of a leader.
    pub(crate) fn leader_label(self) -> String {
        format!("leader {}: next assignment", self.as_str())
    }
}

/// Returns the report label for a wait reason.
pub(crate) fn wait_label(reason: WaitReason) -> String {
    reason.as_str().to_owned()
}

/// Computes the recovery times for each member failure in `losses`. `calls` are the calls that the
/// cloud received.
pub(crate) fn recoveries<'a>(
    losses: &[Loss],
    calls: impl Iterator<Item = &'a Call> + Clone,
) -> Recoveries {
    let mut found = Recoveries::default();
    for loss in losses {
        let later = calls
            .clone()
            .filter(|call| call.in_us > loss.at_us && call.token > loss.floor);
        let since = |call: &Call| (call.in_us - loss.at_us) / 1000;
        if loss.led {
            let of_leaders = found.leaders.entry(loss.how).or_default();
            of_leaders.extend(later.clone().map(since).min());
        }
        let outcomes = found.actions.entry((loss.how, loss.led)).or_default();
        for held in &loss.held {
            let is_for_resource =
                |call: &&Call| call.stack == held.stack && call.name == held.resource;
            let called = later.clone().filter(is_for_resource).map(since).min();
            outcomes.push(held.outcome(called));
        }
    }
    found
}

impl InterruptedAction {
    /// Classifies how the action recovered after its member was lost.
    ///
    /// `called` is when the cloud received the resource's first call under a new assignment, in
    /// milliseconds since the loss. `None` if no such call arrived.
    fn outcome(&self, called: Option<u64>) -> RecoveryOutcome {
        let seen = |wanted: fn(&RecoveryState) -> bool| {
            let found = self.sights.iter().find(|sight| wanted(&sight.standing));
            found.map(|sight| sight.after_ms)
        };
        let acted = seen(|standing| matches!(standing, RecoveryState::Acted { .. }));
        let recovered_ms = called.into_iter().chain(acted).min();
        let before = |at: &u64| recovered_ms.is_none_or(|recovered_ms| *at < recovered_ms);
        if seen(|standing| *standing == RecoveryState::Reported)
            .filter(before)
            .is_some()
        {
            return RecoveryOutcome::Reported;
        }
        let waited = self.sights.iter().filter(|sight| before(&sight.after_ms));
        let reason = waited
            .filter_map(|sight| match sight.standing {
                RecoveryState::Waits(reason) => Some(reason),
                _ => None,
            })
            .next();
        match (recovered_ms, reason) {
            (Some(recovered_ms), Some(reason)) => RecoveryOutcome::Delayed(reason, recovered_ms),
            (Some(recovered_ms), None) => RecoveryOutcome::Recovered(recovered_ms),
            (None, None) if self.to_the_end => RecoveryOutcome::Never,
            (None, _) => RecoveryOutcome::Unwatched,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anneal_test_harness::cloud::Operation;

    fn call(name: &str, token: u64, in_ms: u64) -> Call {
        Call {
            operation: Operation::Find,
            stack: "s".to_owned(),
            name: name.to_owned(),
            instance: "i".to_owned(),
            key: None,
            token,
            fencing: true,
            in_us: in_ms * 1000,
            out_us: None,
            fault: None,
            effect: None,
            effect_us: None,
        }
    }

    fn held(sights: &[(u64, RecoveryState)]) -> InterruptedAction {
        let sights = sights.iter().cloned();
        InterruptedAction {
            stack: "s".to_owned(),
            resource: "a".to_owned(),
            instance: 5,
            sights: sights
                .map(|(after_ms, standing)| Observation { after_ms, standing })
                .collect(),
            to_the_end: true,
        }
    }

    #[test]
    fn call_under_old_assignment_does_not_count_as_recovery() {
        let loss = Loss {
            how: LossKind::Killed,
            member: 3,
            at_us: 10_000,
            led: true,
            floor: 70,
            held: vec![held(&[
                (0, RecoveryState::Held),
                (1_400, RecoveryState::Owed),
            ])],
        };
        let calls = [
            call("b", 69, 20),
            call("b", 71, 900),
            call("a", 72, 1_510),
            call("a", 73, 2_000),
        ];
        let found = recoveries(&[loss], calls.iter());
        assert_eq!(
            found.leaders,
            BTreeMap::from([(LossKind::Killed, vec![890])])
        );
        let outcomes = vec![RecoveryOutcome::Recovered(1_500)];
        assert_eq!(
            found.actions,
            BTreeMap::from([((LossKind::Killed, true), outcomes)])
        );
    }

    #[test]
    fn valid_waits_are_classified_separately() {
        let acted = RecoveryState::Acted { member: 4 };
        let waits = RecoveryState::Waits(WaitReason::StackStopped);
        let paused = held(&[
            (0, RecoveryState::Held),
            (2_500, waits),
            (9_000, acted.clone()),
        ]);
        assert_eq!(
            paused.outcome(Some(9_010)),
            RecoveryOutcome::Delayed(WaitReason::StackStopped, 9_000)
        );
        let backed_off_later = held(&[
            (0, RecoveryState::Owed),
            (90, acted.clone()),
            (200, RecoveryState::Waits(WaitReason::BackingOff)),
        ]);
        assert_eq!(
            backed_off_later.outcome(None),
            RecoveryOutcome::Recovered(90)
        );
        let reported = held(&[(0, RecoveryState::Held), (40, RecoveryState::Reported)]);
        assert_eq!(reported.outcome(Some(7_000)), RecoveryOutcome::Reported);
        let probed = held(&[(0, RecoveryState::Held), (3_000, RecoveryState::Reported)]);
        assert_eq!(
            probed.outcome(Some(2_990)),
            RecoveryOutcome::Recovered(2_990)
        );
        let forgotten = held(&[(0, RecoveryState::Held), (2_500, RecoveryState::Owed)]);
        assert_eq!(forgotten.outcome(None), RecoveryOutcome::Never);
    }
}
