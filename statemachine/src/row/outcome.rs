//! What applying a command says back: the answer, or a deterministic "no". Knows nothing of errors of
//! operation: those never reach the log.

use crate::command::Hook;
use crate::id::{EngineRef, InstanceId, RequestId, Revision, StackId, Text, Token};

pub use crate::wait::{StackStops, WaitReason};

/// The answer to a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// It was taken; there is nothing more to say.
    #[default]
    Taken,
    /// A change of a stack was taken.
    Stack(StackAnswer),
    /// A part was taken; so many are there now.
    Staged {
        /// Number of parts.
        parts: u32,
    },
    /// An engine is registered.
    Registered(EngineRef),
    /// A member id that was never used before.
    Member(u64),
    /// The queues were carried on.
    Advanced {
        /// More is left.
        more: bool,
    },
    /// Deadlines were fired.
    Fired {
        /// How many.
        count: u64,
    },
    /// One answer an item.
    Assigned(Vec<Result<Assigned, Refusal>>),
    /// One answer an item.
    Reported(Vec<Judgement>),
    /// One answer an item: was it taken?
    Observed(Vec<bool>),
    /// No.
    Rejected(Rejection),
}

/// What became of a change of a stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StackAnswer {
    /// The stack.
    pub stack: StackId,
    /// Its newest revision.
    pub revision: Revision,
    /// The declaration was as before: no revision was made.
    pub unchanged: bool,
}

/// An assignment that was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The instance to act on.
    pub instance: InstanceId,
    /// The fencing token.
    pub token: Token,
}

/// Why an item of an `Assign` was not given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The work's resource or instance is gone.
    #[error("the resource or instance no longer exists")]
    Unknown,
    /// The resource should be something else by now.
    #[error("the resource's desired definition has changed")]
    Superseded,
    /// The engine can't take it.
    #[error("the engine is not live under this incarnation")]
    EngineNotLive,
    /// The engine takes nothing new.
    #[error("the engine is draining")]
    EngineDraining,
    /// The engine offers no provider for the type.
    #[error("the engine does not support the type {0}")]
    TypeNotOffered(Text),
    /// Only engines of another host can.
    #[error("the action can only run on host {0}")]
    WrongHost(Text),
    /// The engine lacks a label that placement asks for.
    #[error("the engine lacks the label {0}")]
    LabelMissing(Text),
    /// It waits.
    #[error("{0}")]
    Waits(WaitReason),
    /// It can't travel in this chunk.
    #[error("the action cannot be part of a chunk: {0}")]
    NotInChunk(ChunkRefusal),
}

/// Why an item can't be part of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkRefusal {
    /// An instance exists already.
    #[error("a chunk can only contain first creates and deletes")]
    NotACreate,
    /// The provider can't look.
    #[error("the provider cannot probe for objects")]
    CannotLook,
    /// A dependency outside of the chunk is not settled.
    #[error("a dependency is neither settled nor earlier in the chunk")]
    Dependency,
    /// Something outside still requires it.
    #[error("a dependent is outside the chunk")]
    StillRequired,
    /// One chunk, one engine.
    #[error("a chunk must be assigned to a single engine")]
    AnotherEngine,
}

/// How a report was judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// It counts.
    Counts,
    /// A newer assignment was given, or this one was reported before.
    Late,
    /// Late, but its physical id is kept.
    IdKept,
    /// Nothing is known of the instance.
    UnknownInstance,
}

/// A deterministic "no" to a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The stack's name is taken.
    #[error("stack {name} already exists")]
    AlreadyExists {
        /// Its name.
        name: Text,
    },
    /// There is no such stack.
    // The Python package of release `4b966fbe` matches on this text, and on "exists" above.
    #[error("there is no stack {name}")]
    StackNotFound {
        /// Its name (or id).
        name: Text,
    },
    /// There is no such resource.
    #[error("resource {name} not found")]
    ResourceNotFound {
        /// Its name.
        name: Text,
    },
    /// There is no such revision.
    #[error("revision {0} not found")]
    RevisionNotFound(Revision),
    /// The difference was computed from another revision. Not a final answer: compute it again.
    #[error("the stack has changed and is now at revision {current}")]
    BaseMoved {
        /// The revision that won.
        current: Revision,
    },
    /// The automatic rollback is no longer due.
    #[error("no rollback of revision {0} is pending")]
    RollbackNotDue(Revision),
    /// The stack is protected.
    #[error("stack {name} is protected")]
    StackProtected {
        /// Its name.
        name: Text,
    },
    /// A resource that would go is protected.
    #[error("resource {name} is protected")]
    ResourceProtected {
        /// Its name.
        name: Text,
    },
    /// A reference to nothing.
    #[error("resource {resource} requires {requires}, which does not exist")]
    DanglingReference {
        /// Who refers.
        resource: Text,
        /// To what.
        requires: Text,
    },
    /// One name twice in a difference.
    #[error("resource {name} is specified twice")]
    DuplicateResource {
        /// The name.
        name: Text,
    },
    /// Too many resources.
    #[error("{count} resources exceed the limit of {limit}")]
    TooManyResources {
        /// How many there would be.
        count: u64,
        /// How many there may be.
        limit: u64,
    },
    /// The request is older than what is remembered.
    #[error("the request is older than {window_ms} ms")]
    RequestTooOld {
        /// What is remembered.
        window_ms: u64,
    },
    /// A staged change that is not there, or not whole.
    #[error("staged change {stage} has {present} of {expected} parts")]
    StageIncomplete {
        /// Its id.
        stage: RequestId,
        /// Parts there are.
        present: u32,
        /// Parts there should be.
        expected: u32,
    },
    /// A commit that carries resources of its own, or does not suit one.
    #[error(
        "a staged change must be committed by a create, update or rollback that lists no resources"
    )]
    NotACommit,
    /// Registered again, or expired.
    #[error("engine {0} is not live")]
    EngineNotLive(EngineRef),
    /// A registration that follows another incarnation than the present one, which is this (0: there is none).
    #[error("the engine has since registered as {0}")]
    EngineChanged(EngineRef),
    /// The host can't be forgotten.
    #[error("host {0} still has a live engine")]
    HostIsLive(Text),
    /// Nothing is known of the host.
    #[error("host {0} not found")]
    HostNotFound(Text),
    /// Nothing for a person to decide.
    #[error("no instance of resource {name} is on hold")]
    NotOnHold {
        /// The resource's name.
        name: Text,
    },
    /// Another instance has this physical id.
    #[error("physical id {physical_id} is held by another instance")]
    PhysicalIdHeld {
        /// The id.
        physical_id: Text,
    },
    /// It has an object, which is not the one to import.
    #[error("resource {name} already has an object: {physical_id}")]
    HasObject {
        /// The resource's name.
        name: Text,
        /// What it has.
        physical_id: Text,
    },
    /// What it is about to have is not known.
    #[error("an action on resource {name} is in progress: wait for it to finish")]
    ActionInFlight {
        /// The resource's name.
        name: Text,
    },
    /// Its type has no outside.
    #[error("cannot import resource {name}: its type has no external object")]
    NothingToImport {
        /// The resource's name.
        name: Text,
    },
    /// The access token's id is taken.
    #[error("token {id} already exists")]
    TokenExists {
        /// The id.
        id: Text,
    },
    /// There is no such access token.
    #[error("token {id} not found")]
    TokenNotFound {
        /// The id.
        id: Text,
    },
    /// Too many access tokens.
    #[error("the limit of {limit} tokens is reached: revoke unused tokens")]
    TooManyTokens {
        /// How many there may be.
        limit: u64,
    },
    /// So much is kept of no more signals.
    #[error("resource {name} has reached its limit of 10,000 signals or 16 MiB of signal data")]
    TooManySignals {
        /// The resource's name.
        name: Text,
    },
    /// Nobody waits for that.
    #[error("resource {name} is not waiting at the {hook} hook")]
    NotAtHook {
        /// The resource's name.
        name: Text,
        /// The hook.
        hook: Hook,
    },
    /// Feature levels only grow.
    #[error("the feature level is already {present} and cannot be lowered")]
    FeatureLevelShrinks {
        /// The level.
        present: u32,
    },
}

impl Rejection {
    /// Returns the values that the rejection's text mentions, by name, for API clients.
    pub fn arguments(&self) -> Vec<(&'static str, String)> {
        let argument = |name, value: &dyn std::fmt::Display| (name, value.to_string());
        match self {
            Self::AlreadyExists { name }
            | Self::StackNotFound { name }
            | Self::StackProtected { name } => vec![argument("stack", name)],
            Self::ResourceNotFound { name }
            | Self::ResourceProtected { name }
            | Self::DuplicateResource { name }
            | Self::NotOnHold { name }
            | Self::ActionInFlight { name }
            | Self::NothingToImport { name }
            | Self::TooManySignals { name } => vec![argument("resource", name)],
            Self::RevisionNotFound(revision)
            | Self::RollbackNotDue(revision)
            | Self::BaseMoved { current: revision } => vec![argument("revision", revision)],
            Self::DanglingReference { resource, requires } => vec![
                argument("resource", resource),
                argument("dependency", requires),
            ],
            Self::TooManyResources { count, limit } => {
                vec![argument("count", count), argument("limit", limit)]
            }
            Self::RequestTooOld { window_ms } => vec![argument("window_ms", window_ms)],
            Self::StageIncomplete {
                present, expected, ..
            } => vec![argument("present", present), argument("expected", expected)],
            Self::NotACommit => Vec::new(),
            Self::EngineNotLive(engine) | Self::EngineChanged(engine) => {
                vec![argument("engine", engine)]
            }
            Self::HostIsLive(host) | Self::HostNotFound(host) => vec![argument("host", host)],
            Self::PhysicalIdHeld { physical_id } => vec![argument("physical_id", physical_id)],
            Self::HasObject { name, physical_id } => vec![
                argument("resource", name),
                argument("physical_id", physical_id),
            ],
            Self::TokenExists { id } | Self::TokenNotFound { id } => vec![argument("token_id", id)],
            Self::TooManyTokens { limit } => vec![argument("limit", limit)],
            Self::NotAtHook { name, hook } => {
                vec![argument("resource", name), argument("hook", hook)]
            }
            Self::FeatureLevelShrinks { present } => vec![argument("level", present)],
        }
    }
}
