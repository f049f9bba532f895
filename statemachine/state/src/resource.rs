//! The in-memory state of a resource.

use crate::phase::Phase;
use anneal_model::collections::{SharedDefault, Sparse, sparse_fields};
use anneal_model::command::{ErrorClass, Policy, TypeTraits};
use anneal_model::digest::Digest;
use anneal_model::id::{InstanceId, ResourceId, Text};
use anneal_model::row::{DesiredRow, Predecessor, ResourceRow, RetryRow};

#[derive(Clone, Debug)]
pub struct Resource {
    pub row: ResourceRow,
    pub current: Option<InstanceId>,
    /// Number of dependencies that are not settled.
    pub unsettled: u32,
    pub settled: bool,
    /// `None` if the resource has no definition and no instances, and is therefore not counted.
    pub phase: Option<Phase>,
    /// Set while the resource is queued for evaluation in the current log entry.
    pub queued: bool,
    pub activity: Sparse<ResourceActivity>,
}

/// The fields of a [`Resource`] that are used only while work is pending. They are stored
/// separately, so that a resource of a converged stack allocates nothing for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceActivity {
    /// Replaced instances that await deletion, oldest first, as `(log index of the replacement,
    /// instance)`.
    deposed: Vec<(u64, InstanceId)>,
    pub retry_state: Option<Box<RetryState>>,
    /// Records which of the stack's work lists holds this resource's create or update: the ready
    /// list, the list of work scheduled for later, or neither.
    pub slot: Slot,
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
pub struct DependentRange {
    pub after: ResourceId,
    pub through: ResourceId,
}

impl DependentRange {
    pub fn contains(self, dependent: ResourceId) -> bool {
        self.after < dependent && dependent <= self.through
    }
}

/// Records whether an action is in its stack's `ready` list, in its `later` list, or in neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Slot {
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
    pub fn is_awaited(self) -> bool {
        !matches!(self, Slot::None | Slot::FailedRetry(..))
    }
}

/// The kind of work in a [`Slot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkKind {
    Apply,
    Probe,
    Delete,
}

/// In-memory retry state: a `RetryRow` without the error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryState {
    pub attempts: u32,
    pub class: ErrorClass,
    pub not_before_ms: u64,
    pub failed: bool,
    pub holder: Option<InstanceId>,
}

impl RetryState {
    /// Returns whether the action has ended until a user asks for it again.
    pub fn is_final(&self) -> bool {
        self.class == ErrorClass::Final
    }

    pub fn from_row(row: &RetryRow) -> RetryState {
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
    pub fn new(row: ResourceRow) -> Resource {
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
    pub fn deposed(&self) -> impl DoubleEndedIterator<Item = InstanceId> {
        self.deposed.iter().map(|(_, id)| *id)
    }

    #[inline]
    pub fn has_deposed(&self) -> bool {
        !self.deposed.is_empty()
    }

    pub fn depose(&mut self, since: u64, id: InstanceId) {
        self.activity.edit(|activity| {
            activity.deposed.push((since, id));
            activity.deposed.sort();
        });
    }

    pub fn undepose(&mut self, id: InstanceId) {
        self.activity
            .edit(|activity| activity.deposed.retain(|(_, other)| *other != id));
    }

    #[inline]
    pub fn desired(&self) -> Option<&DesiredRow> {
        self.row.desired.as_ref()
    }

    /// Returns the definition to apply, or `None` if the resource should not exist. If the resource
    /// has reverted to its previous definition after a failed replacement, returns the previous
    /// definition.
    #[inline]
    pub fn definition(&self) -> Option<Digest> {
        let desired = self.row.desired.as_ref()?.definition?;
        Some(
            self.fallback()
                .map_or(desired, |previous| previous.definition),
        )
    }

    /// Returns the type traits of the definition to apply.
    #[inline]
    pub fn traits(&self) -> TypeTraits {
        let desired = self.row.desired.as_ref().map(|desired| desired.traits);
        let previous = self.fallback().map(|previous| previous.traits);
        previous.or(desired).unwrap_or_default()
    }

    /// Returns the record of the previous definition, if the resource has reverted to that
    /// definition after a failed replacement.
    #[inline]
    pub fn fallback(&self) -> Option<&Predecessor> {
        let predecessor = self.row.predecessor.as_deref();
        predecessor.filter(|previous| previous.fallback_after.is_some())
    }

    /// Returns the resource's previous name, if the resource is enabled and declares a move.
    pub fn moved_from(&self) -> Option<&Text> {
        let desired = self
            .desired()
            .filter(|desired| desired.definition.is_some())?;
        desired.policy.as_deref()?.moved_from.as_ref()
    }

    /// Returns the resource's policy, or its last declared policy if the resource was removed.
    /// `None` means the default policy.
    #[inline]
    pub fn policy(&self) -> Option<&Policy> {
        match self.desired() {
            Some(desired) if desired.definition.is_some() => desired.policy.as_deref(),
            _ => self.row.last_policy.as_deref(),
        }
    }
}
