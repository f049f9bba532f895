//! A resource, and what follows for it from the rows. Knows nothing of the rules.

use crate::command::{ErrorClass, Policy, TypeTraits};
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, Text};
use crate::row::{DesiredRow, Predecessor, ResourceRow, TroubleRow};
use crate::state::phase::Phase;

#[derive(Clone, Debug)]
pub(crate) struct Resource {
    pub(crate) row: ResourceRow,
    pub(crate) current: Option<InstanceId>,
    /// With the log index of their deposing, oldest first.
    deposed: Vec<(u64, InstanceId)>,
    pub(crate) trouble: Option<Box<Trouble>>,
    /// How many of what it requires are not settled.
    pub(crate) unsettled: u32,
    pub(crate) settled: bool,
    /// `None`: it is not counted (nothing desired, nothing there).
    pub(crate) phase: Option<Phase>,
    /// It waits to be examined in this entry.
    pub(crate) queued: bool,
    /// Where its making stands with the dispatcher.
    pub(crate) slot: Slot,
}

/// Dependents beyond one id, up to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) after: ResourceId,
    pub(crate) through: ResourceId,
}

impl Span {
    pub(crate) fn contains(self, dependent: ResourceId) -> bool {
        self.after < dependent && dependent <= self.through
    }
}

/// How a piece of work is listed for the dispatcher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Slot {
    /// Not at all.
    #[default]
    None,
    /// Ready, in this lane of its stack.
    Ready(Job, u32),
    /// Ready from this state time (milliseconds) on, in this lane.
    Later(Job, u64, u32),
    /// The same, but it has failed: nobody waits for it.
    Behind(Job, u64, u32),
}

impl Slot {
    /// It is about to be done: others may wait for it.
    pub(crate) fn is_awaited(self) -> bool {
        !matches!(self, Slot::None | Slot::Behind(..))
    }
}

/// What the work in a slot is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    Make,
    Look,
    Delete,
}

/// A trouble row without its words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trouble {
    pub(crate) attempts: u32,
    pub(crate) class: ErrorClass,
    pub(crate) not_before_ms: u64,
    pub(crate) failed: bool,
    pub(crate) holder: Option<InstanceId>,
}

impl Trouble {
    pub(crate) fn of(row: &TroubleRow) -> Trouble {
        Trouble {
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
            deposed: Vec::new(),
            trouble: None,
            unsettled: 0,
            settled: false,
            phase: None,
            queued: false,
            slot: Slot::None,
        }
    }

    /// Oldest first.
    pub(crate) fn deposed(&self) -> impl DoubleEndedIterator<Item = InstanceId> {
        self.deposed.iter().map(|(_, id)| *id)
    }

    pub(crate) fn has_deposed(&self) -> bool {
        !self.deposed.is_empty()
    }

    pub(crate) fn depose(&mut self, since: u64, id: InstanceId) {
        self.deposed.push((since, id));
        self.deposed.sort();
    }

    pub(crate) fn undepose(&mut self, id: InstanceId) {
        self.deposed.retain(|(_, other)| *other != id);
    }

    pub(crate) fn desired(&self) -> Option<&DesiredRow> {
        self.row.desired.as_ref()
    }

    /// The definition to be made; `None`: it should not be. It is the desired one, unless that could not be made in place of
    /// an earlier one.
    pub(crate) fn definition(&self) -> Option<Digest> {
        let desired = self.row.desired.as_ref()?.definition?;
        Some(
            self.put_back()
                .map_or(desired, |earlier| earlier.definition),
        )
    }

    /// What the type of the definition to be made can do.
    pub(crate) fn traits(&self) -> TypeTraits {
        let desired = self.row.desired.as_ref().map(|desired| desired.traits);
        let earlier = self.put_back().map(|earlier| earlier.traits);
        earlier.or(desired).unwrap_or_default()
    }

    /// What was there before is made again, since the desired definition could not be.
    pub(crate) fn put_back(&self) -> Option<&Predecessor> {
        let predecessor = self.row.predecessor.as_deref();
        predecessor.filter(|earlier| earlier.put_back_after.is_some())
    }

    /// The name that it had before, if it should be.
    pub(crate) fn moved_from(&self) -> Option<&Text> {
        let desired = self
            .desired()
            .filter(|desired| desired.definition.is_some())?;
        desired.policy.as_deref()?.moved_from.as_ref()
    }

    /// How it, or what is left of it, is to be treated; `None`: in the default way.
    pub(crate) fn policy(&self) -> Option<&Policy> {
        match self.desired() {
            Some(desired) if desired.definition.is_some() => desired.policy.as_deref(),
            _ => self.row.last_policy.as_deref(),
        }
    }
}
