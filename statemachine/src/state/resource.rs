//! The in-memory state of a resource.

use crate::command::{ErrorClass, Policy, TypeTraits};
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, Text};
use crate::row::{DesiredRow, Predecessor, ResourceRow, RetryRow};
use crate::state::phase::Phase;
use anneal_collections::{SharedDefault, Sparse, sparse_fields};

#[derive(Clone, Debug)]
pub(crate) struct Resource {
    pub(crate) row: ResourceRow,
    pub(crate) current: Option<InstanceId>,
    /// Number of dependencies that are not settled.
    pub(crate) unsettled: u32,
    pub(crate) settled: bool,
    /// `None` if the resource has no definition and no instances, and is therefore not counted.
    pub(crate) phase: Option<Phase>,
    /// Set while the resource is queued for evaluation in the current log entry.
    pub(crate) queued: bool,
    pub(crate) activity: Sparse<ResourceActivity>,
}

/// The fields of a [`Resource`] that are used only while work is pending. They are stored
/// separately, so that a resource of a converged stack allocates nothing for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResourceActivity {
    /// Replaced instances that await deletion, oldest first, as `(log index of the replacement,
    /// instance)`.
    deposed: Vec<(u64, InstanceId)>,
    pub(crate) retry_state: Option<Box<RetryState>>,
    /// Records which of the stack's work lists holds this resource's create or update: the ready
    /// list, the list of work scheduled for later, or neither.
    pub(crate) slot: Slot,
}

sparse_fields!(Resource.activity: ResourceActivity);

impl SharedDefault for ResourceActivity {
    #[inline]
    fn shared_default() -> &'static Self {
        const {
            &ResourceActivity {
                deposed: Vec::new(),
                retry_state: None,
                slot: Slot::None,
            }
        }
    }
}

/// The dependents with ids in the range `(after, through]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DependentRange {
    pub(crate) after: ResourceId,
    pub(crate) through: ResourceId,
}

impl DependentRange {
    pub(crate) fn contains(self, dependent: ResourceId) -> bool {
        self.after < dependent && dependent <= self.through
    }
}

/// Records whether an action is in its stack's `ready` list, in its `later` list, or in neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Slot {
    /// The action is not in any work list.
    #[default]
    None,
    /// The action can start now. The `u32` is an index into `Stack::lanes`, which groups actions by
    /// resource type and host.
    Ready(WorkKind, u32),
    /// The action is scheduled for later. Holds its start time, in milliseconds on the state
    /// machine's clock, and the index of its `Lane`.
    Later(WorkKind, u64, u32),
    /// Like `Later`, but the action has failed often enough to be reported as failed. Retries
    /// continue at increasing intervals, and other work does not wait for them.
    FailedRetry(WorkKind, u64, u32),
}

impl Slot {
    /// Returns whether other work should wait for this action. `false` if the action is not
    /// scheduled, or has exhausted its attempts.
    pub(crate) fn is_awaited(self) -> bool {
        !matches!(self, Slot::None | Slot::FailedRetry(..))
    }
}

/// The kind of work in a [`Slot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkKind {
    Apply,
    Probe,
    Delete,
}

/// In-memory retry state: a `RetryRow` without the error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetryState {
    pub(crate) attempts: u32,
    pub(crate) class: ErrorClass,
    pub(crate) not_before_ms: u64,
    pub(crate) failed: bool,
    pub(crate) holder: Option<InstanceId>,
}

impl RetryState {
    /// Returns whether the action has ended until a user asks for it again.
    pub(crate) fn is_final(&self) -> bool {
        self.class == ErrorClass::Final
    }

    pub(crate) fn from_row(row: &RetryRow) -> RetryState {
        RetryState {
            attempts: row.attempts,
            class: row.class,
            not_before_ms: row.not_before_ms,
            failed: row.failed,
            holder: row.holder,
        }
    }
}

impl Resource {
    pub(crate) fn new(row: ResourceRow) -> Resource {
        Resource {
            row,
            current: None,
            unsettled: 0,
            settled: false,
            phase: None,
            queued: false,
            activity: Sparse::default(),
        }
    }

    /// Returns the deposed instances, oldest first.
    pub(crate) fn deposed(&self) -> impl DoubleEndedIterator<Item = InstanceId> {
        self.deposed.iter().map(|(_, id)| *id)
    }

    pub(crate) fn has_deposed(&self) -> bool {
        !self.deposed.is_empty()
    }

    pub(crate) fn depose(&mut self, since: u64, id: InstanceId) {
        self.activity.edit(|activity| {
            activity.deposed.push((since, id));
            activity.deposed.sort();
        });
    }

    pub(crate) fn undepose(&mut self, id: InstanceId) {
        self.activity
            .edit(|activity| activity.deposed.retain(|(_, other)| *other != id));
    }

    pub(crate) fn desired(&self) -> Option<&DesiredRow> {
        self.row.desired.as_ref()
    }

    /// Returns the definition to apply, or `None` if the resource should not exist. If the resource
    /// has reverted to its previous definition after a failed replacement, returns the previous
    /// definition.
    pub(crate) fn definition(&self) -> Option<Digest> {
        let desired = self.row.desired.as_ref()?.definition?;
        Some(
            self.fallback()
                .map_or(desired, |previous| previous.definition),
        )
    }

    /// Returns the type traits of the definition to apply.
    pub(crate) fn traits(&self) -> TypeTraits {
        let desired = self.row.desired.as_ref().map(|desired| desired.traits);
        let previous = self.fallback().map(|previous| previous.traits);
        previous.or(desired).unwrap_or_default()
    }

    /// Returns the record of the previous definition, if the resource has reverted to that
    /// definition after a failed replacement.
    pub(crate) fn fallback(&self) -> Option<&Predecessor> {
        let predecessor = self.row.predecessor.as_deref();
        predecessor.filter(|previous| previous.fallback_after.is_some())
    }

    /// Returns the resource's previous name, if the resource is enabled and declares a move.
    pub(crate) fn moved_from(&self) -> Option<&Text> {
        let desired = self
            .desired()
            .filter(|desired| desired.definition.is_some())?;
        desired.policy.as_deref()?.moved_from.as_ref()
    }

    /// Returns the resource's policy, or its last declared policy if the resource was removed.
    /// `None` means the default policy.
    pub(crate) fn policy(&self) -> Option<&Policy> {
        match self.desired() {
            Some(desired) if desired.definition.is_some() => desired.policy.as_deref(),
            _ => self.row.last_policy.as_deref(),
        }
    }
}
