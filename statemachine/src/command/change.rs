//! Commands that change what a stack should be. Knows nothing of templates: a definition is opaque
//! bytes, a digest and a list of references.

use crate::command::Hooks;
use crate::digest::{Digest, Reference};
use crate::id::{RequestId, Revision, StackId, Text};
use bytes::Bytes;

/// A piece of content, addressed by its digest (see [`crate::digest::blob_digest`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob {
    /// The digest of `bytes`, computed by the node.
    pub digest: Digest,
    /// The content.
    pub bytes: Bytes,
}

/// What a resource should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Digest of type and body (see [`crate::digest::definition_digest`]), computed by the node.
    pub digest: Digest,
    /// The type's name.
    pub type_name: Text,
    /// Properties with everything put in but attributes of other resources. Opaque.
    pub body: Bytes,
    /// What the body refers to.
    pub references: Vec<Reference>,
    /// Names of resources that must be settled first without being referred to.
    pub depends_on: Vec<Text>,
    /// How it is to be treated.
    pub policy: Policy,
    /// What its type can do.
    pub traits: TypeTraits,
}

/// What becomes of an instance that is no longer wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// It is deleted.
    #[default]
    Delete,
    /// It is forgotten and left where it is.
    Retain,
}

/// In which order an instance is replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplacementPolicy {
    /// As suits the type: [`CreateFirst`](Self::CreateFirst), unless both objects might have one name.
    #[default]
    ByType,
    /// The successor is made, then the old one deleted.
    CreateFirst,
    /// The old one is deleted, then the successor made.
    DeleteFirst,
}

impl ReplacementPolicy {
    /// Whether the old instance is deleted before its successor is made.
    pub fn deletes_first(self, may_share_name: bool) -> bool {
        match self {
            Self::ByType => may_share_name,
            Self::CreateFirst => false,
            Self::DeleteFirst => true,
        }
    }
}

/// What is done about drift that observation finds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Drift {
    /// It is made right.
    #[default]
    Heal,
    /// It is only told.
    Report,
}

/// Where a resource may be acted on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// This host only.
    pub host: Option<Text>,
    /// Engines with all of these labels only (name, value).
    pub labels: Vec<(Text, Text)>,
}

/// How a resource is to be treated. A change of these alone never calls a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// What becomes of unwanted instances.
    pub deletion: DeletionPolicy,
    /// In which order it is replaced.
    pub replacement: ReplacementPolicy,
    /// Its deletion and replacement are refused.
    pub protect: bool,
    /// Overrides the stack's.
    pub drift: Option<Drift>,
    /// Where it may be acted on.
    pub placement: Placement,
    /// How long one call may take; `None`: the dispatcher's default. Milliseconds.
    pub timeout_ms: Option<u64>,
    /// The name that it had before: what was made under that is its own.
    pub moved_from: Option<Text>,
    /// Where it waits until somebody lets it go on.
    pub hooks: Hooks,
    /// What is not to be done to it.
    pub restricted: Restricted,
    /// Whatever a person declares of the stack has it compared anew with what is declared, as if that had changed.
    pub renewed: bool,
}

impl Policy {
    /// Whatever a person declares of the stack concerns it.
    pub(crate) fn is_armed(&self) -> bool {
        self.renewed || !self.hooks.is_empty()
    }
}

/// Actions that are refused when they are due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restricted {
    /// It is not changed in place.
    pub update: bool,
    /// It is not replaced.
    pub replace: bool,
}

/// What a provider's schema says about a type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TypeTraits {
    /// Instances live on one host, and only its engines can reach them.
    pub host_bound: bool,
    /// There is no outside: the physical id is derived from the instance id.
    pub derived_id: bool,
    /// A second call with the same idempotency key has no second effect.
    pub honours_keys: bool,
    /// Looking with a token makes it refuse smaller ones.
    pub fences: bool,
    /// It can say what is there.
    pub can_look: bool,
    /// Physical ids are names that the definition chooses (a path, a bucket).
    pub named: bool,
    /// A running call can be cancelled.
    pub cancellable: bool,
    /// How long after a call's end its effect may still show up. Milliseconds.
    pub lag_ms: u32,
    /// It looks only at what it knows the id of: a create that is lost before its id is known needs a person.
    pub by_id_only: bool,
    /// None of its objects can be changed in place. When one that it refers to makes way for its successor, it goes before that,
    /// and is made again after it.
    pub made_anew: bool,
    /// Its calls go on when the engine that made them is lost, and only engines of the same host can tell how they end. Not for
    /// types that are bound to a host or honour keys.
    pub outlives_engine: bool,
    /// Tells apart where its provider leads, such as two regions: there, the same id means another object. 0: nowhere in
    /// particular.
    pub realm: u32,
}

impl TypeTraits {
    /// The traits of what stands for an object that somebody else has made: nothing outside is ever its own, and what is there
    /// is known by its id.
    pub fn of_reference(self) -> TypeTraits {
        TypeTraits {
            host_bound: self.host_bound,
            derived_id: true,
            can_look: true,
            by_id_only: true,
            ..TypeTraits::default()
        }
    }

    /// Whether it only stands for an object that somebody else has made.
    pub fn is_reference(self) -> bool {
        self.derived_id && self.by_id_only
    }

    /// Whether it may travel in a chunk. Steps that were never begun are Unknown too when their engine is lost, so
    /// only what can be found without a person may.
    pub fn travels(&self) -> bool {
        self.derived_id || (self.can_look && !self.by_id_only)
    }
}

/// A resource as a change sets it, whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetResource {
    /// Its name, with its path (`web/3/server`).
    pub name: Text,
    /// What it should be; `None`: it is in the template, but its condition is false.
    pub definition: Option<Definition>,
    /// Its piece of the stored template.
    pub fragment: Blob,
    /// Parameters that its definition was computed from, so that a change of one finds its users.
    pub parameters_used: Vec<Text>,
}

/// An object that somebody else has made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Existing {
    /// Its provider's id for it; empty: whatever a lost cluster has left of the same resource, or one that is made if that is nothing.
    pub physical_id: Text,
    /// What its provider kept of it for whoever managed it before; empty if nothing did.
    pub private: Bytes,
}

impl Existing {
    /// No person has named it: the provider looks for it.
    pub fn is_whatever_is_left(&self) -> bool {
        self.physical_id.is_empty()
    }
}

/// An object that becomes a resource's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// The resource's name.
    pub resource: Text,
    /// The object.
    pub object: Existing,
}

/// What a change asks for, as the difference to the revision it was computed from. Items are in
/// dependency order: what one requires comes earlier or exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Resources that are new or differ.
    pub set: Vec<SetResource>,
    /// Names of resources that are to be no more.
    pub remove: Vec<Text>,
    /// The template without its resources, if it differs.
    pub head: Option<Blob>,
    /// The parameter values, if they differ.
    pub parameters: Option<Blob>,
    /// The stack's options as they are to be, if they differ.
    pub options: Option<StackOptions>,
    /// Objects that resources take over instead of making their own.
    pub imports: Vec<Import>,
    /// What the change is told as, if not as what it is.
    pub action: Option<StackAction>,
    /// Nobody has declared anything: the cluster has worked out again what was declared, with what it knows by now.
    pub goes_on: bool,
}

impl Difference {
    /// Whether a person has said what the stack is to be: hooks hold at that, and what is renewed with each change is renewed. A stack
    /// that sleeps or wakes is what it was.
    pub(crate) fn declares(&self) -> bool {
        let sleeps = matches!(
            self.action,
            Some(StackAction::Suspend | StackAction::Resume)
        );
        !self.goes_on && !sleeps
    }
}

/// What a user does to a stack as a whole, in the words of people and their tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StackAction {
    /// It is new.
    Create,
    /// It is to be otherwise.
    Update,
    /// It is to go.
    Delete,
    /// It is to be as it was.
    Rollback,
    /// Its objects are looked at.
    Check,
    /// Its servers are to sleep.
    Suspend,
    /// They are to wake.
    Resume,
    /// It is new, and takes over objects that are there.
    Adopt,
    /// It is to be as a snapshot has it.
    Restore,
    /// What it declares is kept.
    Snapshot,
    /// The same declaration is worked out anew, by the cluster itself: that goes on with whatever was done to the stack before.
    Expand,
}

impl StackAction {
    /// The word that listings show.
    pub fn word(self) -> &'static str {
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

/// What happens when a resource fails for good.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// Independent parts go on.
    #[default]
    Continue,
    /// Nothing new starts.
    Halt,
    /// Nothing new starts, and the last settled revision is put back.
    Rollback,
}

/// Options of a stack, kept until changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackOptions {
    /// What happens when a resource fails for good.
    pub on_failure: OnFailure,
    /// How long a change may take; `None`: for ever. Milliseconds.
    pub timeout_ms: Option<u64>,
    /// What is done about drift.
    pub drift: Drift,
    /// How often each instance is observed; 0: never. Milliseconds.
    pub observe_interval_ms: u64,
    /// Most actions at once; `None`: as many as the engines take. The dispatcher's to obey.
    pub parallelism: Option<u32>,
    /// The stack's deletion is refused.
    pub protect: bool,
    /// Words that people find it by, in order and without repetition.
    pub tags: Box<[Text]>,
    /// Its servers are to sleep. What that means for a definition is the node's to say.
    pub suspended: bool,
}

impl Default for StackOptions {
    fn default() -> StackOptions {
        StackOptions {
            on_failure: OnFailure::Continue,
            timeout_ms: None,
            drift: Drift::Heal,
            observe_interval_ms: 5 * 60 * 1000,
            parallelism: None,
            protect: false,
            tags: Box::default(),
            suspended: false,
        }
    }
}

/// A user's change of one stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeStack {
    /// The client's request; the same one gets the same answer.
    pub request: RequestId,
    /// The stack's namespace.
    pub namespace: Text,
    /// The stack's name.
    pub name: Text,
    /// Who asks, in the client's words.
    pub by: Option<Text>,
    /// What is asked.
    pub change: Change,
}

/// What a user asks of a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A new stack.
    Create {
        /// All of it, as a difference to nothing.
        difference: Difference,
    },
    /// A whole new declaration, or a patch of one. An empty difference makes no revision, but forgets
    /// failures.
    Update {
        /// The revision that the difference was computed from.
        base: Revision,
        /// The difference.
        difference: Difference,
    },
    /// Back to an earlier revision.
    Rollback {
        /// The revision that the difference was computed from.
        base: Revision,
        /// The revision that the result equals.
        to: Revision,
        /// The difference.
        difference: Difference,
        /// Set if it is the automatic answer to this revision's failure; taken once.
        failed: Option<Revision>,
    },
    /// Everything is to go, and then the stack itself.
    Delete {
        /// Refused if the stack is at another revision.
        base: Option<Revision>,
    },
    /// Nothing new starts.
    Pause,
    /// Go on.
    Resume,
    /// As pause; and what runs is cancelled where the provider can.
    Cancel {
        /// That comes to its own end all the same.
        lets_finish: bool,
    },
    /// The stack is to be forgotten, and everything that it has made to stay where it is.
    Abandon {
        /// Refused if the stack is at another revision.
        base: Option<Revision>,
    },
    /// The leader is to look at all its objects, and say what came of it.
    BeginCheck,
    /// All its objects have been looked at.
    EndCheck {
        /// Log index of the entry that asked for it; 0: none did.
        begun: u64,
        /// What is not as it should be, or could not be read; `None`: nothing.
        found: Option<Text>,
    },
    /// What it declares now is kept under the request's id.
    TakeSnapshot {
        /// What people call it.
        name: Text,
    },
    /// A snapshot is needed no more.
    DeleteSnapshot {
        /// Its id.
        id: RequestId,
    },
}

impl Change {
    /// What it does to the stack as a whole, if it makes a revision.
    pub(crate) fn action(&self) -> StackAction {
        let (usual, difference) = match self {
            Change::Create { difference } => (StackAction::Create, Some(difference)),
            Change::Rollback { difference, .. } => (StackAction::Rollback, Some(difference)),
            Change::Update { difference, .. } => (StackAction::Update, Some(difference)),
            Change::Delete { .. } | Change::Abandon { .. } => (StackAction::Delete, None),
            _ => (StackAction::Update, None),
        };
        difference.and_then(|it| it.action).unwrap_or(usual)
    }
}

/// One part of a change too large for one entry. Parts are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagePart {
    /// Names the staged change: a fresh id for each attempt at computing it.
    pub stage: RequestId,
    /// The part's number; the same one again is ignored.
    pub part: u32,
    /// The stack that is to be changed, if it is there: what the parts add to it is then counted as they come, and not at the
    /// commit.
    pub stack: Option<StackId>,
    /// Resources of this part.
    pub set: Vec<SetResource>,
    /// Removals of this part.
    pub remove: Vec<Text>,
}

/// The last entry of a staged change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitStaged {
    /// The staged change.
    pub stage: RequestId,
    /// How many parts there are.
    pub parts: u32,
    /// What is asked: a `Create`, `Update` or `Rollback` whose difference has no resources and no
    /// removals of its own.
    pub change: ChangeStack,
}
