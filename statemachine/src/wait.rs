//! Why something does not happen now, in words for people.

use crate::id::{EngineRef, InstanceId, Text};
use crate::message::Message;
use std::fmt;

/// Why something does not happen now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// It could start; the dispatcher has not taken it yet.
    Ready,
    /// It could start, and its stack has as many actions in flight as it may.
    Parallelism(u32),
    /// It runs.
    InFlight {
        /// The action.
        action: crate::action::Action,
        /// Where.
        engine: EngineRef,
    },
    /// Something it requires is not settled.
    Requires {
        /// The name of the first of them by id.
        first: Text,
        /// How many.
        count: u32,
    },
    /// An action is in flight on what requires it.
    RequirersInFlight {
        /// How many.
        count: u32,
    },
    /// Instances still require it.
    StillRequired {
        /// The name of one of them.
        first: Text,
    },
    /// Its successor's resource is not settled.
    SuccessorNotSettled,
    /// The old instance goes first.
    PredecessorFirst(InstanceId),
    /// The current instance is unwanted.
    UnwantedFirst(InstanceId),
    /// Another instance holds its name, and goes.
    NameHeld(InstanceId),
    /// It is `Unknown`; something it requires is looked at first.
    LookOrder(InstanceId),
    /// It was seen absent, and a late effect can't be excluded yet.
    LateEffect {
        /// Until then.
        until_ms: u64,
    },
    /// It backs off after a failure.
    BackingOff {
        /// Attempts so far.
        attempts: u32,
        /// When.
        not_before_ms: u64,
    },
    /// It has failed.
    Failed {
        /// Attempts.
        attempts: u32,
        /// It is tried again all the same at this state time; `None`: not by itself. Milliseconds.
        again_ms: Option<u64>,
    },
    /// No provider can look; a person decides.
    OnHold(InstanceId),
    /// What it requires lives on different hosts.
    HostsDiffer(Text, Text),
    /// No engine of the host is live.
    HostGone(Text),
    /// A call on it was lost with its engine, and no engine of that host is live.
    ToldOnLostHost {
        /// What was lost.
        action: crate::action::Action,
        /// Where.
        host: Text,
    },
    /// Live engines of the host there are, but none that offers its type.
    TypeNotOfferedOn {
        /// The host.
        host: Text,
        /// The type.
        type_name: Text,
    },
    /// No live engine offers its type.
    TypeNotOffered(Text),
    /// No worker runs that has its type, and nothing else could have it.
    NoWorker(Text),
    /// No live engine that could do it has a label that `placement` asks for.
    LabelMissing {
        /// The label's name.
        name: Text,
        /// Its value.
        value: Text,
    },
    /// Engines that could do it there are, and all of them were taken out of service.
    OutOfService,
    /// It goes on when it is signalled.
    Signal {
        /// At most until this state time; `None`: for as long as the stack may take. Milliseconds.
        until_ms: Option<u64>,
    },
    /// It goes on when somebody says so.
    Hook(crate::command::Hook),
    /// The stack starts nothing.
    Stack(StackStops),
    /// Nothing is to be done.
    Settled,
}

/// Why a whole stack starts nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackStops {
    /// A person paused it.
    Paused,
    /// A person paused everything, or the cluster has begun anew from a backup.
    ClusterPaused,
    /// A resource failed, and `on_failure` is `halt`.
    Halted,
    /// The stack's timeout passed.
    TimedOut,
    /// A resource failed, and `on_failure` is `rollback`.
    RollbackDue,
    /// A change is still being taken in.
    Queue,
}

impl WaitReason {
    /// Returns the coded message. Deadlines become the time that remains at state time `now_ms`.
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
            Self::LookOrder(id) => Message::WaitingForRefresh { instance: id.0 },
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
            Self::ToldOnLostHost { action, host } => Message::CallHostUnavailable {
                action: action_name(action),
                host,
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
                hook: hook.word().into(),
            },
            Self::Stack(stops) => stops.message(),
            Self::Settled => Message::Settled,
        }
    }
}

fn action_name(action: crate::row::Action) -> Text {
    match action {
        crate::row::Action::Look => "refresh".into(),
        action => action.to_string().into(),
    }
}

/// Formats the reason for logs and tests. Without a clock, deadlines are shown in state time.
impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LateEffect { until_ms } => write!(
                f,
                "an interrupted call may take effect until state time {until_ms} ms"
            ),
            Self::BackingOff {
                attempts,
                not_before_ms,
            } => write!(
                f,
                "retrying at state time {not_before_ms} ms, after attempt {attempts}"
            ),
            Self::Signal { .. } => Message::WaitingForSignal { remaining_ms: None }.fmt(f),
            other => other.message(0).fmt(f),
        }
    }
}

impl StackStops {
    /// Returns the coded message.
    pub fn message(self) -> Message {
        match self {
            Self::Paused => Message::StackPaused,
            Self::ClusterPaused => Message::ClusterPaused,
            Self::Halted => Message::StackHalted,
            Self::TimedOut => Message::StackTimedOut,
            Self::RollbackDue => Message::RollbackPending,
            Self::Queue => Message::ChangePending,
        }
    }
}

impl fmt::Display for StackStops {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message().fmt(f)
    }
}
