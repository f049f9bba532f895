//! The in-memory state of a stack, including its counters and work lists.

use crate::missing::MissingCounts;
use crate::order::OrderIndex;
use crate::phase::PhaseCounts;
use crate::resource::WorkKind;
use crate::work::Work;
use crate::{DeclaredCounts, DenseMap, Slot};
use anneal_model::id::{InstanceId, ResourceId, RetrySubject, Revision, Text};
use anneal_model::outcome::StackBlocker;
use anneal_model::row::{DesiredRow, PendingStep, RevisionRow, StackRow, StopReason};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub struct Stack {
    pub row: StackRow,
    pub names: DenseMap<Text, ResourceId>,
    pub counts: PhaseCounts,
    /// Resource counts of the latest revision, including queued changes.
    pub declared: DeclaredCounts,
    /// Number of resources with a desired definition, excluding queued changes.
    pub desired: u64,
    /// Desired resources that are protected.
    pub protected: BTreeSet<ResourceId>,
    /// Desired resources with hooks or `always_update`, which must be processed each time the stack
    /// is submitted.
    pub hooked: BTreeSet<ResourceId>,
    /// Number of obsolete instances.
    pub unwanted: u64,
    /// Instances that must be deleted before a new object can be created. These deletes do not wait
    /// for dependents to stop using the instance. Excludes objects that are never deleted, such as
    /// retained objects.
    pub early_deletes: BTreeSet<InstanceId>,
    pub order: OrderIndex,
    /// Number of instances with an action in flight.
    pub running: u64,
    /// Work that can start now, with the index of its `Lane`.
    pub ready: BTreeMap<Work, u32>,
    /// Work that is scheduled for later, ordered by start time.
    pub later: BTreeSet<(u64, Work)>,
    pub lanes: Vec<Lane>,
    /// Resources and instances that have failed at least once since their last success.
    pub retrying: BTreeSet<RetrySubject>,
    /// Resources that have fallen back to their previous definition after a failed replacement.
    pub fallbacks: BTreeSet<ResourceId>,
    /// Instances with reported but unrepaired drift, a mark or a pending replacement.
    pub drifted: BTreeSet<InstanceId>,
    /// The members of `drifted` that only await their replacement.
    pub pending_replacements: BTreeSet<InstanceId>,
    /// The stack's share of `State::missing`.
    pub missing: MissingCounts,
    /// Instances with an action that needs approval.
    pub held: BTreeSet<InstanceId>,
    /// The number of resources that have become unsettled and have not yet notified all their
    /// dependents.
    pub unsettling: usize,
    /// Resources that will be marked as up to date (settled) once the stack has delivered all
    /// pending change notifications.
    ///
    /// When a resource settles, its instance starts to depend on the new instances of its
    /// dependencies. Settling earlier could create a dependency cycle between instances.
    pub deferred_settles: BTreeSet<ResourceId>,
    /// Resources whose retained instances can be forgotten once `row.deferred_instances` is empty.
    pub deferred_retentions: BTreeSet<ResourceId>,
    /// Number of the stack's instances on each host.
    pub hosts: BTreeMap<Text, u64>,
    /// Declared renames, as `(previous name, renamed resource)`.
    pub moved: BTreeSet<(Text, ResourceId)>,
    /// The resources that use each parameter, as `(parameter name, resource)`.
    pub parameter_users: BTreeSet<(Text, ResourceId)>,
    pub history: BTreeMap<Revision, UndoRecord>,
    /// Rollback data of expired revisions whose rows have not been removed yet.
    pub expired_history: BTreeMap<Revision, UndoItems>,
    /// Whether the stack was converged after the last log entry that affected the stack.
    pub converged: bool,
}

/// Counts the ready and scheduled actions that have the same resource type and host, and can
/// therefore run on the same engines.
#[derive(Clone, Debug)]
pub struct Lane {
    pub type_name: Text,
    pub host: Option<Text>,
    pub count: u64,
    /// The portion of `count` that has failed too many times and is waiting for a retry
    /// (`Slot::FailedRetry`).
    pub failed: u64,
}

/// The state as it was before a revision, used for rollback.
#[derive(Clone, Debug)]
pub struct UndoRecord {
    pub row: RevisionRow,
    pub items: UndoItems,
}

/// The previous desired state of each resource that a revision changed.
pub type UndoItems = DenseMap<Text, Option<Box<DesiredRow>>>;

impl Stack {
    pub fn new(row: StackRow) -> Stack {
        Stack {
            order: OrderIndex::new(row.planned_steps()),
            row,
            names: DenseMap::default(),
            counts: PhaseCounts::default(),
            declared: DeclaredCounts::default(),
            desired: 0,
            protected: BTreeSet::new(),
            hooked: BTreeSet::new(),
            unwanted: 0,
            early_deletes: BTreeSet::new(),
            running: 0,
            ready: BTreeMap::new(),
            later: BTreeSet::new(),
            lanes: Vec::new(),
            retrying: BTreeSet::new(),
            fallbacks: BTreeSet::new(),
            drifted: BTreeSet::new(),
            pending_replacements: BTreeSet::new(),
            missing: MissingCounts::default(),
            held: BTreeSet::new(),
            unsettling: 0,
            deferred_settles: BTreeSet::new(),
            deferred_retentions: BTreeSet::new(),
            hosts: BTreeMap::new(),
            moved: BTreeSet::new(),
            parameter_users: BTreeSet::new(),
            history: BTreeMap::new(),
            expired_history: BTreeMap::new(),
            converged: false,
        }
    }

    /// Returns whether the stack has work that continues in later log entries: applying a queued
    /// change, notifying the dependents of changed resources, or examining deferred work.
    pub fn has_pending_changes(&self) -> bool {
        !self.row.queue.is_empty()
            || !self.row.unsettling.is_empty()
            || !self.row.settling.is_empty()
            || self.row.has_deferrals()
    }

    /// Returns whether `resource` is being abandoned: removed from the state with its objects left
    /// in place.
    ///
    /// A stack is abandoned in batches, in name order. The result is `false` until a batch has
    /// reached `resource`.
    pub fn abandons(&self, resource: &Text) -> bool {
        let newest_first = self.row.queue.iter().rev();
        let mut clears = newest_first.filter_map(|pending| match pending {
            PendingStep::RemoveAll { after, .. } => Some(after),
            _ => None,
        });
        let is_reached =
            |after: &Option<Text>| after.as_ref().is_some_and(|after| resource <= after);
        self.row.abandoning && clears.next().is_none_or(is_reached)
    }

    /// Returns the reason the stack cannot start any action, if any.
    pub fn blocker(&self) -> Option<StackBlocker> {
        if self.has_pending_changes() {
            return Some(StackBlocker::ChangePending);
        }
        if self.row.paused {
            return Some(StackBlocker::Paused);
        }
        match self.row.stop? {
            StopReason::Halted => Some(StackBlocker::Halted),
            StopReason::TimedOut => Some(StackBlocker::TimedOut),
            StopReason::RollbackDue => Some(StackBlocker::RollbackDue),
        }
    }

    /// Returns whether the stack has no ready or scheduled work.
    pub fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.later.is_empty()
    }

    /// Returns the index of the `Lane` that counts the work for this type and host, creating it if
    /// necessary. A stack has only one lane per type and host, so the list is short enough for a
    /// linear search.
    pub fn lane(&mut self, type_name: &Text, host: Option<&Text>) -> u32 {
        let same = |lane: &Lane| lane.type_name == *type_name && lane.host.as_ref() == host;
        let position = self.lanes.iter().position(same).unwrap_or_else(|| {
            self.lanes.push(Lane {
                type_name: type_name.clone(),
                host: host.cloned(),
                count: 0,
                failed: 0,
            });
            self.lanes.len() - 1
        });
        position as u32
    }

    /// Adds work to the ready or scheduled list. Returns the resource type if the stack had no
    /// other work of that type.
    pub fn add_work(&mut self, slot: Slot, work: impl Fn(WorkKind) -> Work) -> Option<Text> {
        let lane = match slot {
            Slot::None => return None,
            Slot::Ready(kind, lane) => {
                self.ready.insert(work(kind), lane);
                lane
            }
            Slot::Later(kind, from_ms, lane) | Slot::FailedRetry(kind, from_ms, lane) => {
                self.later.insert((from_ms, work(kind)));
                self.lanes[lane as usize].failed +=
                    u64::from(matches!(slot, Slot::FailedRetry(..)));
                lane
            }
        };
        let first = self.type_if_idle(lane);
        self.lanes[lane as usize].count += 1;
        first
    }

    /// Removes work from the ready or scheduled list. Returns the resource type if the stack has no
    /// more work of that type.
    pub fn remove_work(&mut self, slot: Slot, work: impl Fn(WorkKind) -> Work) -> Option<Text> {
        let lane = match slot {
            Slot::None => return None,
            Slot::Ready(kind, lane) => {
                self.ready.remove(&work(kind));
                lane
            }
            Slot::Later(kind, from_ms, lane) | Slot::FailedRetry(kind, from_ms, lane) => {
                self.later.remove(&(from_ms, work(kind)));
                self.lanes[lane as usize].failed -=
                    u64::from(matches!(slot, Slot::FailedRetry(..)));
                lane
            }
        };
        self.lanes[lane as usize].count -= 1;
        self.type_if_idle(lane)
    }

    /// Returns the resource type of `lane` if the stack has no ready or scheduled work of that type
    /// on any host.
    fn type_if_idle(&self, lane: u32) -> Option<Text> {
        let Lane {
            type_name, count, ..
        } = &self.lanes[lane as usize];
        let mut same = self
            .lanes
            .iter()
            .filter(|other| other.type_name == *type_name);
        let has_work = *count > 0 || same.any(|lane| lane.count > 0);
        (!has_work).then(|| type_name.clone())
    }

    /// Returns whether every desired resource is settled and no changes are pending.
    pub fn settled(&self) -> bool {
        !self.has_pending_changes() && self.counts.settled == self.desired
    }
}
