//! What is durable: every piece of state that a restart needs is a row. Memory is a function of the
//! rows alone. Knows nothing of how rows are encoded or stored.
//!
//! Three kinds of rows are never read back by the state machine, only written and removed: attribute
//! values, private bytes and properties. Events travel beside the rows.

mod asked;
mod cluster;
mod engine;
pub(crate) mod outcome;
mod stack;

pub use crate::action::Action;
pub use asked::AskedRow;
pub use cluster::ClusterRow;
pub(crate) use engine::is_hosted;
pub use engine::{APART, EngineRow, HOSTED, LeaseState};
pub use stack::{
    Deadline, End, GoneRow, LastAction, Pending, Snapshot, StackRow, Stop, Telling, Unsettling,
};

use crate::access;
use crate::command::{
    ErrorClass, Existing, Hook, Hooks, IdScope, Policy, Reference, StackOptions, TypeTraits,
};
use crate::digest::Digest;
use crate::id::{
    EngineRef, InstanceId, RequestId, ResourceId, Revision, StackId, Subject, Text, Token,
};
use crate::row::outcome::Outcome;
use bytes::Bytes;

/// One row written (`Some`) or removed (`None`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// Which row.
    pub key: RowKey,
    /// What it says from now on.
    pub value: Option<RowValue>,
}

/// Names a row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowKey {
    /// Counters, settings, the last stamp.
    Cluster,
    /// A stack.
    Stack(StackId),
    /// A resource and what it should be.
    Resource(ResourceId),
    /// An instance.
    Instance(InstanceId),
    /// A value that an instance offers; `None`: its reference id.
    Attribute(InstanceId, Option<Text>),
    /// The provider's private bytes.
    Private(InstanceId),
    /// The evaluated properties that an instance was last made from.
    Properties(InstanceId),
    /// Failures of a resource's making, or of an instance's look or deletion.
    Trouble(Subject),
    /// A definition's type, references and body.
    Definition(Digest),
    /// A template head, a fragment, or a parameter text.
    Blob(Digest),
    /// An engine.
    Engine(u64),
    /// An answered request.
    Request(RequestId),
    /// What a change replaced in the stack as a whole: undoing it leads to the revision before.
    Revision(StackId, Revision),
    /// What a change replaced in one resource.
    Past(StackId, Revision, Text),
    /// A staged change.
    Stage(RequestId),
    /// Resources of a staged change that came together: their positions go on from this one.
    Staged(RequestId, u32),
    /// An instance that was forgotten while a call on it might still land.
    Tombstone(InstanceId),
    /// An access token, by its id.
    Token(Text),
    /// A certificate that is no longer accepted, by its fingerprint.
    RevokedCertificate(Digest),
    /// What an instance was signalled, by the signal's id.
    Signal(InstanceId, Text),
    /// A stack that is gone.
    Gone(StackId),
    /// What somebody asked for in the entry of this index.
    Asked(u64),
    /// A type that workers have, by its name.
    Type(Text),
}

/// What a row says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowValue {
    /// See [`RowKey::Cluster`].
    Cluster(ClusterRow),
    /// See [`RowKey::Stack`].
    Stack(Box<StackRow>),
    /// See [`RowKey::Resource`].
    Resource(Box<ResourceRow>),
    /// See [`RowKey::Instance`].
    Instance(Box<InstanceRow>),
    /// See [`RowKey::Attribute`].
    Attribute(AttributeRow),
    /// See [`RowKey::Private`].
    Private(Bytes),
    /// See [`RowKey::Properties`].
    Properties(Bytes),
    /// See [`RowKey::Trouble`].
    Trouble(TroubleRow),
    /// See [`RowKey::Definition`].
    Definition(DefinitionRow),
    /// See [`RowKey::Blob`].
    Blob(Bytes),
    /// See [`RowKey::Engine`].
    Engine(Box<EngineRow>),
    /// See [`RowKey::Request`].
    Request(Outcome),
    /// See [`RowKey::Revision`].
    Revision(Box<RevisionRow>),
    /// See [`RowKey::Past`].
    Past(Option<Box<DesiredRow>>),
    /// See [`RowKey::Stage`].
    Stage(StageRow),
    /// See [`RowKey::Staged`].
    Staged(Box<[StagedRow]>),
    /// See [`RowKey::Tombstone`].
    Tombstone(Box<TombstoneRow>),
    /// See [`RowKey::Token`].
    Token(Box<access::Token>),
    /// See [`RowKey::RevokedCertificate`].
    RevokedCertificate(Box<access::Revoked>),
    /// See [`RowKey::Signal`].
    Signal(SignalRow),
    /// See [`RowKey::Asked`].
    Asked(Box<AskedRow>),
    /// See [`RowKey::Gone`].
    Gone(Box<GoneRow>),
    /// See [`RowKey::Type`].
    Type(Bytes),
}

/// What a resource should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredRow {
    /// The definition; `None`: in the template, but its condition is false.
    pub definition: Option<Digest>,
    /// Its piece of the template.
    pub fragment: Digest,
    /// What must be settled first without being referred to.
    pub depends_on: Box<[Text]>,
    /// Parameters that the definition was computed from.
    pub parameters_used: Box<[Text]>,
    /// How it is to be treated; `None`: in the default way.
    pub policy: Option<Box<Policy>>,
    /// What its type can do.
    pub traits: TypeTraits,
    /// The revision that said so.
    pub revision: Revision,
}

impl DesiredRow {
    /// It must be kept.
    pub fn protects(&self) -> bool {
        let policy = self.policy.as_deref();
        self.definition.is_some() && policy.is_some_and(|policy| policy.protect)
    }

    /// Sets the name that it had before.
    pub(crate) fn set_moved_from(&mut self, name: Option<Text>) {
        let policy = self.policy.as_deref();
        if policy.and_then(|policy| policy.moved_from.as_ref()) == name.as_ref() {
            return;
        }
        let policy = Policy {
            moved_from: name,
            ..policy.cloned().unwrap_or_default()
        };
        self.policy = Some(Box::new(policy)).filter(|policy| **policy != Policy::default());
    }
}

/// A resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceRow {
    /// Its stack.
    pub stack: StackId,
    /// Its name.
    pub name: Text,
    /// What it should be; `None`: it is in no template any more.
    pub desired: Option<DesiredRow>,
    /// The policy for what is left of a resource that is no longer desired.
    pub last_policy: Option<Box<Policy>>,
    /// What the desired definition requires, without repetition, in id order.
    pub requires: Box<[ResourceId]>,
    /// The fingerprint for which the provider demanded a replacement.
    pub replacing: Option<Box<Digest>>,
    /// The instance that went before its successor was made; `None` again once that is settled.
    pub predecessor: Option<Box<Predecessor>>,
    /// The object that it takes over instead of making one; `None` again once it has one.
    pub import: Option<Box<Existing>>,
    /// Where it waits, or will wait, for somebody to let it go on.
    pub hooks: Option<Box<HookRow>>,
}

/// The hooks of a resource since the last change of its stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HookRow {
    /// Those that nobody has cleared yet.
    pub due: Hooks,
    /// The one at which it waits.
    pub at: Option<Hook>,
}

/// An instance that was deleted so that its successor could be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Predecessor {
    /// The definition that it was made by.
    pub definition: Digest,
    /// What the type of that can do.
    pub traits: TypeTraits,
    /// Why its successor can't be made, once that is certain.
    pub failure: Option<Text>,
    /// Its definition is to be made again, since the desired one could not be after so many attempts.
    pub put_back_after: Option<u32>,
}

/// What is known of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Observed {
    /// Nothing is there.
    Absent,
    /// Something may be there.
    Unknown,
    /// It is there.
    Present {
        /// And well.
        healthy: bool,
    },
}

/// What an instance is to its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The one that counts.
    Current,
    /// It waits to be deleted.
    Deposed {
        /// Log index of its deposing: the newest is taken back first.
        since: u64,
        /// It goes before its successor is made.
        before_successor: bool,
    },
}

/// The right and duty of one engine to do one thing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignmentRow {
    /// Who.
    pub engine: EngineRef,
    /// The fencing token.
    pub token: Token,
    /// What.
    pub action: Action,
    /// The definition aimed at (create, update), made by (delete), or looked for.
    pub definition: Digest,
    /// The call must not run after this state time. Milliseconds.
    pub not_after_ms: u64,
    /// Chunk number within the entry, and place in the chunk.
    pub chunk: Option<(u32, u32)>,
    /// Its engine's lease ended before it reported: it is not in flight, but a late report counts as
    /// long as no newer assignment is given.
    pub lost: bool,
    /// State time of the assignment. Milliseconds.
    pub since_ms: u64,
    /// What the instance required before; it does again if the assignment is declined.
    pub requires_before: Box<[InstanceId]>,
    /// What it requires if all goes well. While the action runs, it is both.
    pub requires_after: Box<[InstanceId]>,
    /// This delete is the instance's first: declining it makes the instance wanted again.
    pub first_delete: bool,
    /// Instances that required this one until its delete-first deletion began.
    pub cut: Box<[InstanceId]>,
}

/// The effect that is under way, over all attempts at it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectRow {
    /// The idempotency key's last part: log index of the first assignment of this effect.
    pub key: u64,
    /// What kind.
    pub action: Action,
    /// The definition aimed at.
    pub definition: Digest,
    /// The fingerprint aimed at; `None`: not known (yet).
    pub aim: Option<Digest>,
    /// After this state time no call of it runs any more. Milliseconds.
    pub not_after_ms: u64,
    /// An attempt ended without a verdict: it may have been carried out.
    pub in_doubt: bool,
    /// A look has seen nothing.
    pub seen_absent: bool,
    /// The host that it was last called from, if only engines there can tell how the call ends.
    pub host: Option<Text>,
}

/// Drift that waits for something: to be healed by the next change, or only told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportedDrift {
    /// It is not there.
    Vanished,
    /// It differs.
    Changed,
    /// It is not well.
    Unhealthy,
    /// A person says that it is not well: the stack's next change replaces it.
    Marked,
    /// The same, and it is to be replaced as soon as what it requires is settled.
    Replaced,
}

impl ReportedDrift {
    /// Whether a person said so: no provider knows better.
    pub fn is_mark(self) -> bool {
        matches!(self, ReportedDrift::Marked | ReportedDrift::Replaced)
    }
}

/// A value that an instance offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// The attribute; `None`: the reference id.
    pub name: Option<Text>,
    /// The value's digest.
    pub digest: Digest,
}

/// An instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceRow {
    /// Its resource.
    pub resource: ResourceId,
    /// What it is to it.
    pub role: Role,
    /// The instance id that its object is tagged with: its own, but for late finds.
    pub origin: InstanceId,
    /// What its type can do.
    pub traits: TypeTraits,
    /// Where it lives, if host-bound.
    pub host: Option<Text>,
    /// The provider's id for it.
    pub physical_id: Option<Text>,
    /// Where `physical_id` is unique.
    pub id_scope: IdScope,
    /// The definition that it was last made (or is being made) from.
    pub definition: Digest,
    /// What it was last made to match; `None`: it must be updated.
    pub fingerprint: Option<Digest>,
    /// What it offers.
    pub outputs: Box<[Output]>,
    /// The instances it was built on, in id order.
    pub requires: Box<[InstanceId]>,
    /// What is known of it.
    pub observed: Observed,
    /// A provider has seen it.
    pub seen_present: bool,
    /// Its deletion was begun; there is no way back.
    pub delete_begun: bool,
    /// Its create failed half-way, or it is a late find: it can't be kept.
    pub condemned: bool,
    /// A call on it may have been lost at some time.
    pub lost_once: bool,
    /// Its provider can't look; a person decides.
    pub on_hold: bool,
    /// Drift that is only told.
    pub drift: Option<ReportedDrift>,
    /// It was marked, and a person has said since its last action that it is well.
    pub said_well: bool,
    /// Something that it stands on makes way for a successor, which it could not be changed to refer to.
    pub replaced_along: bool,
    /// Its one assignment.
    pub assignment: Option<Box<AssignmentRow>>,
    /// The effect under way.
    pub effect: Option<Box<EffectRow>>,
    /// It ends with a signal.
    pub awaits: Option<Box<AwaitsRow>>,
    /// Log index of the last entry that assigned, judged or changed it.
    pub last_change: u64,
    /// Wall time at which it was first known to be there. Seconds since 1970; 0: not known.
    pub made_s: u32,
    /// Wall time of its last update. Seconds since 1970; 0: none, or not known.
    pub updated_s: u32,
}

/// An action that is over for its engine, and comes to its end with a signal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwaitsRow {
    /// What the instance will match then.
    pub fingerprint: Digest,
    /// Whose signals count, in id order.
    pub sources: Box<[InstanceId]>,
    /// Signals of entries up to this log index were looked at.
    pub known: u64,
    /// It ends at this state time without them; `None`: not by itself. Milliseconds.
    pub until_ms: Option<u64>,
    /// What was begun.
    pub action: Action,
}

/// A signal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignalRow {
    /// Log index of its entry.
    pub index: u64,
    /// Wall time of its entry. Milliseconds since 1970.
    pub wall_ms: u64,
    /// What was told (not kept in memory).
    pub body: Bytes,
}

/// A value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeRow {
    /// Its digest.
    pub digest: Digest,
    /// Its canonical bytes.
    pub bytes: Bytes,
    /// Masked when shown.
    pub sensitive: bool,
}

/// Failures, and what follows from them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TroubleRow {
    /// Attempts that failed.
    pub attempts: u32,
    /// The last one's class.
    pub class: ErrorClass,
    /// Not tried again before this state time. Milliseconds.
    pub not_before_ms: u64,
    /// Not tried again at all until something changes.
    pub failed: bool,
    /// The instance that holds the name it needs.
    pub holder: Option<InstanceId>,
    /// The last failure's words (not kept in memory).
    pub message: Text,
}

/// A definition without policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefinitionRow {
    /// The type.
    pub type_name: Text,
    /// What it refers to.
    pub references: Box<[Reference]>,
    /// Opaque (not kept in memory).
    pub body: Bytes,
}

/// What a change replaced in the stack as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionRow {
    /// The head before.
    pub head: Option<Digest>,
    /// The parameters before.
    pub parameters: Option<Digest>,
    /// The options before.
    pub options: StackOptions,
    /// Wall time of the change. Milliseconds since 1970.
    pub wall_ms: u64,
    /// The revision that this one put back, if it was a rollback.
    pub rollback_to: Option<Revision>,
    /// Who made the change, in the client's words.
    pub by: Option<Text>,
    /// The trace that their request is a part of, as a `traceparent`: whoever carries the change out goes on with it.
    pub trace: Option<Text>,
}

/// A staged change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageRow {
    /// Parts taken.
    pub parts: u32,
    /// Items taken.
    pub items: u32,
    /// Items before this position have been taken in, or dropped; their rows may still be there.
    pub done: u32,
    /// It is dropped at this state time unless committed; `None`: it is committed. Milliseconds.
    pub expires_ms: Option<u64>,
}

/// One item of a staged change; its bytes are rows of their own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StagedRow {
    /// The resource's name.
    pub name: Text,
    /// What it is to be; `None`: it is to be removed.
    pub desired: Option<DesiredRow>,
}

/// What a forgotten instance was, for a late physical id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TombstoneRow {
    /// Its stack.
    pub stack: StackId,
    /// Its stack's namespace.
    pub namespace: Text,
    /// Its stack's name.
    pub stack_name: Text,
    /// Its resource's name.
    pub resource: Text,
    /// Its definition.
    pub definition: Digest,
    /// What its type can do.
    pub traits: TypeTraits,
    /// Where it lived.
    pub host: Option<Text>,
    /// The token of its last assignment.
    pub token: Token,
    /// Wall time of its forgetting. Milliseconds since 1970.
    pub wall_ms: u64,
    /// What was left in the world on purpose: hearing of it late is no reason to delete it.
    pub retained: Option<Text>,
}
