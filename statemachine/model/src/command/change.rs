//! Commands that change a stack's desired state.

use crate::command::{Consent, Definition, DriftPolicy, PlanItem};
use crate::digest::Digest;
use crate::id::{RequestId, Revision, StackId, Text};
use bytes::Bytes;

/// Content that is addressed by its digest. See [`crate::digest::blob_digest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob {
    /// Digest of `bytes`, computed by the proposer.
    pub digest: Digest,
    pub bytes: Bytes,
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
    /// The encoded warnings of the response, which are stored for a repeated request. Not a change.
    pub warnings: bytes::Bytes,
    /// The value for `LastApply::record`, or empty unless the change applies a configuration. Not a
    /// change.
    pub apply_record: Bytes,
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
            warnings: bytes::Bytes::new(),
            apply_record: Bytes::new(),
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
    /// Whether a user has chosen `heal` for this stack of templates. Without that choice, `Heal` is
    /// only the default, which users know as `repair`, and recreates no stateful object.
    pub recreates_missing: bool,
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
    /// Whether a configuration's plans permit one replacement of each create that is lost.
    pub replaces_lost_creates: bool,
    /// Whether a caller whose role is limited to namespaces wrote part of the stack's source. Until
    /// the namespace has a policy, all work for such a stack is restricted.
    pub has_limited_author: bool,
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
            recreates_missing: false,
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
            replaces_lost_creates: false,
            has_limited_author: false,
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
