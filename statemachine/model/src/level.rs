//! Feature levels: every change to the behaviour of log entries since the first release, and the
//! level that enables each change.
//!
//! All replicas must apply an entry identically, even if they run different releases or a later
//! release replays the log. An existing rule is therefore never changed in place. The new rule
//! becomes a [`Feature`], and the code calls `State::has` to choose between the two. Likewise, a
//! new command or a new field of a command or row must not be written until the cluster reaches its
//! level.
//!
//! Add a new feature to level [`NEWEST`], unless a release in `tests/released/` already supports
//! that level. In that case, increment `NEWEST` first.

mod legacy;

use crate::command::{Change, ChangeStack, CommandKind, HostCommand};
use crate::record::{RecordKind, RecordWrite};

/// The newest level that this build supports. Release 0.1.0 has level 0, 0.1.1 has level 1, 0.2.0
/// has level 2, and each minor release after that has the next level.
pub const NEWEST: u32 = 6;

/// The lowest level at which a member serves requests and runs its engine. Below this level, it
/// only replicates and applies entries, so only the state machine knows the earlier features.
pub const OLDEST_LIVE: u32 = 5;

/// A change in how log entries are applied, which takes effect once the cluster reaches a given
/// feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// After a replacement deletes the old object, the new object is probed. If both objects had
    /// the same name, the deletion has removed the new object too.
    ProbeAfterReplacement,
    /// If the create in a delete-first replacement fails, the previous definition is recreated.
    ReplacementFallback,
    /// The default replacement order depends on the resource type: if the old and new objects may
    /// have the same name, the old object is deleted first. A template can override this order.
    ReplacementOrderByType,
    /// Retrying a failed replacement plans the replacement again, because the choice between
    /// create-first and delete-first may have changed since the failure.
    ReplanReplacementOnRetry,
    /// Members maintain a digest of their row changes and compare digests with each other.
    StateDigests,
    /// Resources can reference existing objects without managing them. An engine of the first
    /// release would treat such a resource as managed, and would create and delete its object.
    ExternalReferences,
    /// Resources can import existing objects.
    Imports,
    /// Enables retrying failed resources at increasing intervals, or immediately when a dependency
    /// changes. Also prevents a failed drift repair from halting a stack that had converged.
    RetryAfterFailure,
    /// A renamed resource keeps the instances created under its previous name.
    ResourceRenames,
    /// If an engine declines a provider call, the call is known to have had no effect. Without this
    /// feature, the instance may have to wait for the call's deadline.
    DeclinedCallsHaveNoEffect,
    /// A removed resource is deleted early if another resource needs to create an object with the
    /// same name. Without this feature, the deletion always waits for dependents.
    NeededNamesAreFreed,
    /// Revisions record their author.
    RevisionAuthors,
    /// Successful action results can include a remark from the provider.
    ResultsHaveRemarks,
    /// An operator can remove an instance from the state if its object cannot be deleted.
    ForgetUndeletable,
    /// Simplifies recovery when an engine dies during an ordered batch of creates. If a probe shows
    /// that one create had no effect, the engine cannot have reached the creates that depend on it.
    /// Those creates are treated as never started.
    FollowersWereNotCalled,
    /// Enables storing access tokens and certificate revocations.
    AccessControl,
    /// Makes `anneal resource resolve` reject a physical id that is owned by an instance in another
    /// namespace.
    ResolveWithinNamespace,
    /// Instances can receive signals, and actions can wait for signals.
    Signals,
    /// Resources can have hooks and restricted actions.
    Hooks,
    /// Enables records of deleted stacks, of each stack's last action and result, and of object
    /// creation and update times.
    StackActionHistory,
    /// Stacks can be abandoned, checked in the background, suspended, tagged and snapshotted.
    /// Objects can be marked unhealthy.
    StackOperations,
    /// A change can be flagged as automatic: the cluster recompiled the stored template, and no
    /// user submitted the change.
    AutomaticRevisions,
    /// Events include the physical id of their instance.
    EventPhysicalIds,
    /// An event that ends an action also records when the action started.
    EventStartTimes,
    /// The whole cluster can be paused, and re-bootstrapped from a backup.
    ClusterPause,
    /// Enables the audit log of requests. Also enables draining members.
    AuditLog,
    /// Workers can register their own resource types with all members.
    WorkerTypes,
    /// Membership changes are recorded in the audit log.
    MembershipAudit,
    /// In a delete-first replacement, dependents that cannot be updated in place are deleted before
    /// the replaced object.
    CascadingReplacement,
    /// Provider plugins can supply resource types. Engines advertise all such types under the
    /// single name `hosted`.
    ProviderPlugins,
    /// Some provider calls keep running after their engine dies. The probe that determines the
    /// outcome of such a call runs on the host that started the call.
    CallsOutliveEngines,
    /// Signals are recorded in the audit log.
    SignalsAreAudited,
    /// Marking a nested template or a group as healthy or unhealthy applies to every object inside
    /// it. Marked objects are deleted after their dependents.
    NestedResourcesAreMarked,
    /// Allows gaps in the numbering of a scaling group's members, such as 0, 2, 3. A leader that
    /// runs an older release would assume consecutive numbers and delete healthy members.
    ScalingGroupsHaveGaps,
    /// Engines report the scope (location and account) within which a physical id is unique. Two
    /// instances with equal ids conflict only if their scopes overlap.
    IdsAreScoped,
    /// Rejects a batched delete of an instance with `deletion_policy: retain`.
    ChunksSpareRetained,
    /// Provider text that could be mistaken for one of Anneal's own messages is escaped before it
    /// is stored.
    ExternalTextIsEscaped,
    /// Requires a user's consent to delete or replace stateful objects. Suspicious drift repairs,
    /// such as recreating many vanished objects at once, wait for approval.
    ///
    /// Also enables read-only resources and `ignore_changes`.
    ConsentRequired,
    /// Hooks on a nested template or group also cover the resources inside.
    ///
    /// The feature includes two related changes. First, resubmitting an unchanged template can
    /// trigger a hook or a replacement, and the update then stays in progress until the stack
    /// converges. Second, `restricted_actions` also forbids a replacement caused by a change of
    /// resource type.
    CompositeHooks,
    /// Lets software deployments run on `DELETE` and `SUSPEND`. To support this, a delete can wait
    /// for a signal, and suspending a stack can take several revisions.
    ///
    /// Also, a create that resumes after a signal no longer sets the object's update time.
    LifecycleDeployments,
    /// Members of groups can have names other than numbers, and nested stacks can be updated
    /// directly.
    NamedGroupMembers,
    /// A snapshot records whether it includes copies of the stack's volumes and servers, and
    /// engines can restore those copies.
    SnapshotData,
    /// A resource that is removed from a group is not deleted until the group's rolling update has
    /// finished.
    RolloutsDelayDeletion,
    /// If a resource's type changes from A to B and back to A, any old objects of type A are
    /// deleted before the new object is created.
    EarlierTypeDeletedFirst,
    /// A chunk (a batch of actions that one engine runs in order) can update a resource and then
    /// its dependent.
    UpdatesFormChains,
    /// Enables stacks written as Terraform configurations. A plan for such a stack lists explicit
    /// actions for the state machine to perform (see `PlannedActions`).
    Configurations,
    /// Stacks can read the outputs of other stacks.
    ///
    /// The leader needs the caller's roles for this. A member that runs an older release would drop
    /// those roles when forwarding the request.
    StackOutputs,
    /// Enables namespace policies, secrets, webhooks and plan reviews, and the planner role.
    Namespaces,
    /// Enables two ways for a workflow to wait. A signal can be sent to a whole stack, which stores
    /// the signal in its inbox. An action can also poll for an external condition, and the polls do
    /// not count as failed attempts.
    FlowWaits,
    /// Replaces `ConsentRequired`: every change to a stateful object needs a permit. Includes the
    /// rules for missing objects, failures that are not retried, clearing a taint, abandoning an
    /// instance whose state is unknown, `DriftObservation::NewAttributes`, and moving resources
    /// without a placement to a host.
    Permits,
    /// Stacks record when their objects were last read, and whether drift checks are failing.
    Verification,
    /// Workers can serve a single namespace and set retry policies. Losing a worker during an
    /// action counts as a failed attempt.
    WorkerPolicies,
    /// All members enforce the default policy, and limits on memory, CPUs, processes and storage.
    HostLimits,
    /// Enables `ChangeStack::credentials`, `StackOptions::uuid_tag` and changing
    /// `Settings::heat_reports_drift`.
    HeatTenants,
    /// Events store their message as a code and arguments instead of as a sentence.
    CodedEvents,
    /// Enables `StackOptions::publishes_state`, `RecordKind::Publication` and
    /// `DeletedStackRow::abandoned`.
    StatePublishing,
    /// Long dependency lists are stored in their own rows. Deleting or removing an instance with
    /// many dependents rewrites only a limited number of their rows.
    EdgeRows,
    /// A log entry examines a limited number of the instances and resources that a deletion or a
    /// step of a plan affects, and leaves the others in `StackRow::deferred_instances` and
    /// `StackRow::deferred_resources`.
    DeferredInstances,
    /// Enables `Consent::Template`: a whole template permits the work that earlier changes left over,
    /// and a patch no longer does. The command, instead of its author, says which revisions belong to
    /// one run of a Python flow.
    WholeTemplates,
    /// A rollback without a plan destroys the failed change's objects even if that change has deleted
    /// others. Only the direct successor of a deleted or retained object stays.
    CompleteRollbacks,
    /// Enables `Failure::is_unproven` and the `is_planned` of a stack's deletion.
    UnprovenLeftovers,
    /// Drift repair is held if all objects of a plugin are missing, even if they are fewer than five.
    FewObjectsVanish,
    /// Enables [`HostCommand`]. Once an engine has described its host
    /// directory, other hosts take over its plugin calls when the host is lost.
    CallTakeover,
    /// Enables the file store and `StackRow::home`.
    StoredDirectories,
    /// Enables [`PlannedStep::group`](crate::command::PlannedStep::group).
    StepGroups,
    /// Engines list the secrets that a public attribute quotes, and no longer mark that attribute.
    /// A member of an earlier release would not mask the listed secrets.
    QuotedSecrets,
    /// Enables `ClusterRow::restored`.
    RestoredFlag,
    /// Enables `StackOptions::lacks_check_credentials` and `Change::Stop`. The next plan of a
    /// configuration continues the work of a paused stack.
    JobRuns,
    /// Enables `Difference::record`, `Difference::is_idle` and `RevisionRow::follows_unfinished`.
    RevisionRecords,
    /// Enables `StackOptions::source` and `StackOptions::reviews_when_out_of_date`. Members honour
    /// the planned outputs in a preview.
    LinkedStacks,
    /// Enables `ObserveItem::edited_file`.
    EditedFilesHoldRepairs,
    /// A review can have a key, and then replaces the earlier review with that key. A leader that
    /// runs an older release would drop the key whenever it rewrites the review.
    ReviewKeys,
    /// An applied review records the result of its `check` blocks. An older leader would leave
    /// that result pending, and an older member would compute an ordinary plan instead.
    ReviewChecks,
    /// Configurations may use the constructs that release 0.4.0 refuses. An older member could not
    /// load their files for a late input, evaluate an `assume…` function or apply a `store` block.
    RecentLanguage,
    /// Enables `StackOptions::replaces_lost_creates`, without which no other part of replacing a
    /// lost create takes effect.
    ReplacedCreates,
    /// Enables `HostCommand::RecordState`. A probe can report that a plugin's lost update has failed,
    /// and a template does not retry a plugin's update whose failure is final.
    UnfinishedCalls,
    /// Enables `RecordKind::StandingRead`.
    StandingReads,
    /// If a plan deletes a removed object ahead of the creates of other types, and the provider
    /// refuses, the deletion is repeated once the object's dependents are updated.
    RefusedDeletionsWait,
    /// Enables `StackRow::check_pauses`. A failed action is not retried while drift checks cannot
    /// read through its provider.
    CheckPauses,
    /// Drift checks read an object whose repair has failed or is held, and end that repair if the
    /// object is intact.
    StalledRepairs,
    /// A deletion that had no effect restores no edge from a dependent that has settled meanwhile.
    SettledEdgesStay,
    /// A whole template releases a held cascade even if its permits take several log entries.
    RenewedCascades,
    /// The event of a probe names the interrupted action that it found, and the update that
    /// completes an interrupted create is reported as that create. The event of a failed attempt
    /// names the action that is retried.
    RecoveredActions,
    /// A stored outcome has the index and the other details of its request's response. Enables
    /// `Difference::warnings`.
    OriginalResponses,
    /// An operator can correct the answer to a hold until a provider has read the object. Equal ids
    /// alone no longer block such an answer, or the recovery of a lost create. A planned deletion of
    /// a stack covers every object that was resolved as tainted.
    CorrectableAnswers,
    /// Enables `Verification::voided_ms`.
    VoidedReads,
    /// Enables [`PlanItem::record`](crate::command::PlanItem::record).
    RecordedObjects,
    /// Enables `RecordKind::Issuer`, `RecordKind::CredentialRules`, and a policy's user for plans.
    IssuedCredentials,
    /// Enables `Difference::apply_record` and `StackRow::last_apply`.
    ApplyRecords,
    /// The rejection of a create whose stack exists, or of an update whose stack is gone, is not
    /// stored. The request can therefore be proposed again as the other kind of change.
    CreateOrUpdate,
}

impl Feature {
    /// Returns the lowest feature level that enables this feature.
    pub const fn since(self) -> u32 {
        match self {
            Self::ProbeAfterReplacement
            | Self::ReplacementFallback
            | Self::ReplacementOrderByType
            | Self::ReplanReplacementOnRetry
            | Self::StateDigests
            | Self::ExternalReferences
            | Self::Imports
            | Self::RetryAfterFailure
            | Self::ResourceRenames
            | Self::DeclinedCallsHaveNoEffect
            | Self::NeededNamesAreFreed
            | Self::RevisionAuthors
            | Self::ResultsHaveRemarks
            | Self::ForgetUndeletable
            | Self::FollowersWereNotCalled
            | Self::AccessControl
            | Self::ResolveWithinNamespace
            | Self::Signals
            | Self::Hooks
            | Self::StackActionHistory
            | Self::StackOperations
            | Self::AutomaticRevisions
            | Self::EventPhysicalIds
            | Self::EventStartTimes
            | Self::ClusterPause
            | Self::AuditLog
            | Self::WorkerTypes
            | Self::MembershipAudit
            | Self::CascadingReplacement
            | Self::ProviderPlugins
            | Self::CallsOutliveEngines => 1,
            Self::SignalsAreAudited
            | Self::NestedResourcesAreMarked
            | Self::ScalingGroupsHaveGaps
            | Self::IdsAreScoped
            | Self::ChunksSpareRetained
            | Self::ExternalTextIsEscaped
            | Self::ConsentRequired
            | Self::CompositeHooks
            | Self::LifecycleDeployments
            | Self::SnapshotData
            | Self::RolloutsDelayDeletion
            | Self::EarlierTypeDeletedFirst
            | Self::UpdatesFormChains
            | Self::Configurations
            | Self::StackOutputs
            | Self::Namespaces
            | Self::FlowWaits
            | Self::NamedGroupMembers => 2,
            Self::Permits
            | Self::HostLimits
            | Self::Verification
            | Self::WorkerPolicies
            | Self::HeatTenants
            | Self::StatePublishing
            | Self::EdgeRows
            | Self::DeferredInstances
            | Self::CodedEvents => 3,
            Self::WholeTemplates
            | Self::CompleteRollbacks
            | Self::UnprovenLeftovers
            | Self::FewObjectsVanish
            | Self::CallTakeover
            | Self::StoredDirectories
            | Self::StepGroups
            | Self::QuotedSecrets
            | Self::RestoredFlag
            | Self::JobRuns
            | Self::RevisionRecords
            | Self::LinkedStacks => 4,
            Self::EditedFilesHoldRepairs
            | Self::ReviewKeys
            | Self::ReviewChecks
            | Self::RecentLanguage
            | Self::ReplacedCreates
            | Self::UnfinishedCalls
            | Self::StandingReads
            | Self::RefusedDeletionsWait
            | Self::CheckPauses
            | Self::StalledRepairs
            | Self::SettledEdgesStay
            | Self::RenewedCascades
            | Self::RecoveredActions
            | Self::OriginalResponses
            | Self::CorrectableAnswers
            | Self::VoidedReads
            | Self::RecordedObjects
            | Self::IssuedCredentials
            | Self::ApplyRecords
            | Self::CreateOrUpdate => 5,
        }
    }
}

impl RecordKind {
    /// Returns the feature that lets a command write a record of this kind.
    const fn feature(self) -> Feature {
        match self {
            Self::Policy
            | Self::Secret
            | Self::Plan
            | Self::Webhook
            | Self::Delivery
            | Self::Publication => Feature::Namespaces,
            Self::StandingRead => Feature::StandingReads,
            Self::Issuer | Self::CredentialRules => Feature::IssuedCredentials,
        }
    }
}

/// Returns the lowest feature level at which every member can decode `writes`.
const fn required_level(mut writes: &[RecordWrite]) -> u32 {
    let mut level = Feature::Namespaces.since();
    while let [write, rest @ ..] = writes {
        let since = write.key.kind.feature().since();
        if since > level {
            level = since;
        }
        writes = rest;
    }
    level
}

impl CommandKind {
    /// Returns the lowest feature level at which every member can decode this command. The command
    /// must not be proposed below that level.
    pub const fn since(&self) -> u32 {
        match self {
            _ if self.records_objects() => Feature::RecordedObjects.since(),
            Self::ChangeStack(ChangeStack {
                change: Change::TakeSnapshot { has_data: true, .. },
                ..
            }) => Feature::SnapshotData.since(),
            Self::ChangeStack(ChangeStack {
                change: Change::Stop { .. },
                ..
            }) => Feature::JobRuns.since(),
            Self::MarkHealth { .. }
            | Self::ChangeStack(ChangeStack {
                change:
                    Change::Abandon { .. }
                    | Change::BeginCheck
                    | Change::EndCheck { .. }
                    | Change::TakeSnapshot { .. }
                    | Change::DeleteSnapshot { .. },
                ..
            }) => Feature::StackOperations.since(),
            Self::RegisterEngine(engine) if !engine.retry_policies.is_empty() => {
                Feature::WorkerPolicies.since()
            }
            Self::Resolve { tainted: true, .. } => Feature::CallTakeover.since(),
            Self::RegisterEngine(_)
            | Self::ExpireEngine(_)
            | Self::DrainEngine(_)
            | Self::ForgetHost { .. }
            | Self::ChangeStack(_)
            | Self::StagePart(_)
            | Self::CommitStaged(_)
            | Self::Advance
            | Self::Assign { .. }
            | Self::Report { .. }
            | Self::Observe { .. }
            | Self::Retry { .. }
            | Self::Resolve { .. }
            | Self::FireDeadlines
            | Self::ExpireHistory { .. }
            | Self::ExpireRequests
            | Self::ClusterSettings { .. }
            | Self::FeatureLevel { .. }
            | Self::AllocateMemberId { .. } => 0,
            Self::Import { .. } => Feature::Imports.since(),
            Self::CreateToken { token, .. } if token.uses_reviews() => Feature::Namespaces.since(),
            Self::CreateToken { .. }
            | Self::RevokeToken { .. }
            | Self::RevokeCertificate { .. } => Feature::AccessControl.since(),
            Self::Signal { instance, .. } if instance.inbox_owner().is_some() => {
                Feature::FlowWaits.since()
            }
            Self::Signal { .. } => Feature::Signals.since(),
            Self::ClearHook { .. } => Feature::Hooks.since(),
            Self::PauseCluster { .. } | Self::Rebootstrap => Feature::ClusterPause.since(),
            Self::DrainMember { .. } | Self::Audited { .. } => Feature::AuditLog.since(),
            Self::WriteRecords { writes, .. } => required_level(writes.as_slice()),
            Self::Host(HostCommand::RecordDuplicates(_)) => Feature::ReplacedCreates.since(),
            Self::Host(crate::command::HostCommand::RecordState { .. }) => {
                Feature::UnfinishedCalls.since()
            }
            Self::Host(_) => Feature::CallTakeover.since(),
            Self::RecordScans { .. } => Feature::Verification.since(),
            Self::RecordCheckPauses { .. } => Feature::CheckPauses.since(),
            Self::DeclareTypes { .. } => Feature::WorkerTypes.since(),
            Self::Approve { .. } => Feature::ConsentRequired.since(),
            Self::AuditNote { .. } => Feature::MembershipAudit.since(),
        }
    }
}
