//! Feature levels: the changes to the behaviour of log entries, and the level that enables each
//! change.
//!
//! All replicas must apply an entry identically, even if they run different releases or a later
//! release replays the log. An existing rule is therefore never changed in place. The new rule
//! becomes a [`Feature`], and the code calls `State::has` to choose between the two. Likewise, a
//! new command or a new field of a command or row must not be written until the cluster reaches its
//! level.
//!
//! Add a new feature to level [`NEWEST`], unless a release in `tests/released/` already supports
//! that level. In that case, increment `NEWEST` first. Once [`OLDEST_LIVE`] has reached a feature's
//! level, the feature stays only if the replay of older logs depends on it.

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
    /// Enables retrying failed resources at increasing intervals, or immediately when a dependency
    /// changes. Also prevents a failed drift repair from halting a stack that had converged.
    RetryAfterFailure,
    /// If an engine declines a provider call, the call is known to have had no effect. Without this
    /// feature, the instance may have to wait for the call's deadline.
    DeclinedCallsHaveNoEffect,
    /// A removed resource is deleted early if another resource needs to create an object with the
    /// same name. Without this feature, the deletion always waits for dependents.
    NeededNamesAreFreed,
    /// An operator can remove an instance from the state if its object cannot be deleted.
    ForgetUndeletable,
    /// Simplifies recovery when an engine dies during an ordered batch of creates. If a probe shows
    /// that one create had no effect, the engine cannot have reached the creates that depend on it.
    /// Those creates are treated as never started.
    FollowersWereNotCalled,
    /// Makes `anneal resource resolve` reject a physical id that is owned by an instance in another
    /// namespace.
    ResolveWithinNamespace,
    /// Enables records of deleted stacks, of each stack's last action and result, and of object
    /// creation and update times.
    StackActionHistory,
    /// Events include the physical id of their instance.
    EventPhysicalIds,
    /// An event that ends an action also records when the action started.
    EventStartTimes,
    /// Signals are recorded in the audit log.
    SignalsAreAudited,
    /// Marking a nested template or a group as healthy or unhealthy applies to every object inside
    /// it. Marked objects are deleted after their dependents.
    NestedResourcesAreMarked,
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
    /// Replaces `ConsentRequired`: every change to a stateful object needs a permit. Includes the
    /// rules for missing objects, failures that are not retried, clearing a taint, abandoning an
    /// instance whose state is unknown, `DriftObservation::NewAttributes`, and moving resources
    /// without a placement to a host.
    Permits,
    /// Workers can serve a single namespace and set retry policies. Losing a worker during an
    /// action counts as a failed attempt.
    WorkerPolicies,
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
    /// Enables `HostCommand`. Once an engine has described its host
    /// directory, other hosts take over its plugin calls when the host is lost.
    CallTakeover,
    /// Enables `ClusterRow::restored`.
    RestoredFlag,
    /// Enables `StackOptions::lacks_check_credentials` and `Change::Stop`. The next plan of a
    /// configuration continues the work of a paused stack.
    JobRuns,
    /// Enables `Difference::record`, `Difference::is_idle` and `RevisionRow::follows_unfinished`.
    RevisionRecords,
    /// Enables `HostCommand::RecordState`. A probe can report that a plugin's lost update has failed,
    /// and a template does not retry a plugin's update whose failure is final.
    UnfinishedCalls,
    /// If a plan deletes a removed object ahead of the creates of other types, and the provider
    /// refuses, the deletion is repeated once the object's dependents are updated.
    RefusedDeletionsWait,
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
    /// Enables `Difference::apply_record` and `StackRow::last_apply`.
    ApplyRecords,
    /// The rejection of a create whose stack exists, or of an update whose stack is gone, is not
    /// stored. The request can therefore be proposed again as the other kind of change.
    CreateOrUpdate,
    /// After the cluster is restored from a backup, the rollback of a change that was unfinished in
    /// the backup holds the destruction of the restored objects, as it did at level 3.
    RollbacksSpareRestoredObjects,
    /// Enables `StackOptions::has_limited_author`.
    LimitedAuthors,
    /// Drift repair recreates a stateful object only if a user has chosen the policy `heal`. Enables
    /// `StackOptions::recreates_missing` and `Settings::heat_recreates_missing`.
    ChosenRecreation,
    /// A drift repair cannot use a permit to replace that a plan has left unused.
    RepairsDropUnusedPermits,
    /// A template does not retry an update or a delete that may have had an effect, if a built-in
    /// type or a worker reports the failure as final.
    UnrepeatableCalls,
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
            | Self::RetryAfterFailure
            | Self::DeclinedCallsHaveNoEffect
            | Self::NeededNamesAreFreed
            | Self::ForgetUndeletable
            | Self::FollowersWereNotCalled
            | Self::ResolveWithinNamespace
            | Self::StackActionHistory
            | Self::EventPhysicalIds
            | Self::EventStartTimes => 1,
            Self::SignalsAreAudited
            | Self::NestedResourcesAreMarked
            | Self::IdsAreScoped
            | Self::ChunksSpareRetained
            | Self::ExternalTextIsEscaped
            | Self::ConsentRequired
            | Self::CompositeHooks
            | Self::LifecycleDeployments
            | Self::RolloutsDelayDeletion
            | Self::EarlierTypeDeletedFirst
            | Self::UpdatesFormChains
            | Self::Configurations => 2,
            Self::Permits
            | Self::WorkerPolicies
            | Self::StatePublishing
            | Self::EdgeRows
            | Self::DeferredInstances
            | Self::CodedEvents => 3,
            Self::WholeTemplates
            | Self::CompleteRollbacks
            | Self::UnprovenLeftovers
            | Self::FewObjectsVanish
            | Self::CallTakeover
            | Self::RestoredFlag
            | Self::JobRuns
            | Self::RevisionRecords => 4,
            Self::UnfinishedCalls
            | Self::RefusedDeletionsWait
            | Self::StalledRepairs
            | Self::SettledEdgesStay
            | Self::RenewedCascades
            | Self::RecoveredActions
            | Self::OriginalResponses
            | Self::CorrectableAnswers
            | Self::VoidedReads
            | Self::ApplyRecords
            | Self::CreateOrUpdate => 5,
            Self::LimitedAuthors => 6,
            Self::RollbacksSpareRestoredObjects => 6,
            Self::ChosenRecreation | Self::RepairsDropUnusedPermits | Self::UnrepeatableCalls => 6,
        }
    }
}
