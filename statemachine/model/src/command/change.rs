//! Commands that change a stack's desired state.
//!
//! The state machine does not interpret templates. A definition consists of opaque bytes, a digest
//! and a list of references.

use crate::command::{Consent, Hooks, PlanItem};
use crate::digest::{Digest, Reference};
use crate::id::{RequestId, Revision, StackId, Text};
use bytes::Bytes;

/// Content that is addressed by its digest. See [`crate::digest::blob_digest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob {
    /// Digest of `bytes`, computed by the proposer.
    pub digest: Digest,
    pub bytes: Bytes,
}

/// The desired state of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Digest of the type and body, computed by the proposer. See
    /// [`crate::digest::definition_digest`].
    pub digest: Digest,
    pub type_name: Text,
    /// The encoded properties, fully evaluated except for references to other resources. Opaque to
    /// the state machine.
    pub body: Bytes,
    /// The references that appear in `body`.
    pub references: Vec<Reference>,
    /// Explicit dependencies: resources that must settle first although `body` does not reference
    /// them.
    pub depends_on: Vec<Text>,
    pub policy: Policy,
    /// Capabilities of the resource type.
    pub traits: TypeTraits,
}

/// Determines how an obsolete instance is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// Delete the object.
    #[default]
    Delete,
    /// Forget the instance and leave the object in place.
    Retain,
}

/// The order of the create and the delete in a replacement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplacementPolicy {
    /// Delete the old object first if the replacement might have the same name. Otherwise, use
    /// [`CreateFirst`](Self::CreateFirst).
    #[default]
    ByType,
    /// Create the replacement, then delete the old instance.
    CreateFirst,
    /// Delete the old instance, then create the replacement.
    DeleteFirst,
}

impl ReplacementPolicy {
    /// Returns whether the old instance is deleted before its replacement is created.
    pub fn deletes_first(self, may_share_name: bool) -> bool {
        match self {
            Self::ByType => may_share_name,
            Self::CreateFirst => false,
            Self::DeleteFirst => true,
        }
    }
}

/// Determines how detected drift is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DriftPolicy {
    /// Repair the drift.
    #[default]
    Heal,
    /// Report the drift without repairing it.
    Report,
}

/// Constraints on the engines that may act on a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The host that the engine must run on.
    pub host: Option<Text>,
    /// Labels that the engine must have, as name-value pairs.
    pub labels: Vec<(Text, Text)>,
}

/// Lifecycle settings of a resource. Changing only the policy never causes a provider call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub deletion: DeletionPolicy,
    pub replacement: ReplacementPolicy,
    /// Rejects deletion and replacement of the resource.
    pub protect: bool,
    /// Overrides the stack's drift policy.
    pub drift: Option<DriftPolicy>,
    pub placement: Placement,
    /// Timeout for a single provider call, in milliseconds. `None` uses the dispatcher's default.
    pub timeout_ms: Option<u64>,
    /// The resource's previous name. Instances created under that name move to this resource.
    pub moved_from: Option<Text>,
    /// Hooks at which the resource waits for an operator.
    pub hooks: Hooks,
    pub restricted: RestrictedActions,
    /// Forces an update whenever a user submits the stack, even if the definition is unchanged.
    pub always_update: bool,
    /// Overrides whether the resource's objects need consent to be deleted or replaced.
    pub stateful: Option<bool>,
    /// Overrides [`StackOptions::allow_destructive_repair`].
    pub allow_destructive_repair: Option<bool>,
    /// Set if the resource only reads external data, like a Terraform data source.
    ///
    /// The data is read again whenever a user submits the stack. The submission does not approve a
    /// deletion or replacement that results from new data. A background drift check reports new
    /// data but does not apply it.
    pub read_only: bool,
    /// Properties that are set on create and ignored afterwards, as JSON pointers. The empty
    /// pointer selects all properties. Only engines and the planner interpret these paths.
    pub ignore_changes: Vec<Text>,
}

impl Policy {
    /// Returns whether resubmitting an unchanged template still affects the resource. This is the
    /// case if the resource has hooks, sets `always_update`, or is read-only and must be read
    /// again.
    pub fn reacts_to_submission(&self) -> bool {
        self.always_update || self.read_only || !self.hooks.is_empty()
    }
}

/// Actions that must not be performed on a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestrictedActions {
    /// Forbids in-place updates.
    pub update: bool,
    /// Forbids replacement.
    pub replace: bool,
}

/// Capabilities of a resource type, as declared in its provider's schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TypeTraits {
    /// Each instance is bound to a host and can only be reached by engines on that host.
    pub host_bound: bool,
    /// The type has no external object, and its physical id is derived from the instance id.
    pub derived_id: bool,
    /// Repeating a call with the same idempotency key has no additional effect.
    pub honours_keys: bool,
    /// Whether the provider supports fencing: after a probe, it rejects delayed calls whose token
    /// is older than the probe's token.
    pub fences: bool,
    /// The provider can determine whether an object exists.
    pub can_probe: bool,
    /// Whether physical ids are names that the user chooses, such as a path or a bucket name.
    pub id_is_name: bool,
    /// Running calls can be cancelled.
    pub cancellable: bool,
    /// Maximum time from the end of a call until its effect is visible, in milliseconds.
    pub lag_ms: u32,
    /// The provider can find an object only by its physical id. If a create is interrupted before
    /// the id is known, an operator must state whether the object exists.
    pub by_id_only: bool,
    /// Whether an object is deleted before a referenced dependency that is replaced delete-first,
    /// and recreated afterwards. Set only for types that cannot be updated in place.
    pub replace_only: bool,
    /// Whether provider calls keep running after their engine dies. Only engines on the same host
    /// can then determine the result. Must not be set for types that are host-bound or honour
    /// idempotency keys.
    pub outlives_engine: bool,
    /// Identifies the provider's target, such as a region. Equal ids in different realms refer to
    /// different objects. Zero means unspecified.
    pub realm: u32,
    /// Objects hold no data and can be recreated from their definition, so deleting or replacing
    /// them needs no consent.
    pub stateless: bool,
}

impl TypeTraits {
    /// Returns the traits that apply when a resource of this type sets `external_id`. Such a
    /// resource owns no object, and only reads an externally managed object by id.
    pub fn for_reference(self) -> TypeTraits {
        TypeTraits {
            host_bound: self.host_bound,
            derived_id: true,
            can_probe: true,
            by_id_only: true,
            ..TypeTraits::default()
        }
    }

    /// Returns whether deleting an object of this type needs consent by default.
    pub fn is_stateful(self) -> bool {
        !self.stateless && !self.derived_id
    }

    /// Returns whether the resource only references an externally managed object.
    pub fn is_reference(self) -> bool {
        self.derived_id && self.by_id_only
    }

    /// Returns whether actions on this type may be batched into a chunk, which a single engine
    /// executes in order.
    ///
    /// If the engine dies, the outcome of every action in the chunk is unknown, even for actions
    /// that never started. Batching is therefore allowed only if those outcomes can be determined
    /// without an operator.
    pub fn is_chunkable(&self) -> bool {
        self.derived_id || (self.can_probe && !self.by_id_only)
    }
}

/// The complete new state of a resource in a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetResource {
    /// The resource's full path, such as `web/3/server`.
    pub name: Text,
    /// The desired definition, or `None` if the resource's condition is false.
    pub definition: Option<Definition>,
    /// The excerpt of the template that declares this resource. Templates are stored as one such
    /// fragment per resource, plus a head with the remaining sections.
    pub fragment: Blob,
    /// Parameters that the definition depends on. Used to find the resources affected by a
    /// parameter change.
    pub parameters_used: Vec<Text>,
}

/// An object that was created outside this stack and can be imported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExistingObject {
    /// The provider's id for the object.
    ///
    /// An empty id is used in disaster recovery. It tells the provider to search for the object
    /// that the old cluster created for this resource, and to create a new object if none is found.
    pub physical_id: Text,
    /// Private provider data from the tool that previously managed the object, or empty.
    pub private: Bytes,
}

impl ExistingObject {
    /// Returns whether this import must search for its object, because no physical id is given.
    /// Used after a cluster recovery, to adopt objects that the old cluster created but the
    /// recovered state does not record.
    pub fn is_leftover(&self) -> bool {
        self.physical_id.is_empty()
    }
}

/// A request to import an existing object into a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    pub resource: Text,
    pub object: ExistingObject,
}

/// A stack change, expressed relative to a base revision. Items are in dependency order: each
/// dependency either appears earlier or already exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Resources to add or modify.
    pub set: Vec<SetResource>,
    /// Names of the resources to remove.
    pub remove: Vec<Text>,
    /// The template without its resources, if changed.
    pub head: Option<Blob>,
    /// The parameter values, if changed.
    pub parameters: Option<Blob>,
    /// The complete stack options, if changed.
    pub options: Option<StackOptions>,
    /// Existing objects to import instead of creating new ones.
    pub imports: Vec<Import>,
    /// Overrides the stack action that is reported for this change.
    pub action: Option<StackAction>,
    /// Set if the cluster made this change itself, without a user's submission. The cluster does so
    /// by recompiling the stored template when new information, such as a group's size, becomes
    /// available.
    pub automatic: bool,
    /// The deletions and replacements that the change consents to.
    pub consent: Consent,
    /// The plan and the note that the revision keeps. By itself, a record creates no revision.
    pub record: Option<Blob>,
    /// Set if the plan showed no changes, and only stores a new source, such as an edited comment.
    pub is_idle: bool,
}

/// An empty change that permits no destruction. Whoever proposes a change must state its consent.
impl Default for Difference {
    fn default() -> Self {
        Self::new(Consent::Withheld)
    }
}

impl Difference {
    /// Returns an empty change with the given consent.
    pub fn new(consent: Consent) -> Self {
        Self {
            set: Vec::new(),
            remove: Vec::new(),
            head: None,
            parameters: None,
            options: None,
            imports: Vec::new(),
            action: None,
            automatic: false,
            record: None,
            is_idle: false,
            consent,
        }
    }

    /// Returns whether a user submitted this change. Such a change re-arms hooks and updates
    /// resources that set `always_update`. Suspending or resuming a stack does not count.
    pub fn is_user_submission(&self) -> bool {
        let is_suspend_or_resume = matches!(
            self.action,
            Some(StackAction::Suspend | StackAction::Resume)
        );
        !self.automatic && !is_suspend_or_resume
    }
}

/// An operation on a whole stack, as shown in its status and events. Distinct from `Action`, which
/// is an operation on a single instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StackAction {
    Create,
    Update,
    Delete,
    /// Return to an earlier revision.
    Rollback,
    /// Check all objects for drift.
    Check,
    /// Suspend the stack's servers.
    Suspend,
    /// Resume the stack's suspended servers.
    Resume,
    /// Create a stack from existing objects.
    Adopt,
    /// Restore the stack from a snapshot.
    Restore,
    /// Save the current revision as a snapshot.
    Snapshot,
    /// The cluster recompiled the unchanged template by itself, for example because the size of a
    /// group became known. Not shown to users as a separate operation, but as part of the preceding
    /// one.
    Expand,
}

impl StackAction {
    /// Returns the action's name as shown in listings.
    pub fn as_str(self) -> &'static str {
        match self {
            StackAction::Create => "create",
            StackAction::Update => "update",
            StackAction::Delete => "delete",
            StackAction::Rollback => "rollback",
            StackAction::Check => "check",
            StackAction::Suspend => "suspend",
            StackAction::Resume => "resume",
            StackAction::Adopt => "adopt",
            StackAction::Restore => "restore",
            StackAction::Snapshot => "snapshot",
            StackAction::Expand => "expand",
        }
    }
}

/// Determines how a stack reacts when a resource exhausts its attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// Continue with resources that do not depend on the failed resource.
    #[default]
    Continue,
    /// Start no new actions.
    Halt,
    /// Start no new actions, and undo the failed change.
    Rollback,
}

/// Stack options, which persist across revisions until changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackOptions {
    pub on_failure: OnFailure,
    /// Time limit for a change to converge, in milliseconds. `None` means no limit.
    pub timeout_ms: Option<u64>,
    /// The default drift policy for the stack's resources.
    pub drift: DriftPolicy,
    /// Interval between drift checks of each instance, in milliseconds. Zero disables the checks.
    pub observe_interval_ms: u64,
    /// Maximum number of concurrent actions, enforced by the dispatcher. If `None`, only engine
    /// capacity limits concurrency.
    pub parallelism: Option<u32>,
    /// Rejects deletion of the stack.
    pub protect: bool,
    /// User-defined tags, sorted and deduplicated.
    pub tags: Box<[Text]>,
    /// Whether the stack's servers should be suspended. The planner carries this out by changing
    /// the servers' definitions.
    pub suspended: bool,
    /// Whether automatic changes may delete or replace stateful objects without approval. Automatic
    /// changes are drift repairs and the revisions that the cluster creates itself.
    pub allow_destructive_repair: bool,
    /// The cluster's part of the UUID that `OS::stack_id` returns. Never changes. `None` if the
    /// stack predates feature level 3, in which case its objects may contain its numeric id.
    pub uuid_tag: Option<u32>,
    /// Whether the leader writes the stack's state to a Terraform backend.
    pub publishes_state: bool,
    /// Whether the stack's runs bring their own credentials, and drift checks have none.
    pub lacks_check_credentials: bool,
    /// The bundle of stored files from which a configuration can be planned without a checkout.
    pub source: Option<Digest>,
    /// Whether the leader requests a review when the outputs that the stack reads have changed.
    pub reviews_when_out_of_date: bool,
}

impl StackOptions {
    /// The start of the tag that links a stack to its template. **This format is persisted.**
    pub const TEMPLATE_TAG: &str = "anneal:template=";

    /// Returns whether these options are `before` plus the stack's first link to a template.
    pub fn only_adds_link(&self, before: &Self) -> bool {
        let user_tags = self
            .tags
            .iter()
            .filter(|tag| !tag.starts_with(Self::TEMPLATE_TAG));
        let unlinked = Self {
            tags: user_tags.cloned().collect(),
            ..self.clone()
        };
        self != before && unlinked == *before
    }
}

impl Default for StackOptions {
    fn default() -> StackOptions {
        StackOptions {
            on_failure: OnFailure::Continue,
            timeout_ms: None,
            drift: DriftPolicy::Heal,
            observe_interval_ms: 5 * 60 * 1000,
            parallelism: None,
            protect: false,
            tags: Box::default(),
            suspended: false,
            allow_destructive_repair: false,
            uuid_tag: None,
            publishes_state: false,
            lacks_check_credentials: false,
            source: None,
            reviews_when_out_of_date: false,
        }
    }
}

/// A user's request to change a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeStack {
    /// Idempotency key. Repeating a request id returns the original outcome.
    pub request: RequestId,
    pub namespace: Text,
    pub name: Text,
    /// The author of the change, as reported by the client.
    pub author: Option<Text>,
    pub change: Change,
    /// For `Delete` and `BeginCheck`, the value of `StackRow::caller_credentials`.
    pub credentials: Option<Text>,
}

/// An operation on a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates a stack.
    Create {
        /// The stack's contents, as a difference from an empty stack.
        difference: Difference,
    },
    /// Applies a new template or a patch. If `difference` is empty, failed resources are retried
    /// and no revision is created.
    Update {
        /// The revision that `difference` is relative to.
        base: Revision,
        difference: Difference,
    },
    /// Rolls back to an earlier revision.
    Rollback {
        /// The revision that `difference` is relative to.
        base: Revision,
        /// The revision to restore.
        to: Revision,
        difference: Difference,
        /// For an automatic rollback, the revision that failed. Each revision is rolled back
        /// automatically at most once.
        failed: Option<Revision>,
    },
    /// Deletes all resources and then the stack itself.
    Delete {
        /// If set, the request is rejected unless the stack is at this revision.
        base: Option<Revision>,
        /// Set if the request applies a plan that showed the deletion of every object.
        is_planned: bool,
    },
    /// Stops new actions from starting.
    Pause,
    /// Resumes a paused or cancelled stack.
    Resume,
    /// Pauses the stack and cancels running actions if their provider supports cancellation.
    Cancel {
        /// Lets running actions finish instead of cancelling them.
        allow_finish: bool,
    },
    /// Cancels the stack and lets running actions finish, unless the stack has converged or has
    /// another revision.
    Stop { revision: Revision },
    /// Removes the stack from the state and leaves its objects in place.
    Abandon {
        /// If set, the request is rejected unless the stack is at this revision.
        base: Option<Revision>,
    },
    /// Asks the leader to check all objects for drift and report the result.
    BeginCheck,
    /// Reports the result of a drift check.
    EndCheck {
        /// Log index of the `BeginCheck` entry, or 0 if the check had no such entry.
        start_index: u64,
        /// Description of the objects that have drifted or could not be read, or `None` if the
        /// check passed.
        findings: Option<Text>,
    },
    /// Saves the current revision as a snapshot, identified by the request id.
    TakeSnapshot {
        /// User-defined name of the snapshot.
        name: Text,
        /// Whether the snapshot includes copies of the stack's volumes and servers, in addition to
        /// its revision.
        has_data: bool,
    },
    /// Deletes a snapshot.
    DeleteSnapshot { id: RequestId },
}

impl Change {
    /// Returns the stack action to record if this change creates a revision.
    pub fn action(&self) -> StackAction {
        let (default_action, difference) = match self {
            Change::Create { difference } => (StackAction::Create, Some(difference)),
            Change::Rollback { difference, .. } => (StackAction::Rollback, Some(difference)),
            Change::Update { difference, .. } => (StackAction::Update, Some(difference)),
            Change::Delete { .. } | Change::Abandon { .. } => (StackAction::Delete, None),
            _ => (StackAction::Update, None),
        };
        difference
            .and_then(|diff| diff.action)
            .unwrap_or(default_action)
    }
}

/// A part of a change that is too large for a single log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagePart {
    /// Identifies the staged change. Each attempt at computing the change uses a new id.
    pub stage: RequestId,
    /// Zero-based part number. Duplicate parts are ignored.
    pub part: u32,
    /// The stack to change, or `None` if the stack does not exist yet.
    ///
    /// A large change is uploaded in parts. Naming the stack here lets each part's resources be
    /// counted on arrival, instead of all at once at commit time.
    pub stack: Option<StackId>,
    /// Resources to add or modify.
    pub set: Vec<SetResource>,
    /// Names of the resources to remove.
    pub remove: Vec<Text>,
    /// Items of the change's plan. They follow all definitions and removals.
    pub plan: Vec<PlanItem>,
}

/// Commits a staged change: a change that was too large for one log entry and was written as
/// several parts. The parts take effect only through this command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitStaged {
    pub stage: RequestId,
    /// The total number of parts.
    pub parts: u32,
    /// The `Create`, `Update` or `Rollback` to commit. The resources were already uploaded in
    /// parts, so `difference.set` and `difference.remove` must be empty.
    pub change: ChangeStack,
}
