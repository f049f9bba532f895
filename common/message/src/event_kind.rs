//! The kinds of events, with the names that the API and storage use for them.

use std::fmt;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $word:literal,)*) => {
        /// The type of an event.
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
    /// An engine reported a result after its assignment had ended. Only the physical id was
    /// recorded.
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
    /// An action is held until an operator approves.
    ApprovalRequired = "approval_required",
    /// An operator approved a held action.
    Approved = "approved",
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
    /// Drift checks cannot read some of the stack's objects.
    CheckFailing = "check_failing",
    /// Drift checks can read all of the stack's objects again.
    CheckRecovered = "check_recovered",
}

impl EventKind {
    /// Returns whether an event of this kind can mark the start or end of an operation on a whole
    /// stack, such as an update.
    pub fn carries_stack_action(self) -> bool {
        use EventKind::{
            Checked, Checking, Converged, Deleted, Revised, SnapshotTaken, Stuck, Unchanged,
        };
        matches!(
            self,
            Revised | Unchanged | Converged | Deleted | Stuck | Checking | Checked | SnapshotTaken
        ) || self.may_fail_stack_action()
    }

    /// Returns whether an event of this kind can end an action on an instance.
    pub fn ends_instance_action(self) -> bool {
        use EventKind::{AwaitsSignal, Created, Failed, InstanceDeleted, Updated};
        matches!(
            self,
            Created | Updated | InstanceDeleted | Failed | AwaitsSignal
        )
    }

    /// Returns whether an event of this kind causes the running stack operation to fail.
    pub fn may_fail_stack_action(self) -> bool {
        matches!(self, EventKind::Halted | EventKind::Cancelled)
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
