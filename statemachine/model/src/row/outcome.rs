//! The results of applying a command, including deterministic rejections. Operational errors never
//! reach the log and are not represented here.

use crate::command::Hook;
use crate::id::{EngineRef, InstanceId, RequestId, Revision, StackId, Text, Token};

pub use crate::wait::{HoldReason, StackBlocker, WaitReason};

/// The response to a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The command was accepted and has no result data.
    #[default]
    Accepted,
    /// A stack change was accepted.
    Stack(StackChangeOutcome),
    /// A part of a staged change was accepted.
    Staged {
        /// Number of parts received so far.
        parts: u32,
    },
    /// An engine was registered.
    Registered(EngineRef),
    /// A newly allocated member id.
    Member(u64),
    /// A batch of queued work was processed.
    Advanced {
        /// Whether queued work remains.
        more: bool,
    },
    /// Expired deadlines were processed.
    Fired { count: u64 },
    /// The result for each item of an `Assign` command.
    Assigned(Vec<Result<Assigned, AssignRejection>>),
    /// The result for each item of a `Report` command.
    Reported(Vec<ReportOutcome>),
    /// Whether each item of an `Observe` command was applied.
    Observed(Vec<bool>),
    /// The command was rejected.
    Rejected(Rejection),
}

/// The response to an accepted stack change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StackChangeOutcome {
    pub stack: StackId,
    /// The stack's latest revision.
    pub revision: Revision,
    /// Set if the request matched the existing state, so no revision was created.
    pub unchanged: bool,
}

/// An accepted assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The instance to act on.
    pub instance: InstanceId,
    /// The fencing token.
    pub token: Token,
}

/// The reason an item of an `Assign` command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignRejection {
    /// The resource or instance no longer exists.
    #[error("the resource or instance no longer exists")]
    Unknown,
    /// The resource's desired definition changed after the dispatcher chose this action and before
    /// the assignment was applied.
    #[error("the resource's definition changed after the action was scheduled")]
    Superseded,
    /// The engine has expired or registered again.
    #[error("the engine's registration has expired or was replaced")]
    EngineNotLive,
    /// The engine accepts no new work.
    #[error("the engine is draining")]
    EngineDraining,
    /// The engine has no provider for the resource type.
    #[error("the engine does not support the type {0}")]
    TypeNotOffered(Text),
    /// The work must run on a different host.
    #[error("the action can only run on host {0}")]
    WrongHost(Text),
    /// The engine lacks a label that the resource's placement requires.
    #[error("the engine lacks the label {0}")]
    LabelMissing(Text),
    /// The action cannot start yet.
    #[error("{0}")]
    Blocked(WaitReason),
    /// The action cannot be added to the requested batch (chunk).
    #[error("the action cannot be batched with other actions: {0}")]
    NotInChunk(ChunkRejection),
}

/// The reason an action cannot be added to a chunk: a batch of actions that one engine runs in
/// order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkRejection {
    /// The action is neither a resource's first create nor a simple in-place update (see
    /// `rules::chain`). Only those can be assigned before their dependencies are ready.
    #[error("only initial creates, in-place updates and deletes can be batched")]
    NotACreate,
    /// The provider cannot check whether an action took effect. Batching requires that check,
    /// because an engine crash leaves the outcome of every action in the batch unknown.
    #[error("the provider cannot check whether an interrupted action took effect")]
    CannotProbe,
    /// The resource has a dependency that is neither up to date nor part of the batch.
    #[error("the action must wait for a dependency to become ready")]
    Dependency,
    /// The instance has a dependent that this batch does not delete.
    #[error("another resource still depends on this resource")]
    StillRequired,
    /// The chunk is already assigned to a different engine.
    #[error("all actions in a batch must run on the same engine")]
    AnotherEngine,
}

/// How the state machine handled a reported action result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportOutcome {
    /// The report matched the current assignment and was applied.
    Counts,
    /// The report was ignored, because it is a duplicate or its assignment was superseded.
    Late,
    /// The report arrived after its assignment had ended. Only the reported physical id was
    /// recorded.
    IdKept,
    /// Neither the instance nor its tombstone exists.
    UnknownInstance,
}

/// The reason a command was rejected. Rejections are deterministic, so all replicas agree on them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// A stack with this name already exists.
    #[error("stack {name} already exists")]
    AlreadyExists { name: Text },
    // Do not reword this message or the word "exists" above. The Python package of release
    // 0.1.1 matches on both.
    #[error("there is no stack {name}")]
    StackNotFound {
        /// The stack's name or id.
        name: Text,
    },
    #[error("resource {name} not found")]
    ResourceNotFound { name: Text },
    #[error("revision {0} not found")]
    RevisionNotFound(Revision),
    /// The change was computed against an outdated revision. The proposer should recompute the
    /// change and retry.
    #[error("the stack has changed and is now at revision {current}")]
    BaseMoved {
        /// The stack's latest revision.
        current: Revision,
    },
    /// The automatic rollback of this revision is no longer needed.
    #[error("no rollback of revision {0} is pending")]
    RollbackNotDue(Revision),
    /// The stack is protected against deletion.
    #[error("stack {name} is protected")]
    StackProtected { name: Text },
    /// The change would delete or replace a protected resource.
    #[error("resource {name} is protected")]
    ResourceProtected { name: Text },
    /// A resource depends on a resource that does not exist.
    #[error("resource {resource} requires {requires}, which does not exist")]
    DanglingReference {
        /// The dependent resource.
        resource: Text,
        /// The missing dependency.
        requires: Text,
    },
    /// A change lists the same resource twice.
    #[error("resource {name} is specified twice")]
    DuplicateResource { name: Text },
    /// The change would exceed the limit on resources per stack.
    #[error("{count} resources exceed the limit of {limit}")]
    TooManyResources {
        /// Number of resources after the change.
        count: u64,
        limit: u64,
    },
    /// The request is older than the deduplication window.
    #[error(
        "the request is older than {window_ms} ms by the leader's clock: if the request is new, \
         correct the clock of the client or the leader, or run `anneal cluster transfer-leader`"
    )]
    RequestTooOld { window_ms: u64 },
    /// The staged change does not exist or is missing parts.
    #[error("the upload of change {stage} is incomplete: received {present} of {expected} parts")]
    StageIncomplete {
        stage: RequestId,
        /// Number of parts received.
        present: u32,
        /// Number of parts expected.
        expected: u32,
    },
    /// The command that commits a staged change is invalid. The command must be a create, update or
    /// rollback, and must not list resources, because those were uploaded earlier.
    #[error(
        "internal error: invalid request to commit an uploaded change: expected a create, \
         update or rollback without additional resources"
    )]
    NotACommit,
    /// The engine has expired or registered again.
    #[error("engine {0} is not live")]
    EngineNotLive(EngineRef),
    /// The registration request is stale: its `previous_incarnation` is not the engine's current
    /// incarnation. Holds the current incarnation, which is 0 if the member has no engine.
    #[error("the registration request is outdated: the engine is already registered as {0}")]
    EngineChanged(EngineRef),
    /// The host cannot be forgotten while it has a live engine.
    #[error("host {0} still has a live engine")]
    HostIsLive(Text),
    /// No engine or instance refers to the host.
    #[error("host {0} not found")]
    HostNotFound(Text),
    /// The resource has no instance that needs an operator's decision.
    #[error("resource {name} is not waiting for an operator's decision")]
    NotOnHold { name: Text },
    /// Another instance holds this physical id.
    #[error("physical id {physical_id} is held by another instance")]
    PhysicalIdHeld { physical_id: Text },
    /// The import was rejected because the resource already manages a different object.
    #[error("resource {name} already has an object: {physical_id}")]
    HasObject {
        name: Text,
        /// Id of the object that the resource already manages.
        physical_id: Text,
    },
    /// The resource's state is not known until its current action finishes.
    #[error("an action on resource {name} is in progress: wait for it to finish")]
    ActionInFlight { name: Text },
    /// The resource's type has no external object to import.
    #[error("cannot import resource {name}: its type has no external object")]
    NothingToImport { name: Text },
    /// An access token with this id already exists.
    #[error("token {id} already exists")]
    TokenExists { id: Text },
    #[error("token {id} not found")]
    TokenNotFound { id: Text },
    /// The limit on access tokens has been reached.
    #[error("the limit of {limit} tokens is reached: revoke unused tokens")]
    TooManyTokens { limit: u64 },
    /// A namespace record does not have the version that the write expects.
    #[error("another request changed the same object at the same time: try again")]
    RecordChanged,
    /// The instance has reached its limit on the number or total size of signals.
    #[error("resource {name} has reached its limit of 10,000 signals or 16 MiB of signal data")]
    TooManySignals { name: Text },
    /// The resource is not waiting at this hook.
    #[error("resource {name} is not waiting at the {hook} hook")]
    NotAtHook { name: Text, hook: Hook },
    /// The feature level cannot be lowered.
    #[error("the feature level is already {present} and cannot be lowered")]
    FeatureLevelShrinks {
        /// The current feature level.
        present: u32,
    },
}

impl Rejection {
    /// Returns the values in the rejection's message as `(name, value)` pairs, for API clients.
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
            Self::RecordChanged => Vec::new(),
            Self::TooManyTokens { limit } => vec![argument("limit", limit)],
            Self::NotAtHook { name, hook } => {
                vec![argument("resource", name), argument("hook", hook)]
            }
            Self::FeatureLevelShrinks { present } => vec![argument("level", present)],
        }
    }
}
