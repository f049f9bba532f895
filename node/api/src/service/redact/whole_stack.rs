//! Loads all secrets of a stack, at a cost in storage reads that follows the changes since last time.
//!
//! Only the stored attributes tell whether an instance has a secret. Most instances have none, and
//! this member remembers which.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anneal_changes::submission::PAGE;
use anneal_statemachine::id::{InstanceId, StackId};

use super::Redactor;

/// Maximum number of remembered instances of all stacks, which take about 30 MiB.
const MAX_INSTANCES: usize = 1_000_000;
/// Minimum number of instances for which remembering a stack is worthwhile.
const MIN_INSTANCES: usize = 500;

/// The `last_change` at which each instance had no secret. Every write of an attribute advances it.
type Instances = HashMap<InstanceId, u64>;

/// The instances without secrets of the stacks that were last scanned, newest first.
#[derive(Clone, Default)]
pub(crate) struct PublicInstances(Arc<Mutex<VecDeque<(StackId, Instances)>>>);

impl PublicInstances {
    fn take(&self, stack: StackId) -> Instances {
        let mut stacks = self.stacks();
        let position = stacks.iter().position(|(id, _)| *id == stack);
        let entry = position.and_then(|position| stacks.remove(position));
        entry.unwrap_or_default().1
    }

    fn insert(&self, stack: StackId, instances: Instances) {
        if !(MIN_INSTANCES..=MAX_INSTANCES).contains(&instances.len()) {
            return;
        }
        let (mut stacks, mut total) = (self.stacks(), 0);
        stacks.retain(|(id, _)| *id != stack);
        stacks.push_front((stack, instances));
        stacks.retain(|(_, instances)| {
            total += instances.len();
            total <= MAX_INSTANCES
        });
    }

    fn stacks(&self) -> MutexGuard<'_, VecDeque<(StackId, Instances)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Redactor {
    /// Loads the secrets of every resource. Blocks.
    pub(super) fn load_whole_stack(&self, remembered: &PublicInstances) {
        self.start_batch();
        let is_template = !self.loaded.borrow().batch.is_configuration;
        let known = remembered.take(self.stack);
        let (mut public, mut after) = (Instances::with_capacity(known.len()), None);
        loop {
            let (mut names, mut unread) = (Vec::new(), Vec::new());
            after = self.replica.read(|state| {
                let mut last = None;
                let page = state.resources_after(self.stack, after.as_ref()).take(PAGE);
                for (id, resource) in page.filter_map(|id| Some((id, state.resource_brief(id)?))) {
                    let current = resource.current().and_then(|id| state.instance(id));
                    for view in current.into_iter().chain(state.deposed(id)) {
                        let last_change = view.row.last_change;
                        if known.get(&view.id) == Some(&last_change) {
                            public.insert(view.id, last_change);
                        } else if let Some((type_name, _)) = state.definition(view.row.definition) {
                            unread.push((view.id, last_change, type_name.clone()));
                        }
                    }
                    names.extend(is_template.then(|| resource.name.clone()));
                    last = Some(resource.name);
                }
                last.cloned()
            });
            (names.iter()).for_each(|name| self.load_nested_parameters(name));
            for (id, last_change, type_name) in unread {
                if !self.load_attributes(id, &type_name) {
                    public.insert(id, last_change);
                }
            }
            if after.is_none() {
                break;
            }
        }
        if !self.loaded.borrow().has_failed {
            remembered.insert(self.stack, public);
        }
    }
}
