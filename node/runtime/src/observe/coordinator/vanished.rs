//! Commits vanished objects in batches.
//!
//! If many objects vanish at once, the state machine waits for approval before recreating them.
//! However, it can only count the disappearances that have been committed. If each were committed
//! as soon as it is read, the first few objects would be recreated before the threshold is reached.
//!
//! A check therefore collects its vanished objects until it ends. A background read that finds an
//! object missing first starts a *survey*: a small check of the object's *peers*, the objects of
//! the same type family in its stack.

use std::time::Instant;

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{DriftObservation, ObserveItem};
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_statemachine::row::ReportedDrift;

use super::{CheckRequester, DriftCoordinator, PendingRead};
use crate::observe::CheckMode;
use crate::observe::page::ReadPage;

/// A drift check normally commits all missing objects together when it ends. Once this many have
/// accumulated, they are committed early, to bound the size of the log entry.
const MAX_BATCH_ITEMS: usize = 1_000;
/// Minimum number of similar objects to read after an object is found missing. Must be well above
/// five, because the state machine requires approval for the repair once five objects are missing.
const MIN_PEER_READS: usize = 20;
/// After an object is found missing, one more similar object is read per this many resources in the
/// stack. In a large stack, repairs need approval once 1 in 1,000 resources is missing, so the
/// sample must grow with the stack to reach that threshold.
const RESOURCES_PER_PEER_READ: usize = 500;

/// A drift check that starts when an object is found missing, and samples other objects with the
/// same type prefix. If many are missing too, the cause may be wrong provider credentials instead
/// of real deletions.
pub(super) struct PeerSurvey {
    /// The type name prefix, such as `OS` or `aws`, of the missing object. Only objects with the
    /// same prefix are read.
    family: Text,
    remaining_reads: usize,
}

fn family(type_name: &str) -> &str {
    type_name.split([':', '_', '.']).next().unwrap_or(type_name)
}

/// Returns the prefix of the instance's type name, such as `OS` or `aws`, or `None` if its
/// disappearance is not counted.
///
/// Repairs need approval once too many objects have disappeared. That count excludes stateless
/// local objects, such as files and processes, and objects that are already known to be missing.
fn counted_family(machine: &StateMachine, instance: InstanceId) -> Option<Text> {
    let row = machine.instance(instance)?.row;
    let is_disposable = row.traits.host_bound && !machine.is_stateful(instance);
    let (type_name, _) = machine.definition(row.definition)?;
    let counts = !is_disposable && row.drift != Some(ReportedDrift::Vanished);
    counts.then(|| family(type_name).into())
}

impl DriftCoordinator {
    /// Queues the drift that `read` found for the Raft log. A missing object is instead added to a
    /// drift check, which commits all missing objects together.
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
        // Expire the deadline now, so that this check skips objects for which no engine is
        // available. Waiting would delay the repair of the missing object.
        if let Some(check) = self.checks.get_mut(&self.last_check) {
            check.engine_deadline = Instant::now();
        }
        self.last_check
    }

    /// If the check `id` samples objects similar to a missing object, restricts `page` to that
    /// sample: the same type prefix, not yet found missing, and within the remaining number of
    /// reads.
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
        // If a background read of a sampled object is already in flight, attach that read to this
        // check instead of starting another. Waiting for all background reads to finish could take
        // forever if reads are slow.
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
