//! Log entries: what the leader may propose. Knows nothing of how they are encoded or carried out.
//!
//! A member stops at a kind that it does not know. So a new kind is proposed only once the cluster's feature level has
//! it: [`CommandKind::since`].

mod change;
mod engine;
mod hook;
mod report;
mod scope;

pub use crate::digest::{Input, Reference};
pub use change::{
    Blob, Change, ChangeStack, CommitStaged, Definition, DeletionPolicy, Difference, Drift,
    Existing, Import, OnFailure, Placement, Policy, ReplacementPolicy, Restricted, SetResource,
    StackAction, StackOptions, StagePart, TypeTraits,
};
pub use engine::{AssignItem, AssignWork, RegisterEngine};
pub use hook::{Hook, Hooks};
pub use report::{
    ActionResult, Done, ErrorClass, Failure, Left, Looked, ObserveItem, ReportItem, Seen, Value,
    Waits,
};
pub use scope::{IdScope, ReportedScope};

use crate::access::{Revoked, Token};
use crate::id::{EngineRef, InstanceId, RequestId, Revision, StackId, Text};
use bytes::Bytes;

/// The leader's time, written into each command. The state machine knows no other clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// State time: the last stamp in the log plus the leader's monotonic time since it took over. It
    /// never jumps; all deadlines are in it. Milliseconds.
    pub state_ms: u64,
    /// Wall time, for people and for the age of requests. Milliseconds since 1970.
    pub wall_ms: u64,
}

/// One log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// When the leader proposed it.
    pub stamp: Stamp,
    /// What it asks for.
    pub kind: CommandKind,
}

/// Every kind of log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// An engine makes itself known; the entry's index is its incarnation.
    RegisterEngine(RegisterEngine),
    /// This incarnation's lease is over: what it held becomes `Unknown`.
    ExpireEngine(EngineRef),
    /// This incarnation takes nothing new.
    DrainEngine(EngineRef),
    /// A person says that a host is gone for good: its instances are forgotten.
    ForgetHost {
        /// The client's request.
        request: RequestId,
        /// The host id.
        host: Text,
    },
    /// A user's change of one stack.
    ChangeStack(ChangeStack),
    /// One part of a change too large for one entry.
    StagePart(StagePart),
    /// The last entry of a staged change, which makes it a revision.
    CommitStaged(CommitStaged),
    /// Carry on what waits in the state's queues.
    Advance,
    /// Give work to engines; each item is checked by itself.
    Assign {
        /// In order; the items of one chunk in dependency order.
        items: Vec<AssignItem>,
    },
    /// What engines did; each item is judged by itself.
    Report {
        /// In the order in which it happened on each engine.
        items: Vec<ReportItem>,
    },
    /// What background observation found to differ.
    Observe {
        /// Each judged by itself.
        items: Vec<ObserveItem>,
    },
    /// A person says: try this resource again now.
    Retry {
        /// The client's request.
        request: RequestId,
        /// The stack.
        stack: StackId,
        /// The resource's name.
        resource: Text,
    },
    /// A person says what there is, where no provider can look.
    Resolve {
        /// The client's request.
        request: RequestId,
        /// The stack.
        stack: StackId,
        /// The resource's name.
        resource: Text,
        /// Which instance; without it, the one that is on hold.
        instance: Option<InstanceId>,
        /// `None`: there is nothing. `Some(id)`: it is there, under this physical id.
        physical_id: Option<Text>,
    },
    /// A person says which objects, made by somebody else, become the resources' own.
    Import {
        /// The client's request.
        request: RequestId,
        /// The stack.
        stack: StackId,
        /// All are taken, or none.
        items: Vec<Import>,
    },
    /// A person, or what watches for them, says how an object is that its provider finds nothing wrong with.
    MarkHealth {
        /// The client's request.
        request: RequestId,
        /// The stack.
        stack: StackId,
        /// The resource's name.
        resource: Text,
        /// It is not well, and to be replaced; else it is well after all.
        unhealthy: bool,
        /// Why, in the client's words.
        reason: Text,
        /// It stays until the stack's next change, also where drift is healed.
        with_next_change: bool,
    },
    /// Fire every deadline that lies before the stamp.
    FireDeadlines,
    /// Forget old revisions and events of a stack.
    ExpireHistory {
        /// The stack.
        stack: StackId,
        /// Deltas up to and including the one that made this revision are dropped (never those that
        /// the last settled revision needs).
        revisions_through: Revision,
        /// Events of entries before this log index are dropped.
        events_before: u64,
    },
    /// Forget answered requests, and instances kept only for late reports, from before the window.
    ExpireRequests,
    /// Set cluster-wide limits.
    ClusterSettings {
        /// The client's request.
        request: RequestId,
        /// All of them, as they are to be.
        settings: Settings,
    },
    /// From now on commands of this feature level may be proposed.
    FeatureLevel {
        /// Never smaller than the present one.
        level: u32,
    },
    /// Take a member id that was never used.
    AllocateMemberId {
        /// The request of the member that joins.
        request: RequestId,
    },
    /// Somebody may do something from now on who has the secret.
    CreateToken {
        /// The client's request.
        request: RequestId,
        /// The token. When it was created is what the stamp says.
        token: Token,
    },
    /// An access token is no longer accepted.
    RevokeToken {
        /// The client's request.
        request: RequestId,
        /// The token's id.
        id: Text,
    },
    /// A certificate is no longer accepted.
    RevokeCertificate {
        /// The client's request.
        request: RequestId,
        /// The certificate. When it was revoked is what the stamp says.
        certificate: Revoked,
    },
    /// The outside tells an instance that something has happened.
    Signal {
        /// The sender's request.
        request: RequestId,
        /// Whom.
        instance: InstanceId,
        /// Names the signal; `None`: it gets the next number.
        id: Option<Text>,
        /// What is told. Opaque.
        body: Bytes,
    },
    /// A person lets a resource go on that waits at a hook.
    ClearHook {
        /// The client's request.
        request: RequestId,
        /// The stack.
        stack: StackId,
        /// The resource's name.
        resource: Text,
        /// At which it waits.
        hook: Hook,
    },
    /// A person says that nothing is made, changed or deleted in the whole cluster, or again what is due. Looks go on.
    PauseCluster {
        /// The client's request.
        request: RequestId,
        /// Nothing is; else what is due.
        paused: bool,
    },
    /// A person takes a member's engine out of service, or puts it back: it gets nothing new, also after a restart.
    DrainMember {
        /// The client's request.
        request: RequestId,
        /// The member.
        member: u64,
        /// Out of service.
        drained: bool,
    },
    /// A person asks for what no entry does, such as a change of the membership. It is there to be kept, within `Asked`.
    TakeNote {
        /// One for each time that it is asked for.
        request: RequestId,
        /// What is done, in a word.
        action: Text,
        /// To what.
        about: Text,
    },
    /// What somebody asked for, with who that was and from where: it is kept for those who ask later.
    Asked {
        /// Who, and from where.
        by: Text,
        /// The trace that this is a part of, as a `traceparent`.
        trace: Option<Text>,
        /// What they asked for.
        kind: Box<CommandKind>,
    },
    /// Workers have these types of resources. All members check templates by them.
    DeclareTypes {
        /// Each by its name, as whoever has it describes it; `None`: nobody has it any more.
        types: Vec<(Text, Option<Bytes>)>,
    },
    /// The state came out of a backup, or out of the files of one survivor, and a cluster of its own begins with it. What was done
    /// since then is not known: its engines are lost, the cluster is paused, and ids go on beyond this entry's index.
    BeginAnew,
}

impl CommandKind {
    /// The client's request, if somebody asks for this from outside and may want to know later who it was.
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
            | Self::Import { request, .. }
            | Self::PauseCluster { request, .. }
            | Self::DrainMember { request, .. }
            | Self::TakeNote { request, .. }
            | Self::ClusterSettings { request, .. }
            | Self::CreateToken { request, .. }
            | Self::RevokeToken { request, .. }
            | Self::RevokeCertificate { request, .. } => *request,
            _ => return None,
        })
    }

    /// What it is called in a member's own log.
    pub fn name(&self) -> &'static str {
        match self {
            Self::RegisterEngine(_) => "register_engine",
            Self::ExpireEngine(_) => "expire_engine",
            Self::DrainEngine(_) => "drain_engine",
            Self::ForgetHost { .. } => "forget_host",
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
            Self::PauseCluster { .. } => "pause_cluster",
            Self::BeginAnew => "begin_anew",
            Self::DrainMember { .. } => "drain_member",
            Self::TakeNote { .. } => "take_note",
            Self::DeclareTypes { .. } => "declare_types",
            Self::Asked { kind, .. } => kind.name(),
        }
    }
}

/// Cluster-wide limits, all in the log, so that every replica decides alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How long an answered request is remembered, and how old one may be. Milliseconds.
    pub request_window_ms: u64,
    /// How long staged parts wait for the next one or the commit. Milliseconds.
    pub stage_lifetime_ms: u64,
    /// Most resources of one stack.
    pub max_resources: u64,
    /// First wait after a failure; it doubles with each further one. Milliseconds.
    pub retry_base_ms: u64,
    /// Longest wait between attempts. Milliseconds.
    pub retry_max_ms: u64,
    /// Attempts at one goal before transient failures fail the resource.
    pub transient_attempts: u32,
    /// The same for exceeded quotas, which other deletions may lift.
    pub quota_attempts: u32,
    /// The same for failures that the provider calls permanent.
    pub permanent_attempts: u32,
    /// The same for a name that something else holds.
    pub conflict_attempts: u32,
    /// Most items of a queued change, or failures forgotten, that one entry takes; at least one. Of items with edges it takes fewer.
    pub items_per_entry: u32,
    /// Most dependents that one entry tells that something they require is settled; at least one.
    pub tells_per_entry: u32,
}

/// How many items of [`Settings::items_per_entry`] one with so many edges, taken down or put up, counts for: an edge half of one.
pub const fn items_with(edges: usize) -> usize {
    1 + edges / 2
}

/// What a cluster gets that this release founds. Nothing else may depend on it: other releases have other ones.
impl Default for Settings {
    fn default() -> Settings {
        Settings {
            // A client that retries for longer than a day is not the same client any more.
            request_window_ms: 24 * 60 * 60 * 1000,
            // A node proposes parts back to back; ten minutes covers any election.
            stage_lifetime_ms: 10 * 60 * 1000,
            max_resources: 1_000_000,
            // 1 + 2 + 4 + 8 s: about a quarter of a minute before a person is told.
            retry_base_ms: 1000,
            retry_max_ms: 5 * 60 * 1000,
            transient_attempts: 5,
            // Quotas free up as other stacks go, which takes longer: some ten minutes.
            quota_attempts: 10,
            permanent_attempts: 1,
            conflict_attempts: 3,
            // Some tens of milliseconds of work each, on a busy machine too, so that an entry holds up neither a heartbeat
            // nor what others ask for meanwhile. Counted, not timed: replicas would not agree on a time.
            items_per_entry: 500,
            tells_per_entry: 2_500,
        }
    }
}
