//! A stack, its counts and its lists of ready work. Knows nothing of the rules.

use crate::id::{InstanceId, ResourceId, Revision, Subject, Text};
use crate::outcome::StackStops;
use crate::row::{DesiredRow, Pending, RevisionRow, StackRow, Stop};
use crate::state::phase::Counts;
use crate::state::resource::Job;
use crate::state::work::Work;
use crate::state::{Slot, Tally};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub(crate) struct Stack {
    pub(crate) row: StackRow,
    pub(crate) names: BTreeMap<Text, ResourceId>,
    pub(crate) counts: Counts,
    /// What it declares by its newest revision, whether that has been taken in or not.
    pub(crate) declared: Tally,
    /// Resources that have a desired definition: declared, and taken in.
    pub(crate) desired: u64,
    /// Those of them that are protected.
    pub(crate) protected: BTreeSet<ResourceId>,
    /// Those of them that every change concerns: they have hooks, or are renewed.
    pub(crate) hooked: BTreeSet<ResourceId>,
    /// Instances that are unwanted.
    pub(crate) unwanted: u64,
    /// Instances that are deleted although others require them. What is only forgotten is not among them.
    pub(crate) making_way: BTreeSet<InstanceId>,
    /// Instances with an action in flight.
    pub(crate) running: u64,
    /// What could start now, each with its lane.
    pub(crate) ready: BTreeMap<Work, u32>,
    /// What could start at or after a state time.
    pub(crate) later: BTreeSet<(u64, Work)>,
    pub(crate) lanes: Vec<Lane>,
    /// What has failed at least once since it last went well.
    pub(crate) troubled: BTreeSet<Subject>,
    /// Resources that could not be made as declared, and are as they were before.
    pub(crate) put_back: BTreeSet<ResourceId>,
    /// What drifts and is only told.
    pub(crate) drifted: BTreeSet<InstanceId>,
    /// Resources of which some dependents have yet to hear that they are settled no more.
    pub(crate) unsettling: usize,
    /// Resources whose dependencies have other instances now. They settle once all pending notifications are delivered.
    pub(crate) holding_still: BTreeSet<ResourceId>,
    /// How many of its instances live on each host.
    pub(crate) hosts: BTreeMap<Text, u64>,
    /// Names that resources had before, with who is declared to have what was made under each.
    pub(crate) moved: BTreeSet<(Text, ResourceId)>,
    /// Who uses which parameter.
    pub(crate) parameter_users: BTreeSet<(Text, ResourceId)>,
    pub(crate) past: BTreeMap<Revision, Past>,
    /// What forgotten revisions replaced, as far as its rows are still there.
    pub(crate) forgotten_past: BTreeMap<Revision, PastItems>,
    /// It was converged at the end of the last entry that touched it.
    pub(crate) converged: bool,
}

/// Work, ready now or later, that the same engines can do.
#[derive(Clone, Debug)]
pub(crate) struct Lane {
    pub(crate) type_name: Text,
    pub(crate) host: Option<Text>,
    pub(crate) count: u64,
    /// How much of it has failed, and is tried again.
    pub(crate) behind: u64,
}

/// What one change replaced.
#[derive(Clone, Debug)]
pub(crate) struct Past {
    pub(crate) row: RevisionRow,
    pub(crate) items: PastItems,
}

/// What resources should have been before.
pub(crate) type PastItems = BTreeMap<Text, Option<Box<DesiredRow>>>;

impl Stack {
    pub(crate) fn new(row: StackRow) -> Stack {
        Stack {
            row,
            names: BTreeMap::new(),
            counts: Counts::default(),
            declared: Tally::default(),
            desired: 0,
            protected: BTreeSet::new(),
            hooked: BTreeSet::new(),
            unwanted: 0,
            making_way: BTreeSet::new(),
            running: 0,
            ready: BTreeMap::new(),
            later: BTreeSet::new(),
            lanes: Vec::new(),
            troubled: BTreeSet::new(),
            put_back: BTreeSet::new(),
            drifted: BTreeSet::new(),
            unsettling: 0,
            holding_still: BTreeSet::new(),
            hosts: BTreeMap::new(),
            moved: BTreeSet::new(),
            parameter_users: BTreeSet::new(),
            past: BTreeMap::new(),
            forgotten_past: BTreeMap::new(),
            converged: false,
        }
    }

    /// A change, or the rest of a large cone, is still being taken in.
    pub(crate) fn takes_in(&self) -> bool {
        !self.row.queue.is_empty()
            || !self.row.unsettling.is_empty()
            || !self.row.telling.is_empty()
    }

    /// The stack is abandoned, and as far as that was carried on this resource is among what is forgotten.
    pub(crate) fn abandons(&self, resource: &Text) -> bool {
        let newest_first = self.row.queue.iter().rev();
        let mut clears = newest_first.filter_map(|pending| match pending {
            Pending::Clear { after, .. } => Some(after),
            _ => None,
        });
        let is_reached =
            |after: &Option<Text>| after.as_ref().is_some_and(|after| resource <= after);
        self.row.abandoning && clears.next().is_none_or(is_reached)
    }

    /// Why nothing of it may start.
    pub(crate) fn stops(&self) -> Option<StackStops> {
        if self.takes_in() {
            return Some(StackStops::Queue);
        }
        if self.row.paused {
            return Some(StackStops::Paused);
        }
        match self.row.stop? {
            Stop::Halted => Some(StackStops::Halted),
            Stop::TimedOut => Some(StackStops::TimedOut),
            Stop::RollbackDue => Some(StackStops::RollbackDue),
        }
    }

    /// Nothing of it may start, now or later.
    pub(crate) fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.later.is_empty()
    }

    /// The lane of this type and host. There are few: types times hosts.
    pub(crate) fn lane(&mut self, type_name: &Text, host: Option<&Text>) -> u32 {
        let same = |lane: &Lane| lane.type_name == *type_name && lane.host.as_ref() == host;
        let at = self.lanes.iter().position(same).unwrap_or_else(|| {
            self.lanes.push(Lane {
                type_name: type_name.clone(),
                host: host.cloned(),
                count: 0,
                behind: 0,
            });
            self.lanes.len() - 1
        });
        at as u32
    }

    /// Lists a piece of work. Its type, if there was none of that to do.
    pub(crate) fn list(&mut self, slot: Slot, work: impl Fn(Job) -> Work) -> Option<Text> {
        let lane = match slot {
            Slot::None => return None,
            Slot::Ready(job, lane) => {
                self.ready.insert(work(job), lane);
                lane
            }
            Slot::Later(job, from_ms, lane) | Slot::Behind(job, from_ms, lane) => {
                self.later.insert((from_ms, work(job)));
                self.lanes[lane as usize].behind += u64::from(matches!(slot, Slot::Behind(..)));
                lane
            }
        };
        let first = self.unless_awaited(lane);
        self.lanes[lane as usize].count += 1;
        first
    }

    /// Takes a piece of work off its list. Its type, if there is none of that left to do.
    pub(crate) fn unlist(&mut self, slot: Slot, work: impl Fn(Job) -> Work) -> Option<Text> {
        let lane = match slot {
            Slot::None => return None,
            Slot::Ready(job, lane) => {
                self.ready.remove(&work(job));
                lane
            }
            Slot::Later(job, from_ms, lane) | Slot::Behind(job, from_ms, lane) => {
                self.later.remove(&(from_ms, work(job)));
                self.lanes[lane as usize].behind -= u64::from(matches!(slot, Slot::Behind(..)));
                lane
            }
        };
        self.lanes[lane as usize].count -= 1;
        self.unless_awaited(lane)
    }

    /// The type of a lane, unless there is work of it, in this lane or, if it is bound to hosts, in another.
    fn unless_awaited(&self, lane: u32) -> Option<Text> {
        let Lane {
            type_name, count, ..
        } = &self.lanes[lane as usize];
        let mut same = self.lanes.iter().filter(|it| it.type_name == *type_name);
        let is_awaited = *count > 0 || same.any(|lane| lane.count > 0);
        (!is_awaited).then(|| type_name.clone())
    }

    /// Every desired resource is settled, and no change is still being taken in.
    pub(crate) fn settled(&self) -> bool {
        !self.takes_in() && self.counts.settled == self.desired
    }
}
