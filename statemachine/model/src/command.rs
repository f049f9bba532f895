//! The commands that the leader can propose as log entries. Encoding and execution are defined
//! elsewhere.
//!
//! A member stops when it encounters an unknown command, so a new command may only be proposed once
//! the cluster's feature level supports it. See [`crate::level`].

pub(crate) mod action_set;
mod change;
mod check_pause;
mod consent;
mod definition;
mod engine;
mod hook;
mod host;
mod order;
mod plan;
mod recorded;
mod report;
mod scope;

pub use crate::digest::{Input, Reference};
pub use change::{
    Blob, Change, ChangeStack, CommitStaged, Difference, ExistingObject, Import, OnFailure,
    SetResource, StackAction, StackOptions, StagePart,
};
pub use check_pause::CheckPause;
pub use consent::{
    Approval, Consent, ConsentScope, MAX_APPROVALS_PER_ENTRY, PlannedActions, Sender,
};
pub use definition::{
    Definition, DeletionPolicy, DriftPolicy, Placement, Policy, ReplacementPolicy,
    RestrictedActions, TypeTraits,
};
pub use engine::{AssignItem, AssignWork, RegisterEngine, RetryPolicy};
pub use hook::{Hook, Hooks};
pub use host::{DuplicateSearch, HostCommand, HostDirectory, PlannedHome};
pub use order::{PlannedStep, StepActions};
pub use plan::{ConfigurationSteps, Directive, PlanItem, PlanPermits, Refresh};
pub use recorded::{RecordedObject, RecordedStatus};
pub use report::{
    ActionResult, DriftObservation, ErrorClass, Failure, LostCreate, ObserveItem, PartialObject,
    ProbeResult, ReportItem, ReportedObject, SignalWait, Value,
};
pub use scope::{IdScope, ReportedScope};

use crate::access::{Revocation, Token};
use crate::id::{EngineRef, InstanceId, RequestId, Revision, StackId, Text};
use crate::record::{RecordAudit, RecordWrite};
use bytes::Bytes;

/// The leader's time when it proposed a command. This is the state machine's only source of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The state machine's clock ("state time"), in milliseconds. Unlike wall time, this clock
    /// never jumps, so all deadlines use it.
    ///
    /// A newly elected leader continues from the last timestamp in the log, and adds the time
    /// elapsed on its monotonic clock.
    pub state_ms: u64,
    /// Wall time in milliseconds since the Unix epoch. Used for display and to determine the age of
    /// requests.
    pub wall_ms: u64,
}

/// The payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The time at which the leader proposed the command.
    pub stamp: Stamp,
    pub kind: CommandKind,
}

/// The operation that a command performs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// Registers an engine. The index of the log entry becomes the engine's incarnation number,
    /// which identifies this registration.
    RegisterEngine(RegisterEngine),
    /// Expires an engine's lease. Instances with an action in flight on the engine become
    /// `Unknown`.
    ExpireEngine(EngineRef),
    /// Stops assigning new work to an engine. Unlike `DrainMember`, the effect ends when the engine
    /// restarts and registers again.
    DrainEngine(EngineRef),
    /// Declares a host permanently gone. The instances on that host are removed from the state,
    /// without any attempt to delete their objects.
    ForgetHost { request: RequestId, host: Text },
    /// Records a fact about a host, or moves work away from a host.
    Host(HostCommand),
    /// Applies a user's change to a stack.
    ChangeStack(ChangeStack),
    /// Adds a part to a change that is too large for a single log entry.
    StagePart(StagePart),
    /// Commits a staged change as a new revision.
    CommitStaged(CommitStaged),
    /// Continues work that was too large for one log entry, such as applying a large change or
    /// deleting expired history. Each command processes one batch.
    Advance,
    /// Assigns work to engines. Each item is validated independently.
    Assign {
        /// The assignments. Items with the same `chunk` form a batch that one engine runs
        /// sequentially, so they must be listed in dependency order.
        items: Vec<AssignItem>,
    },
    /// Reports action results from engines. Each item is validated independently.
    Report {
        /// The results, in the order in which each engine produced them.
        items: Vec<ReportItem>,
    },
    /// Reports the results of background drift checks.
    Observe {
        /// The results of drift checks. Each result is accepted or discarded independently of the
        /// others.
        items: Vec<ObserveItem>,
    },
    /// Retries a resource immediately, on an operator's request.
    Retry {
        request: RequestId,
        stack: StackId,
        resource: Text,
    },
    /// Records an operator's decision about an instance whose state the provider cannot determine.
    Resolve {
        request: RequestId,
        stack: StackId,
        resource: Text,
        /// The instance to resolve. Defaults to the instance that is on hold.
        instance: Option<InstanceId>,
        /// The id of the existing object, or `None` if no object exists.
        physical_id: Option<Text>,
        /// Whether the object comes from a create that may be unfinished, and must be replaced.
        tainted: bool,
    },
    /// Imports existing objects into resources of a stack.
    Import {
        request: RequestId,
        stack: StackId,
        /// The imports, which are accepted or rejected together.
        items: Vec<Import>,
    },
    /// Marks an object as unhealthy or clears the mark. Lets an operator or monitor report a fault
    /// that the provider cannot detect.
    MarkHealth {
        request: RequestId,
        stack: StackId,
        resource: Text,
        /// `true` to mark the object for replacement, `false` to clear the mark.
        unhealthy: bool,
        /// Free-form reason provided by the client.
        reason: Text,
        /// If set, an object marked unhealthy is not replaced until the stack's next change, even
        /// if the stack repairs drift automatically.
        with_next_change: bool,
    },
    /// Handles expired deadlines: overdue stack operations time out, overdue uncommitted staged
    /// changes are dropped, and the calls of lost hosts are taken over. The command's timestamp,
    /// `state_ms`, serves as the current time.
    FireDeadlines,
    /// Removes old revisions and events of a stack.
    ExpireHistory {
        stack: StackId,
        /// The last revision whose rollback data is removed. Data that is needed to restore a
        /// snapshot or the last converged revision is exempt.
        revisions_through: Revision,
        /// Events before this log index are removed.
        events_before: u64,
    },
    /// Removes records older than `Settings::request_window_ms`: the outcomes stored to deduplicate
    /// requests, and the tombstones of deleted instances.
    ExpireRequests,
    /// Replaces the cluster-wide settings.
    ClusterSettings {
        request: RequestId,
        settings: Settings,
    },
    /// Raises the feature level, which allows commands of that level to be proposed.
    FeatureLevel {
        /// The new level, which must not be lower than the current level.
        level: u32,
    },
    /// Allocates a member id that has never been used.
    AllocateMemberId {
        /// The joining member's request id.
        request: RequestId,
    },
    /// Creates an access token.
    CreateToken {
        request: RequestId,
        /// The token to create. Its creation time is taken from the command's stamp.
        token: Token,
    },
    /// Revokes an access token.
    RevokeToken { request: RequestId, id: Text },
    /// Atomically writes or deletes key-value records that belong to a namespace, such as its
    /// policy and secrets.
    WriteRecords {
        /// The client's request id, for deduplication. `None` if the leader initiated the write.
        /// Such a write specifies the version that each record must have, so a duplicate is
        /// rejected anyway.
        request: Option<RequestId>,
        writes: Vec<RecordWrite>,
        audit: Option<RecordAudit>,
    },
    /// Revokes a certificate.
    RevokeCertificate {
        request: RequestId,
        /// The certificate to revoke. The revocation time is taken from the command's stamp.
        certificate: Revocation,
    },
    /// Delivers a signal from an external system to an instance.
    Signal {
        request: RequestId,
        instance: InstanceId,
        /// The signal's id. If `None`, the next free number is used.
        id: Option<Text>,
        /// The signal's payload, which the state machine does not interpret.
        body: Bytes,
    },
    /// Lets a resource continue past a hook. A hook is a breakpoint before or after an action, at
    /// which the resource waits for this command.
    ClearHook {
        request: RequestId,
        stack: StackId,
        resource: Text,
        hook: Hook,
    },
    /// Approves actions that are waiting for an operator.
    ///
    /// Also used when a plan contains more approvals than fit in one log entry. The remaining
    /// approvals then follow in `Approve` commands.
    Approve {
        request: RequestId,
        stack: StackId,
        approval: Approval,
    },
    /// Pauses or resumes all creates, updates and deletes in the cluster. Probes continue during a
    /// pause.
    PauseCluster {
        request: RequestId,
        /// `true` to pause, `false` to resume.
        paused: bool,
    },
    /// Drains or undrains a member. A drained member receives no new work, even after a restart.
    DrainMember {
        request: RequestId,
        member: u64,
        /// `true` to drain, `false` to undrain.
        drained: bool,
    },
    /// Records an operation that has no command of its own, such as a membership change, in the
    /// audit log. Only has an effect when wrapped in `Audited`.
    AuditNote {
        /// A unique id for each occurrence of the operation.
        request: RequestId,
        /// The operation's name, as a single word.
        action: Text,
        /// Identifies what the operation acted on.
        target: Text,
    },
    /// Wraps a command with the caller's identity for the audit log.
    Audited {
        /// The caller's identity and address.
        caller: Text,
        /// The request's trace context, as a W3C `traceparent`.
        trace: Option<Text>,
        /// The wrapped command.
        kind: Box<CommandKind>,
    },
    /// Registers or removes worker-defined resource types. All members use the schemas to validate
    /// templates.
    DeclareTypes {
        /// Pairs of type name and schema. A schema of `None` removes the type.
        types: Vec<(Text, Option<Bytes>)>,
    },
    /// Records whether drift scans could read the objects of their stacks.
    RecordScans { scans: Vec<ScanResult> },
    /// Replaces the list of the logins that fail in a stack's drift checks.
    RecordCheckPauses {
        stack: StackId,
        pauses: Vec<CheckPause>,
    },
    /// Starts a new cluster from a backup or from the files of a single surviving member.
    ///
    /// The old cluster may have done more work after this state was saved. As a precaution, this
    /// command expires all engines and pauses the cluster. New ids start above the index of this
    /// log entry.
    Rebootstrap,
}

/// The result of reading every settled object of a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanResult {
    pub stack: StackId,
    /// Wall time, in milliseconds since the Unix epoch.
    pub started_ms: u64,
    /// The number of objects that could not be read.
    pub unreadable: u64,
    /// The first error, or empty.
    pub reason: Text,
}

impl CommandKind {
    /// Removes and returns the command's [warnings](Difference::warnings).
    pub fn take_warnings(&mut self) -> Bytes {
        let change = match self {
            Self::ChangeStack(request) => &mut request.change,
            Self::CommitStaged(commit) => &mut commit.change.change,
            _ => return Bytes::new(),
        };
        match change {
            Change::Create { difference }
            | Change::Update { difference, .. }
            | Change::Rollback { difference, .. } => std::mem::take(&mut difference.warnings),
            _ => Bytes::new(),
        }
    }

    /// Returns the request id of a command that a client requested and that can appear in the audit
    /// log. Returns `None` for other commands.
    pub fn request(&self) -> Option<RequestId> {
        Some(match self {
            Self::ChangeStack(change) => change.request,
            Self::CommitStaged(commit) => commit.change.request,
            Self::ForgetHost { request, .. }
            | Self::Retry { request, .. }
            | Self::Resolve { request, .. }
            | Self::MarkHealth { request, .. }
            | Self::Signal { request, .. }
            | Self::ClearHook { request, .. }
            | Self::Approve { request, .. }
            | Self::Import { request, .. }
            | Self::PauseCluster { request, .. }
            | Self::DrainMember { request, .. }
            | Self::AuditNote { request, .. }
            | Self::ClusterSettings { request, .. }
            | Self::CreateToken { request, .. }
            | Self::RevokeToken { request, .. }
            | Self::RevokeCertificate { request, .. } => *request,
            Self::WriteRecords { request, .. } => return *request,
            _ => return None,
        })
    }

    /// Returns the command's name for log messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::RegisterEngine(_) => "register_engine",
            Self::ExpireEngine(_) => "expire_engine",
            Self::DrainEngine(_) => "drain_engine",
            Self::ForgetHost { .. } => "forget_host",
            Self::Host(_) => "host",
            Self::ChangeStack(_) => "change_stack",
            Self::StagePart(_) => "stage_part",
            Self::CommitStaged(_) => "commit_staged",
            Self::Advance => "advance",
            Self::Assign { .. } => "assign",
            Self::Report { .. } => "report",
            Self::Observe { .. } => "observe",
            Self::Retry { .. } => "retry",
            Self::Resolve { .. } => "resolve",
            Self::Import { .. } => "import",
            Self::MarkHealth { .. } => "mark_health",
            Self::FireDeadlines => "fire_deadlines",
            Self::ExpireHistory { .. } => "expire_history",
            Self::ExpireRequests => "expire_requests",
            Self::ClusterSettings { .. } => "cluster_settings",
            Self::FeatureLevel { .. } => "feature_level",
            Self::AllocateMemberId { .. } => "allocate_member_id",
            Self::CreateToken { .. } => "create_token",
            Self::RevokeToken { .. } => "revoke_token",
            Self::RevokeCertificate { .. } => "revoke_certificate",
            Self::Signal { .. } => "signal",
            Self::ClearHook { .. } => "clear_hook",
            Self::Approve { .. } => "approve",
            Self::PauseCluster { .. } => "pause_cluster",
            Self::Rebootstrap => "begin_anew",
            Self::DrainMember { .. } => "drain_member",
            Self::AuditNote { .. } => "take_note",
            Self::WriteRecords { .. } => "write_records",
            Self::RecordScans { .. } => "record_scans",
            Self::RecordCheckPauses { .. } => "record_check_pauses",
            Self::DeclareTypes { .. } => "declare_types",
            Self::Audited { kind, .. } => kind.name(),
        }
    }
}

/// Cluster-wide limits. They are stored in the Raft log so that all replicas make the same
/// decisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How long request outcomes are retained for deduplication, in milliseconds. Older requests
    /// are rejected.
    pub request_window_ms: u64,
    /// How long a staged change waits for its next part or commit before expiring, in milliseconds.
    pub stage_lifetime_ms: u64,
    /// Maximum number of resources per stack.
    pub max_resources: u64,
    /// Delay before the first retry, in milliseconds. The delay doubles after each failure.
    pub retry_base_ms: u64,
    /// Maximum delay between retries, in milliseconds.
    pub retry_max_ms: u64,
    /// Number of attempts before transient errors mark a resource as failed.
    pub transient_attempts: u32,
    /// Number of attempts before quota errors mark a resource as failed. Deletions elsewhere may
    /// free up quota in the meantime.
    pub quota_attempts: u32,
    /// Number of attempts before permanent errors mark a resource as failed.
    pub permanent_attempts: u32,
    /// Number of attempts before name conflicts mark a resource as failed.
    pub conflict_attempts: u32,
    /// Limits the queued work done while applying one log entry. Changing a resource or resetting
    /// its failure count costs one item. A change that adds or removes dependency edges costs more
    /// (see `item_cost`). Must be at least 1.
    pub items_per_entry: u32,
    /// When a resource reaches or leaves its desired state, its dependents are notified. This is
    /// the maximum number of such notifications per log entry. Must be at least 1.
    pub tells_per_entry: u32,
    /// Whether new stacks from the Heat API only report drift, instead of repairing it.
    pub heat_reports_drift: bool,
    /// The value of [`StackOptions::recreates_missing`] for new stacks from the Heat API.
    pub heat_recreates_missing: bool,
}

/// Returns how much of the [`Settings::items_per_entry`] budget one resource change uses: 1, plus 1
/// for every two dependency edges that the change adds or removes.
pub const fn item_cost(edges: usize) -> usize {
    1 + edges / 2
}

/// The initial settings of a new cluster, which are written to the log at bootstrap.
///
/// All other code must use the replicated settings. Defaults can differ between releases, so
/// members that relied on them could disagree.
impl Default for Settings {
    fn default() -> Settings {
        Settings {
            // Duplicate requests are detected for one day. No client is expected to retry for
            // longer.
            request_window_ms: 24 * 60 * 60 * 1000,
            // A large change is written to the log in consecutive parts, and expires if no part
            // arrives for this long. Ten minutes is ample, even if a leader election intervenes.
            stage_lifetime_ms: 10 * 60 * 1000,
            max_resources: 1_000_000,
            // Retries after 1, 2, 4 and 8 s, so a failure is reported after about 15 s.
            retry_base_ms: 1000,
            retry_max_ms: 5 * 60 * 1000,
            transient_attempts: 5,
            // Quota is freed as other stacks are deleted, so keep retrying for about ten minutes.
            quota_attempts: 10,
            permanent_attempts: 1,
            conflict_attempts: 3,
            // Each limit corresponds to tens of milliseconds of work, even on a busy machine, so
            // that applying an entry does not delay heartbeats or other requests. The limits are
            // counts, not durations, because replicas would disagree on elapsed time.
            items_per_entry: 500,
            tells_per_entry: 2_500,
            heat_reports_drift: true,
            heat_recreates_missing: false,
        }
    }
}
