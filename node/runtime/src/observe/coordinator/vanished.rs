//! Commits reports of missing objects in batches, so that a mass disappearance is noticed before
//! any repair starts.
//!
//! If many objects vanish, the state machine requires approval to recreate them. It counts only
//! committed reports. If reports were committed one by one, the first objects would be recreated
//! before the count reached the threshold.
//!
//! A drift check therefore holds these reports until it ends. If a background read finds an object
//! missing, a *survey* starts. A survey is a small check of the object's *peers*: objects in the
//! same stack with the same type prefix.

use std::time::Instant;

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{DriftObservation, ObserveItem};
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_statemachine::row::ReportedDrift;

use super::{CheckRequester, DriftCoordinator, PendingRead};
use crate::observe::CheckMode;
use crate::observe::page::ReadPage;

/// Maximum number of missing objects that a drift check collects before committing them. Bounds the
/// size of the log entry. Below this limit, they are committed together when the check ends.
const MAX_BATCH_ITEMS: usize = 1_000;
/// Minimum number of similar objects to read after an object is found missing. Must be well above
/// five, because the state machine requires approval for the repair once five objects are missing.
const MIN_PEER_READS: usize = 20;
/// Scales the sample of similar objects that is read after an object is found missing: one extra
/// read per this many resources in the stack.
///
/// In a large stack, repairs need approval once 1 in 1,000 resources is missing. The sample must be
/// large enough to find that many.
const RESOURCES_PER_PEER_READ: usize = 500;

/// A small drift check that starts when an object is found missing, to learn whether similar
/// objects are missing too. A mass disappearance may be caused by wrong provider credentials
/// instead of real deletions.
pub(super) struct PeerSurvey {
    /// The type name prefix, such as `OS` or `aws`, of the object whose disappearance started this
    /// survey. The survey reads only objects with the same prefix.
    family: Text,
    remaining_reads: usize,
}

fn family(type_name: &str) -> &str {
    type_name.split([':', '_', '.']).next().unwrap_or(type_name)
}

/// Returns the instance's type name prefix, such as `OS` or `aws`, if its loss would count towards
/// a mass disappearance. After a mass disappearance, repairs need approval.
///
/// Returns `None` for stateless local objects, such as files and processes, and for objects that
/// are already known to be missing.
fn counted_family(machine: &StateMachine, instance: InstanceId) -> Option<Text> {
    let row = machine.instance(instance)?.row;
    let is_disposable = row.traits.host_bound && !machine.is_stateful(instance);
    let (type_name, _) = machine.definition(row.definition)?;
    let counts = !is_disposable && row.drift != Some(ReportedDrift::Vanished);
    counts.then(|| family(type_name).into())
}

impl DriftCoordinator {
    /// Queues the drift that `read` found, to be committed to the Raft log.
    ///
    /// A missing object is held back until its drift check ends, so that all missing objects are
    /// committed together. A check is started if `read` does not belong to one.
    pub(super) fn queue_difference(&mut self, read: &PendingRead, item: ObserveItem) {
        let family = match item.observation {
            DriftObservation::Vanished => self.replica.read(|it| counted_family(it, item.instance)),
            _ => None,
        };
        let id = family.map(|it| read.check.unwrap_or_else(|| self.survey(read.stack, it)));
        match id.and_then(|id| self.checks.get_mut(&id)) {
            Some(check) => drop(check.vanished.insert(item.instance, item)),
            None => self.differences.push_back(item),
        }
    }

    /// Starts a drift check that samples the stack's objects with the type prefix `family`, unless
    /// such a check is already running. Returns the check's id.
    fn survey(&mut self, stack: StackId, family: Text) -> u64 {
        let running = self.checks.iter().find(|(_, check)| {
            check.stack == stack
                && matches!(&check.requester, CheckRequester::Peers(it) if it.family == family)
        });
        if let Some((id, _)) = running {
            return *id;
        }
        let size = self
            .replica
            .read(|it| Some(it.stack(stack)?.counts.settled));
        let size = usize::try_from(size.unwrap_or_default()).unwrap_or_default();
        let survey = PeerSurvey {
            family,
            remaining_reads: MIN_PEER_READS + size / RESOURCES_PER_PEER_READ,
        };
        self.begin_check(stack, CheckMode::Commit, CheckRequester::Peers(survey));
        // Do not let this check wait for an engine, because that would delay the repair of the
        // missing object. With an expired deadline, the check skips objects that no engine can read
        // now.
        if let Some(check) = self.checks.get_mut(&self.last_check) {
            check.engine_deadline = Instant::now();
        }
        self.last_check
    }

    /// Filters `page` for a survey, the drift check that starts when an object is found missing.
    /// Does nothing if the check `id` is not a survey.
    ///
    /// Keeps objects that have the missing object's type prefix and are not known to be missing, up
    /// to the survey's limit on reads.
    pub(super) fn narrow_to_peers(&mut self, id: u64, page: &mut ReadPage) {
        let Some(check) = self.checks.get_mut(&id) else {
            return;
        };
        let CheckRequester::Peers(survey) = &mut check.requester else {
            return;
        };
        self.replica.read(|machine| {
            page.targets.retain(|target| {
                !check.vanished.contains_key(&target.instance)
                    && counted_family(machine, target.instance).as_ref() == Some(&survey.family)
            });
        });
        page.targets.truncate(survey.remaining_reads);
        survey.remaining_reads -= page.targets.len();
        page.ended |= survey.remaining_reads == 0;
        // Some sampled objects may already have a background read in flight. Count such a read
        // towards this check instead of starting another. Waiting until no read is in flight could
        // take forever if reads are slow.
        page.targets.retain(|target| {
            let Some(read) = self.pending.get_mut(&target.instance) else {
                return true;
            };
            if read.check.is_none() {
                read.check = Some(id);
                check.pending_reads += 1;
            }
            false
        });
    }

    /// Takes the missing objects that a drift check has collected, so that they can be committed
    /// together. A check's batch is ready when the check has ended or the batch has
    /// `MAX_BATCH_ITEMS` items.
    pub(super) fn take_vanished(&mut self) -> Option<Vec<ObserveItem>> {
        let check = self.checks.values_mut().find(|check| {
            let count = check.vanished.len();
            count >= MAX_BATCH_ITEMS || (count > 0 && check.has_ended())
        })?;
        Some(std::mem::take(&mut check.vanished).into_values().collect())
    }
}
