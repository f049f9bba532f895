//! Events that record what happened to a stack or to the cluster. The node is responsible for
//! storing and expiring them, keyed by stack, log index and ordinal.

use crate::command::StackAction;
use crate::id::{InstanceId, ResourceId, Revision, StackId, Text};
use crate::message::{Message, stored};
use crate::row::StackActionResult;
use std::fmt;

/// An event in the history of a stack or of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Index of the log entry that produced the event.
    pub index: u64,
    /// Zero-based position among the entry's events.
    pub ordinal: u32,
    /// Wall time of the entry, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The affected stack, or `None` for a cluster event.
    pub stack: Option<StackId>,
    /// The id and name of the affected resource, if any.
    pub resource: Option<(ResourceId, Text)>,
    /// The affected instance, if any.
    pub instance: Option<InstanceId>,
    /// The instance's physical id at the time of the event. After a deletion, this is the only
    /// record of the id.
    pub physical_id: Option<Text>,
    /// When the action started, if this event marks the end of an action.
    pub action_start: Option<ActionStart>,
    /// The stack's latest revision at the time of the event.
    pub revision: Revision,
    pub kind: EventKind,
    /// The message in its storage encoding, which is not meant for display. Use [`Event::message`]
    /// to decode it.
    pub text: String,
    /// The stack action that this event starts or ends, and its result (`None` at the start). If
    /// the event reports that a resource failed or is waiting for a signal, this is the action that
    /// was attempted.
    pub action: Option<(StackAction, Option<StackActionResult>)>,
}

impl Event {
    /// Decodes the event's message.
    pub fn message(&self) -> Message {
        stored::decode(self.kind, &self.text)
    }
}

/// When an action on an instance started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActionStart {
    /// Log index of the action's first assignment, or 0 if an earlier event already reported the
    /// start.
    pub index: u64,
    /// Wall time of the latest assignment, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $word:literal,)*) => {
        /// The type of an [`Event`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum EventKind {
            $($(#[$doc])* $name,)*
        }

        impl EventKind {
            /// All event kinds.
            pub const ALL: &'static [EventKind] = &[$(EventKind::$name,)*];

            /// Returns the kind's name as shown in listings.
            pub fn word(self) -> &'static str {
                match self {
                    $(EventKind::$name => $word,)*
                }
            }
        }
    };
}

kinds! {
    /// A new revision was created.
    Revised = "revised",
    /// The stack was resubmitted without changes, which resets its failures.
    Unchanged = "unchanged",
    /// The stack was paused.
    Paused = "paused",
    /// The stack was resumed.
    Resumed = "resumed",
    /// The stack's current action was cancelled.
    Cancelled = "cancelled",
    /// Deletion of the stack has started.
    Deleting = "deleting",
    /// The stack was deleted.
    Deleted = "deleted",
    /// The stack reached its desired state.
    Converged = "converged",
    /// The stack cannot make further progress.
    Stuck = "stuck",
    /// The stack was halted by a failure, timed out, or is about to be rolled back.
    Halted = "halted",
    /// A resource was created.
    Created = "created",
    /// A resource was updated.
    Updated = "updated",
    /// An instance was deleted.
    InstanceDeleted = "instance_deleted",
    /// An instance is being replaced.
    Replacing = "replacing",
    /// An earlier instance or definition was restored, or an instance moved to a renamed resource.
    Restored = "taken_back",
    /// An action failed and will be retried.
    Retrying = "retrying",
    /// An action failed and has exhausted its attempts.
    Failed = "failed",
    /// The result of an action is unknown, or its engine was lost.
    Unknown = "unknown",
    /// A probe finished.
    Looked = "looked",
    /// An instance is on hold until an operator resolves its state.
    OnHold = "on_hold",
    /// An operator retried, resolved or imported a resource.
    Resolved = "resolved",
    /// An engine declined an assignment.
    Declined = "declined",
    /// An instance's object no longer exists.
    Gone = "gone",
    /// An instance was removed from the state without deleting its object.
    Forgotten = "forgotten",
    /// A physical id from a late report was recorded.
    IdKept = "id_kept",
    /// An instance's drift status changed.
    Drifted = "drifted",
    /// An instance received a signal.
    Signalled = "signalled",
    /// An action is waiting for a signal.
    AwaitsSignal = "awaits_signal",
    /// A resource is waiting at a hook.
    AtHook = "at_hook",
    /// A hook was cleared.
    HookCleared = "hook_cleared",
    /// An engine registered or was undrained.
    EngineRegistered = "engine_registered",
    /// An engine's lease expired.
    EngineExpired = "engine_expired",
    /// An engine stopped accepting new work.
    EngineDraining = "engine_draining",
    /// A host was declared permanently gone.
    HostForgotten = "host_forgotten",
    /// A drift check of the stack started.
    Checking = "checking",
    /// A drift check of the stack finished.
    Checked = "checked",
    /// A snapshot of the stack was taken.
    SnapshotTaken = "snapshot_taken",
}

impl EventKind {
    /// Returns whether an event of this kind can start or end a stack action.
    pub(crate) fn carries_stack_action(self) -> bool {
        use EventKind::{
            Checked, Checking, Converged, Deleted, Revised, SnapshotTaken, Stuck, Unchanged,
        };
        matches!(
            self,
            Revised | Unchanged | Converged | Deleted | Stuck | Checking | Checked | SnapshotTaken
        ) || self.may_fail_stack_action()
    }

    /// Returns whether an event of this kind can end an action on an instance.
    pub(crate) fn ends_instance_action(self) -> bool {
        use EventKind::{AwaitsSignal, Created, Failed, InstanceDeleted, Updated};
        matches!(
            self,
            Created | Updated | InstanceDeleted | Failed | AwaitsSignal
        )
    }

    /// Returns whether an event of this kind marks a stack action that is still in progress as
    /// failed.
    pub(crate) fn may_fail_stack_action(self) -> bool {
        matches!(self, EventKind::Halted | EventKind::Cancelled)
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
