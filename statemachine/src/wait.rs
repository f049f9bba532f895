//! Why something does not happen now, in words for people.

use crate::id::{EngineRef, InstanceId, Text};

/// Why something does not happen now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WaitReason {
    /// It could start; the dispatcher has not taken it yet.
    #[error("ready, waits for an engine to take it")]
    Ready,
    /// It could start, and its stack has as many actions in flight as it may.
    #[error("ready, waits for its turn: the stack's parallelism is {0}")]
    Parallelism(u32),
    /// It runs.
    #[error("{action} runs on engine {engine}")]
    InFlight {
        /// The action.
        action: crate::action::Action,
        /// Where.
        engine: EngineRef,
    },
    /// Something it requires is not settled.
    #[error("waits for {count} unsettled, among them {first}")]
    Requires {
        /// The name of the first of them by id.
        first: Text,
        /// How many.
        count: u32,
    },
    /// An action is in flight on what requires it.
    #[error("waits for actions in flight on {count} that require it")]
    RequirersInFlight {
        /// How many.
        count: u32,
    },
    /// Instances still require it.
    #[error("is still required by {first}")]
    StillRequired {
        /// The name of one of them.
        first: Text,
    },
    /// Its successor's resource is not settled.
    #[error("is kept until its successor is settled")]
    SuccessorNotSettled,
    /// The old instance goes first.
    #[error("waits for the deletion of instance {0}, which it replaces")]
    PredecessorFirst(InstanceId),
    /// The current instance is unwanted.
    #[error("waits for the deletion of instance {0}, which can't be kept")]
    UnwantedFirst(InstanceId),
    /// Another instance holds its name, and goes.
    #[error("waits for the deletion of instance {0}, which holds its name")]
    NameHeld(InstanceId),
    /// It is `Unknown`; something it requires is looked at first.
    #[error("is looked at after instance {0}, which it requires")]
    LookOrder(InstanceId),
    /// It was seen absent, and a late effect can't be excluded yet.
    #[error("a late effect can't be excluded before state time {until_ms} ms")]
    LateEffect {
        /// Until then.
        until_ms: u64,
    },
    /// It backs off after a failure.
    #[error("tries again after attempt {attempts} at state time {not_before_ms} ms")]
    BackingOff {
        /// Attempts so far.
        attempts: u32,
        /// When.
        not_before_ms: u64,
    },
    /// It has failed.
    #[error("failed after {attempts} {}", if *attempts == 1 { "attempt" } else { "attempts" })]
    Failed {
        /// Attempts.
        attempts: u32,
        /// It is tried again all the same at this state time; `None`: not by itself. Milliseconds.
        again_ms: Option<u64>,
    },
    /// No provider can look; a person decides.
    #[error("the provider can't look at instance {0}: a person decides: `anneal resource resolve`")]
    OnHold(InstanceId),
    /// What it requires lives on different hosts.
    #[error("what it requires lives on hosts {0} and {1}")]
    HostsDiffer(Text, Text),
    /// No engine of the host is live.
    #[error(
        "host {0} has no live engine: start a member there, or, if it is gone for good, `anneal engine forget {0}`, and place elsewhere what a \
         template places there"
    )]
    HostGone(Text),
    /// A call on it was lost with its engine, and no engine of that host is live.
    #[error(
        "its {action} was begun on host {host}, which alone can tell how it ended, and has no live engine: start a member there, or, if the \
         machine is gone for good, `anneal engine forget {host}`"
    )]
    ToldOnLostHost {
        /// What was lost.
        action: crate::action::Action,
        /// Where.
        host: Text,
    },
    /// Live engines of the host there are, but none that offers its type.
    #[error("host {host} has no live engine that offers the type {type_name}")]
    TypeNotOfferedOn {
        /// The host.
        host: Text,
        /// The type.
        type_name: Text,
    },
    /// No live engine offers its type.
    #[error("no live engine offers the type {0}")]
    TypeNotOffered(Text),
    /// No worker runs that has its type, and nothing else could have it.
    #[error("no worker that has the type {0} is there: start one")]
    NoWorker(Text),
    /// No live engine that could do it has a label that `placement` asks for.
    #[error(
        "no live engine that could do it has the label {name}={value}, which its placement asks for"
    )]
    LabelMissing {
        /// The label's name.
        name: Text,
        /// Its value.
        value: Text,
    },
    /// Engines that could do it there are, and all of them were taken out of service.
    #[error(
        "every engine that could do it is out of service: `anneal cluster undrain` puts one back"
    )]
    OutOfService,
    /// It goes on when it is signalled.
    #[error("waits for a signal")]
    Signal {
        /// At most until this state time; `None`: for as long as the stack may take. Milliseconds.
        until_ms: Option<u64>,
    },
    /// It goes on when somebody says so.
    #[error("waits at the hook {0} until somebody clears it")]
    Hook(crate::command::Hook),
    /// The stack starts nothing.
    #[error("{0}")]
    Stack(StackStops),
    /// Nothing is to be done.
    #[error("settled")]
    Settled,
}

/// Why a whole stack starts nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StackStops {
    /// A person paused it.
    #[error("the stack is paused")]
    Paused,
    /// A person paused everything, or the cluster has begun anew from a backup.
    #[error("the whole cluster is paused")]
    ClusterPaused,
    /// A resource failed, and `on_failure` is `halt`.
    #[error("the stack is halted by a failure")]
    Halted,
    /// The stack's timeout passed.
    #[error("the stack's timeout has passed")]
    TimedOut,
    /// A resource failed, and `on_failure` is `rollback`.
    #[error("the stack is about to be rolled back")]
    RollbackDue,
    /// A change is still being taken in.
    #[error("a change of the stack is still being taken in")]
    Queue,
}
