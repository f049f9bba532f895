//! Reasons why an action cannot start, with user-facing messages.

use crate::id::{EngineRef, InstanceId, Text};
use crate::message::Message;
use std::fmt;

/// The reason an action on a resource or instance has not started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// The action is ready but has not been dispatched yet.
    Ready,
    /// The action is ready, but the stack has reached its parallelism limit.
    Parallelism(u32),
    /// An action is already running.
    InFlight {
        action: crate::action::Action,
        engine: EngineRef,
    },
    /// At least one dependency is not settled.
    Requires {
        /// Name of the unsettled dependency with the lowest id.
        first: Text,
        /// Number of unsettled dependencies.
        count: u32,
    },
    /// Dependents have actions in flight.
    RequirersInFlight {
        /// Number of dependents with an action in flight.
        count: u32,
    },
    /// The instance cannot be deleted while other instances depend on it.
    StillRequired {
        /// The resource name of the first dependent that blocks the deletion.
        first: Text,
    },
    /// The replaced instance cannot be deleted until its replacement has settled.
    SuccessorNotSettled,
    /// The old instance must be deleted before the replacement is created.
    PredecessorFirst(InstanceId),
    /// The current instance is obsolete and must be deleted first.
    UnwantedFirst(InstanceId),
    /// An obsolete instance holds the required name and must be deleted first.
    NameHeld(InstanceId),
    /// The instance is `Unknown`, and its probe is waiting for the probe of the given dependency.
    ProbeOrder(InstanceId),
    /// A probe found no object, but an interrupted call may still take effect. The next probe waits
    /// until that is no longer possible.
    LateEffect {
        /// The time after which the interrupted call can no longer take effect, in milliseconds on
        /// the state machine's clock.
        until_ms: u64,
    },
    /// The action is backing off after a failed attempt.
    BackingOff {
        /// Number of failed attempts.
        attempts: u32,
        /// Time of the next attempt, in milliseconds on the state machine's clock.
        not_before_ms: u64,
    },
    /// The action has exhausted its attempts.
    Failed {
        /// Number of failed attempts.
        attempts: u32,
        /// Time of the next automatic retry, in milliseconds on the state machine's clock. `None`
        /// if no retry is scheduled.
        retry_at_ms: Option<u64>,
    },
    /// The provider cannot determine the instance's state. An operator must specify the state.
    OnHold(InstanceId),
    /// The resource's dependencies are bound to different hosts.
    HostsDiffer(Text, Text),
    /// The required host has no live engine.
    HostGone(Text),
    /// An engine died during a provider call. The call's result is stored only on that engine's
    /// host, where no engine is running now.
    CallHostLost {
        /// The action whose result was lost.
        action: crate::action::Action,
        /// The host from which the call was made.
        host: Text,
    },
    /// The required host has lost its lease, and another host is going to take over.
    Takeover {
        host: Text,
        /// When that happens, in milliseconds on the state machine's clock. May be in the past.
        at_ms: u64,
    },
    /// A call that was taken over may still be running on `host`.
    LostCall {
        host: Text,
        /// When the call times out, in milliseconds on the state machine's clock.
        until_ms: u64,
    },
    /// A lost create has left no object so far, and is replaced if a later probe finds none either.
    Recreation {
        /// When that probe runs, in milliseconds on the state machine's clock.
        at_ms: u64,
    },
    /// The required host has live engines, but none of them supports the resource type.
    TypeNotOfferedOn { host: Text, type_name: Text },
    /// No live engine supports the resource type.
    TypeNotOffered(Text),
    /// The resource type is provided by a worker, and no such worker is running.
    NoWorker(Text),
    /// No eligible engine has the labels that `placement` requires.
    LabelMissing { name: Text, value: Text },
    /// All eligible engines are drained.
    OutOfService,
    /// The resource is waiting for a signal.
    Signal {
        /// Deadline, in milliseconds on the state machine's clock. If `None`, only the stack's
        /// timeout applies.
        until_ms: Option<u64>,
    },
    /// The resource is waiting for an operator to clear a hook.
    Hook(crate::command::Hook),
    /// The action needs an operator's approval.
    Held(HoldReason),
    /// The whole stack is blocked.
    Stack(StackBlocker),
    /// No action is needed.
    Settled,
}

/// The reason an action needs an operator's approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldReason {
    /// A stateful object would be replaced.
    Replacement {
        /// The provider's reason.
        reason: Text,
        /// The resource whose drift or automatic change led to the replacement, if any.
        trigger: Option<Text>,
    },
    /// A stateful object would be deleted.
    Deletion,
    /// A stateful object would be deleted and recreated, because the named dependency is replaced.
    Cascade(Text),
    /// The object vanished together with many other objects, and would be recreated.
    MassVanish,
    /// The object was repaired several times and drifted again each time.
    RecurringDrift,
    /// A drift repair would deploy a file that has changed since the object was applied.
    EditedFile { path: Text },
    /// A stateful object would be created.
    Creation,
    /// A stateful object would be updated in place.
    Update {
        /// The properties that would change.
        reason: Text,
    },
    /// The object is missing, and would be recreated.
    Missing,
    /// A drift check has found a stateful object missing, and no user has chosen the policy `heal`.
    Vanished,
    /// A protected object would be deleted. No approval overrides the protection.
    Protected,
}

impl HoldReason {
    /// Returns the held action: `create`, `update`, `replace`, `delete`, `recreate` or `repair`.
    pub fn action(&self) -> &'static str {
        match self {
            Self::Replacement { .. } | Self::Cascade(_) => "replace",
            Self::Creation => "create",
            Self::Update { .. } => "update",
            Self::Deletion | Self::Protected => "delete",
            Self::MassVanish | Self::Missing | Self::Vanished => "recreate",
            Self::RecurringDrift | Self::EditedFile { .. } => "repair",
        }
    }

    /// Returns whether the held action would destroy the object.
    pub fn is_destructive(&self) -> bool {
        matches!(self.action(), "replace" | "delete")
    }

    /// Returns whether the hold also stops a user's change to the resource, and not only a drift
    /// repair.
    pub fn is_blocking(&self) -> bool {
        !matches!(
            self,
            Self::MassVanish | Self::RecurringDrift | Self::EditedFile { .. }
        )
    }

    /// Converts the reason to a [`Message`].
    pub fn message(&self) -> Message {
        match self.clone() {
            Self::Replacement { reason, trigger } => Message::ReplacementHeld { reason, trigger },
            Self::Deletion => Message::DeletionHeld,
            Self::Cascade(dependency) => Message::CascadeHeld { dependency },
            Self::MassVanish => Message::RecreationHeld,
            Self::RecurringDrift => Message::RepairHeld,
            Self::EditedFile { path } => Message::EditedFileHeld { path },
            Self::Creation => Message::CreationHeld,
            Self::Update { reason } => Message::UpdateHeld { reason },
            Self::Missing => Message::MissingHeld,
            Self::Vanished => Message::VanishedHeld,
            Self::Protected => Message::DeletionProtected,
        }
    }
}

/// The reason a stack cannot start new actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackBlocker {
    /// A user paused the stack.
    Paused,
    /// An operator paused the cluster, or the cluster was re-bootstrapped from a backup.
    ClusterPaused,
    /// A resource failed, and `on_failure` is `halt`.
    Halted,
    /// The stack's timeout expired.
    TimedOut,
    /// A resource failed, and `on_failure` is `rollback`.
    RollbackDue,
    /// A change to the stack is still being applied.
    ChangePending,
}

impl WaitReason {
    /// Converts the reason to a [`Message`]. Deadlines are expressed as the time remaining at
    /// `now_ms`.
    pub fn message(&self, now_ms: u64) -> Message {
        let remaining = |until_ms: u64| until_ms.saturating_sub(now_ms);
        match self.clone() {
            Self::Ready => Message::Ready,
            Self::Parallelism(limit) => Message::ParallelismLimit {
                limit: limit.into(),
            },
            Self::InFlight { action, engine } => Message::InProgress {
                action: action_name(action),
                engine: engine.to_string().into(),
            },
            Self::Requires { first, count } => Message::WaitingForDependencies {
                dependency: first,
                count: count.into(),
            },
            Self::RequirersInFlight { count } => Message::WaitingForDependents {
                count: count.into(),
            },
            Self::StillRequired { first } => Message::StillRequired { dependent: first },
            Self::SuccessorNotSettled => Message::WaitingForReplacement,
            Self::PredecessorFirst(id) => Message::WaitingForPredecessor { instance: id.0 },
            Self::UnwantedFirst(id) => Message::WaitingForTainted { instance: id.0 },
            Self::NameHeld(id) => Message::WaitingForName { instance: id.0 },
            Self::ProbeOrder(id) => Message::WaitingForRefresh { instance: id.0 },
            Self::LateEffect { until_ms } => Message::WaitingForLateEffect {
                remaining_ms: remaining(until_ms),
            },
            Self::BackingOff {
                attempts,
                not_before_ms,
            } => Message::BackingOff {
                attempts: attempts.into(),
                remaining_ms: remaining(not_before_ms),
            },
            Self::Failed { attempts, .. } => Message::Failed {
                attempts: attempts.into(),
            },
            Self::OnHold(id) => Message::OnHold { instance: id.0 },
            Self::HostsDiffer(host, other_host) => Message::HostsDiffer { host, other_host },
            Self::HostGone(host) => Message::HostUnavailable { host },
            Self::CallHostLost { action, host } => Message::CallHostUnavailable {
                action: action_name(action),
                host,
            },
            Self::Takeover { host, at_ms } => Message::TakeoverPending {
                host,
                remaining_ms: remaining(at_ms),
            },
            Self::Recreation { at_ms } => Message::WaitingToRecreate {
                remaining_ms: remaining(at_ms),
            },
            Self::LostCall { host, until_ms } => Message::WaitingForLostCall {
                host,
                remaining_ms: remaining(until_ms),
            },
            Self::TypeNotOfferedOn { host, type_name } => {
                Message::TypeUnavailableOnHost { host, type_name }
            }
            Self::TypeNotOffered(type_name) => Message::TypeUnavailable { type_name },
            Self::NoWorker(type_name) => Message::NoWorker { type_name },
            Self::LabelMissing { name, value } => Message::LabelMissing { label: name, value },
            Self::OutOfService => Message::EnginesDrained,
            Self::Signal { until_ms } => Message::WaitingForSignal {
                remaining_ms: until_ms.map(remaining),
            },
            Self::Hook(hook) => Message::WaitingAtHook {
                hook: hook.as_str().into(),
            },
            Self::Held(reason) => reason.message(),
            Self::Stack(stops) => stops.message(),
            Self::Settled => Message::Settled,
        }
    }
}

fn action_name(action: crate::action::Action) -> Text {
    match action {
        crate::action::Action::Probe => "refresh".into(),
        action => action.to_string().into(),
    }
}

/// Formats the reason for logs and tests. The current time is not available here, so deadlines are
/// shown as absolute times on the state machine's clock.
impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Recreation { at_ms } => write!(
                f,
                "the lost create has left no object; looking again at cluster time {at_ms} ms"
            ),
            Self::LateEffect { until_ms } => write!(
                f,
                "an interrupted provider call may still complete; waiting until cluster time \
                 {until_ms} ms"
            ),
            Self::BackingOff {
                attempts,
                not_before_ms,
            } => write!(
                f,
                "retrying at {not_before_ms} ms (cluster clock), after attempt {attempts}"
            ),
            Self::Signal { .. } => Message::WaitingForSignal { remaining_ms: None }.fmt(f),
            other => other.message(0).fmt(f),
        }
    }
}

impl StackBlocker {
    /// Converts the blocker to a [`Message`].
    pub fn message(self) -> Message {
        match self {
            Self::Paused => Message::StackPaused,
            Self::ClusterPaused => Message::ClusterPaused,
            Self::Halted => Message::StackHalted,
            Self::TimedOut => Message::StackTimedOut,
            Self::RollbackDue => Message::RollbackPending,
            Self::ChangePending => Message::ChangePending,
        }
    }
}

impl fmt::Display for StackBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message().fmt(f)
    }
}
