//! Commits reports of missing objects in batches, so that a mass disappearance is noticed before
//! any repair starts.
//!
//! If many objects vanish, the state machine requires approval to recreate them. Only committed
//! reports count. If reports were committed one by one, the first objects would be recreated before
//! the count reached the threshold.
//!
//! A drift check therefore commits these reports together when the check ends.
//!
//! A background read sees only one object. If that object is missing, the coordinator starts a
//! *survey*: a small drift check of similar objects, called *peers*. For example, the peers of an
//! `aws_instance` are the stack's other `aws_*` objects.

use std::time::Instant;

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{DriftObservation, ObserveItem};
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_statemachine::row::ReportedDrift;

use super::{CheckRequester, DriftCoordinator, PendingRead};
use crate::observe::CheckMode;
use crate::observe::page::ReadPage;

/// Maximum number of missing-object reports that a drift check buffers. Bounds the size of the log
/// entry. The reports are committed when the buffer is full or the check ends.
const MAX_BATCH_ITEMS: usize = 1_000;
/// Minimum number of similar objects to read after an object is found missing. Repairs need
/// approval once five objects are missing, so the sample must be well above five to detect that
/// case reliably.
const MIN_PEER_READS: usize = 20;
/// Adds one read to `MIN_PEER_READS` for this many resources in the stack.
///
/// The sample must grow because the approval threshold grows: in a large stack, repairs need
/// approval once 1 in 1,000 resources is missing. Reading 1 in 500 is enough to reach that
/// threshold.
const RESOURCES_PER_PEER_READ: usize = 500;

/// A small drift check that starts when an object is found missing, to learn whether similar
/// objects are missing too. A mass disappearance may be caused by wrong provider credentials
/// instead of real deletions.
pub(super) struct PeerSurvey {
    /// The type name prefix of the missing object, such as `OS` or `aws`. Only objects with the
    /// same prefix are read.
    family: Text,
    remaining_reads: usize,
}

fn family(type_name: &str) -> &str {
    type_name.split([':', '_', '.']).next().unwrap_or(type_name)
}

/// Returns the instance's type name prefix, such as `OS` or `aws`, which is used to find similar
/// objects.
///
/// Returns `None` if losing the object would not count towards the threshold at which repairs need
/// approval. That applies to stateless local objects, such as files and processes, and to objects
/// that are already known to be missing.
fn counted_family(machine: &StateMachine, instance: InstanceId) -> Option<Text> {
    let row = machine.instance(instance)?.row;
    let is_disposable = row.traits.host_bound && !machine.is_stateful(instance);
    let (type_name, _) = machine.definition(row.definition)?;
    let counts = !is_disposable && row.drift != Some(ReportedDrift::Vanished);
    counts.then(|| family(type_name).into())
}

/// Returns the type name prefix of the objects to read before the instance is reported missing.
///
/// The state machine must learn of a missing directory no later than of the files in it. A batch is
/// ordered by instance, and a directory is created before its files.
fn surveyed_family(machine: &StateMachine, instance: InstanceId) -> Option<Text> {
    let row = machine.instance(instance)?.row;
    if row.drift != Some(ReportedDrift::Vanished) && machine.has_managed_directory(instance) {
        let (type_name, _) = machine.definition(row.definition)?;
        return Some(family(type_name).into());
    }
    counted_family(machine, instance)
}

impl DriftCoordinator {
    /// Queues the drift that `read` found, to be committed to the Raft log.
    ///
    /// A missing object is held back until its drift check ends, so that all missing objects are
    /// committed together. A check is started if `read` does not belong to one.
    pub(super) fn queue_difference(&mut self, read: &PendingRead, item: ObserveItem) {
        let family = match item.observation {
            DriftObservation::Vanished => {
                self.replica.read(|it| surveyed_family(it, item.instance))
            }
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
        // Set the deadline to now, so that the survey skips objects for which no engine is
        // available. Waiting for an engine would delay the repair of the object that triggered the
        // survey.
        if let Some(check) = self.checks.get_mut(&self.last_check) {
            check.engine_deadline = Instant::now();
        }
        self.last_check
    }

    /// If the check `id` is a `PeerSurvey`, reduces `page` to the objects to sample.
    ///
    /// An object qualifies if it has the survey's type prefix and is not already known to be
    /// missing. At most `remaining_reads` objects are kept.
    pub(super) fn narrow_to_peers(&mut self, id: u64, page: &mut ReadPage) {
        let requester = self.checks.get(&id).map(|check| &check.requester);
        if matches!(requester, Some(CheckRequester::Peers(_))) {
            // No user has asked for a survey, so it must not repeat a failing login.
            self.retain_working_logins(&mut page.targets);
        }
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
        // If an object already has a background read in flight, use that read's result for the
        // survey. Waiting until no read is in flight could take forever if reads are slow.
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

    /// Takes the next batch of missing-object reports to commit. A drift check's batch is ready
    /// when the check has ended or has collected `MAX_BATCH_ITEMS` reports.
    pub(super) fn take_vanished(&mut self) -> Option<Vec<ObserveItem>> {
        let check = self.checks.values_mut().find(|check| {
            let count = check.vanished.len();
            count >= MAX_BATCH_ITEMS || (count > 0 && check.has_ended())
        })?;
        Some(std::mem::take(&mut check.vanished).into_values().collect())
    }
}
