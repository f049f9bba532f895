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

/// Number of vanished objects at which a check commits them early, to bound the size of the entry.
const MAX_BATCH_ITEMS: usize = 1_000;
/// Minimum number of peers to read. Well above five, the number of vanished objects at which the
/// state machine requires approval for their repair.
const MIN_PEER_READS: usize = 20;
/// A survey reads an additional peer for every this many resources in the stack. In large stacks,
/// the state machine's threshold grows to 1 in 1,000 resources, so the sample must grow too.
const RESOURCES_PER_PEER_READ: usize = 500;

/// A check of other objects of the same type family as a vanished object. If the provider merely
/// has the wrong credentials, these objects appear to have vanished too.
pub(super) struct PeerSurvey {
    /// The first word of the peers' type names, such as `OS` or `aws`.
    family: Text,
    remaining_reads: usize,
}

fn family(type_name: &str) -> &str {
    type_name.split([':', '_', '.']).next().unwrap_or(type_name)
}

/// Returns the instance's type family, or `None` if its disappearance would not count towards the
/// threshold at which repairs need approval. Stateless local objects such as files and processes do
/// not count, nor does an object that is already known to be missing.
fn counted_family(machine: &StateMachine, instance: InstanceId) -> Option<Text> {
    let row = machine.instance(instance)?.row;
    let is_disposable = row.traits.host_bound && !machine.is_stateful(instance);
    let (type_name, _) = machine.definition(row.definition)?;
    let counts = !is_disposable && row.drift != Some(ReportedDrift::Vanished);
    counts.then(|| family(type_name).into())
}

impl DriftCoordinator {
    /// Queues the result of `read` for the log, or holds it back if the object has vanished.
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

    /// Returns the id of the survey of a type family in a stack, which is started if necessary.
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
        // Do not wait for an engine to become available for a peer, because that would delay the
        // repair of the vanished object.
        if let Some(check) = self.checks.get_mut(&self.last_check) {
            check.engine_deadline = Instant::now();
        }
        self.last_check
    }

    /// Reduces a page to the peers that still have to be read, if the check `id` is a survey.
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
        // If a peer is already being read in the background, use that read's result for the survey.
        // Waiting until no reads are in flight could take forever if reads are slow.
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

    /// Removes and returns the next batch of vanished objects that is ready to be committed.
    pub(super) fn take_vanished(&mut self) -> Option<Vec<ObserveItem>> {
        let check = self.checks.values_mut().find(|check| {
            let count = check.vanished.len();
            count >= MAX_BATCH_ITEMS || (count > 0 && check.has_ended())
        })?;
        Some(std::mem::take(&mut check.vanished).into_values().collect())
    }
}
