//! Data that engines report: results of assigned actions and observations from drift checks.

use super::ReportedScope;
use crate::digest::{Digest, Input};
use crate::id::{EngineRef, InstanceId, Text, Token};
use bytes::Bytes;

/// The result of an assigned action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportItem {
    pub instance: InstanceId,
    /// The assignment's fencing token.
    pub token: Token,
    /// The engine that performed the action.
    pub engine: EngineRef,
    pub result: ActionResult,
    /// The scope in which the physical id in `result` is unique.
    pub id_scope: ReportedScope,
}

/// The value of one attribute of an object, which other resources can reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The attribute name, or `None` for the value that `get_resource` returns.
    pub name: Option<Text>,
    /// Digest of `bytes`. See [`crate::digest::value_digest`].
    pub digest: Digest,
    /// The value in canonical encoding.
    pub bytes: Bytes,
    /// Whether the value must be redacted in output.
    pub sensitive: bool,
}

/// The state of an object after a successful action, or as found by a probe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedObject {
    /// The provider's id for the object. `None` keeps the stored id.
    pub physical_id: Option<Text>,
    /// All attribute values of the object, plus the value that `get_resource` returns. These
    /// replace the stored values.
    pub values: Vec<Value>,
    /// Private provider data. `None` keeps the stored data.
    pub private: Option<Bytes>,
    /// The evaluated properties that were applied. `None` keeps the stored properties.
    pub properties: Option<Bytes>,
    /// For each reference in the definition, the digest of the value that the engine used. The
    /// state machine computes the instance's fingerprint from these digests.
    pub inputs: Vec<Input>,
    /// Set if the object exists but is unhealthy. The resource has then not reached its desired
    /// state.
    pub unhealthy: bool,
    /// Set if the create may have taken over an existing object.
    pub may_be_adopted: bool,
    /// A note for the user about an otherwise successful action.
    pub remark: Option<Text>,
    /// Set if the action is not complete until the resource receives a signal. Only types without
    /// an external object may set this field, because their instances never need a probe.
    pub signal_wait: Option<SignalWait>,
}

/// Indicates that the engine has finished an action but the resource must still wait for a signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignalWait {
    /// Maximum wait, in milliseconds. If `None`, only the stack's timeout applies.
    pub timeout_ms: Option<u64>,
    /// Whether a signal sent to the stack as a whole, rather than to this instance, also resumes
    /// the action.
    pub reads_inbox: bool,
}

/// The category of a provider error, which determines the number of retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The error may clear up without intervention.
    Transient,
    /// A quota was exceeded.
    Quota,
    /// The request is invalid.
    Permanent,
    /// The object's name is already in use.
    Conflict,
    /// Not a real error: the action is waiting for an external condition and must be called again.
    /// Does not count towards the retry limit.
    Pending,
    /// Repeating the call may be unsafe, so the action ends until a user asks for it again.
    Final,
}

/// An action failure reported by the provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub class: ErrorClass,
    /// Set if the provider guarantees that the action had no effect. If neither this flag nor
    /// `partially_applied` is set, the instance becomes `Unknown`.
    pub before_effect: bool,
    /// Set if the provider knows that the action failed partway.
    pub partially_applied: bool,
    /// The provider's error message.
    pub message: Text,
    /// Minimum delay before the next attempt, in milliseconds.
    pub retry_after_ms: Option<u64>,
    /// The object's id, if known.
    pub physical_id: Option<Text>,
    /// The state of the object after the action failed partway. The provider may need this state to
    /// delete the object later.
    pub partial_object: Option<Box<PartialObject>>,
    /// Set if the object that a failed create left behind carries no proof of ownership, and so may
    /// have existed before.
    pub is_unproven: bool,
}

/// The known state of an object after an action failed partway.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartialObject {
    /// The attribute values that are known.
    pub values: Vec<Value>,
    /// Private provider data.
    pub private: Bytes,
}

/// The result of probing an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// No object was found.
    Absent,
    /// The object exists and is in the state that the interrupted action was meant to produce.
    MatchesTarget(ReportedObject),
    /// The object exists, but is not in the state that the interrupted action was meant to produce.
    Differs(ReportedObject),
    /// The provider cannot determine the object's state.
    Inconclusive {
        message: Text,
        /// The ids of objects that an operator may want to check. Empty before feature level 4.
        candidates: Vec<Text>,
    },
    /// What is known about a create that may be replaced. Also the result of such a create itself,
    /// if a shutdown has stopped it. Needs feature level 5.
    LostCreate(LostCreate),
}

/// The provider's proof about a lost create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LostCreate {
    /// The lost call has made this object, and may not have finished it.
    Created(ReportedObject),
    /// No object has the identity that the create would have used.
    Absent,
    /// A server-side filter for the create's token has found nothing, but may lag behind.
    NotListed,
    /// The create is safe to repeat. Its object may be older than the create.
    Repeatable,
}

/// The result of an action, as reported by an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionResult {
    /// The action succeeded.
    Done(ReportedObject),
    /// The object cannot be updated in place and was left unchanged.
    NeedsReplace {
        /// Describes the properties that force the replacement.
        reason: Text,
        /// Set if only drift, and no edit by the user, makes the replacement necessary. Submitting
        /// a template does not count as approving such a replacement.
        is_repair: bool,
        /// Set if the user's edit alone requires the replacement. Pending drift may require a
        /// replacement too, but does not affect this flag.
        is_requested: bool,
        /// Set if the old and new objects might have the same name, in which case deleting the old
        /// one could destroy the new one.
        may_share_name: bool,
        /// Transitive dependents that, according to their providers, must also be replaced.
        cascade: Vec<InstanceId>,
    },
    /// The update would change the object, but has no permit to do so. The object was left unchanged.
    NeedsPermit {
        /// Describes the properties that would change.
        reason: Text,
    },
    /// The engine did not start the action.
    Declined { reason: Text },
    /// The provider reported an error.
    Failed(Failure),
    /// The outcome is unknown because the call timed out, was aborted or cancelled, or lost its
    /// connection.
    Indeterminate {
        message: Text,
        /// The id of the object that may exist, if known.
        physical_id: Option<Text>,
    },
    /// A probe finished.
    Probed(ProbeResult),
    /// An update or delete found that the object no longer exists.
    Gone,
    /// A create failed because the requested name is taken by an object that this instance does not
    /// own.
    Conflict {
        /// The provider's error message.
        message: Text,
        /// The physical id of the conflicting object, if known.
        physical_id: Option<Text>,
    },
    /// Delivers a physical id that the engine learned too late, after the action's result was
    /// already reported or the action was considered lost.
    LatePhysicalId { physical_id: Text },
}

impl ActionResult {
    /// Returns the physical id of an object that exists, or may exist, for the instance.
    pub fn physical_id(&self) -> Option<&Text> {
        match self {
            Self::Done(ReportedObject { physical_id, .. })
            | Self::Failed(Failure { physical_id, .. })
            | Self::Indeterminate { physical_id, .. }
            | Self::Probed(
                ProbeResult::MatchesTarget(ReportedObject { physical_id, .. })
                | ProbeResult::Differs(ReportedObject { physical_id, .. }),
            ) => physical_id.as_ref(),
            Self::LatePhysicalId { physical_id } => Some(physical_id),
            // A late result must not put the object of a lost create to use.
            Self::Probed(ProbeResult::LostCreate(_))
            | Self::NeedsReplace { .. }
            | Self::NeedsPermit { .. }
            | Self::Declined { .. }
            | Self::Gone
            | Self::Conflict { .. }
            | Self::Probed(ProbeResult::Absent | ProbeResult::Inconclusive { .. }) => None,
        }
    }
}

/// The result of a drift check on an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriftObservation {
    /// The object matches its definition again. Clears drift that was reported but not repaired.
    InSync,
    /// The object no longer exists.
    Vanished,
    /// The object differs from its definition.
    Changed {
        /// Human-readable description of the differing properties.
        difference: Text,
    },
    /// The object exists but is unhealthy.
    Unhealthy { message: Text },
    /// Like `InSync`, but the provider computes other attributes than the stored attributes.
    NewAttributes,
}

/// A drift check result for a specific instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObserveItem {
    pub instance: InstanceId,
    /// The value of the instance's `last_change` log index when the drift check started. If that
    /// index has advanced since, the check's result is stale and is discarded.
    pub last_change: u64,
    pub observation: DriftObservation,
    /// A file that a repair would deploy, and that has changed since the object was applied. `None`
    /// before feature level 5.
    pub edited_file: Option<Text>,
}
