//! Caches the Terraform module instances in which recent plans found no changes, so that later
//! plans can skip them.
//!
//! An entry is dropped when any stored state of its module instance is written, whether by an
//! apply, a drift check or an operator. This cache does not detect edits to the configuration; the
//! [`ConfigurationPlanner`](super::ConfigurationPlanner) checks for those.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anneal_statemachine::{
    command::Difference,
    id::{StackId, Text},
};
use anneal_store::replica::{Replica, RowOwner};
use anneal_submission::PAGE;

use super::{ConfigurationPlan, IncrementalPlans, StoredStack, UnchangedModule, split_name};

/// Maximum estimated size of the cache in bytes. The least recently planned stacks are evicted.
const MAX_BYTES: usize = 128 << 20;
/// Estimated memory usage of a cached module in bytes. Each block of the module adds `BLOCK_BYTES`.
const ENTRY_BYTES: usize = 512;
const BLOCK_BYTES: usize = 128;

/// Prefix of a resource name segment that denotes a child module, as in `module.a[0]/`.
const CHILD: &str = "module.";

/// Remembers each stack's Terraform module instances that had no changes, so that later plans can
/// skip them.
#[derive(Default)]
pub(crate) struct ModuleCache {
    /// The stacks with their estimated sizes, most recently planned first.
    stacks: Mutex<VecDeque<(CachedModules, usize)>>,
    pub(super) mode: IncrementalPlans,
}

/// A stack's unchanged module instances, as found by earlier plans. Keyed by name prefix, such as
/// `module.a[0]/`.
#[derive(Clone)]
pub(super) struct CachedModules {
    stack: StackId,
    feature_level: u32,
    /// The log index at which the cached entries were last known to be valid. Later writes may have
    /// invalidated some entries.
    index: u64,
    entries: BTreeMap<Text, Arc<Entry>>,
}

struct Entry {
    module: UnchangedModule,
    /// The sorted ids of the resource instances in this module. Used to invalidate the entry when
    /// an instance is deleted, because the instance's name can no longer be looked up by then.
    ids: Vec<u64>,
    /// Whether this cache entry covers every resource of the module instance, not counting child
    /// modules. If false, only some blocks can be skipped.
    is_whole: bool,
}

impl ModuleCache {
    pub(crate) fn new(mode: IncrementalPlans) -> Self {
        let stacks = Mutex::default();
        Self { stacks, mode }
    }

    /// Returns the cached modules of `stack`, except those whose stored state has been written
    /// since they were cached. Call this before reading the stack for the plan.
    pub(super) fn get(&self, replica: &Replica, stack: StackId) -> CachedModules {
        let mut current = replica.read_at(|state, index| CachedModules {
            stack,
            feature_level: state.feature_level(),
            index,
            entries: BTreeMap::new(),
        });
        let earlier = self.stacks().iter().find(|it| it.0.stack == stack).cloned();
        if let Some((earlier, _)) = earlier
            && earlier.feature_level == current.feature_level
            && let Some(written) = replica.written_after(earlier.index)
        {
            current.entries = earlier.entries;
            current.drop_written(replica, &written);
        }
        current
    }

    pub(super) fn put(&self, modules: CachedModules) {
        let bytes = modules.entries.values().map(|it| it.bytes()).sum();
        let mut stacks = self.stacks();
        stacks.retain(|(it, _)| it.stack != modules.stack);
        if (1..=MAX_BYTES).contains(&bytes) {
            stacks.push_front((modules, bytes));
        }
        let mut total = 0;
        stacks.retain(|(_, bytes)| {
            total += bytes;
            total <= MAX_BYTES
        });
    }

    fn stacks(&self) -> MutexGuard<'_, VecDeque<(CachedModules, usize)>> {
        self.stacks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CachedModules {
    pub(super) fn modules(&self) -> impl Iterator<Item = &UnchangedModule> {
        self.entries.values().map(|entry| &entry.module)
    }

    pub(super) fn instances(&self) -> usize {
        self.modules().map(|module| module.instances).sum()
    }

    /// Returns whether the module was cached.
    pub(super) fn remove(&mut self, prefix: &str) -> bool {
        self.entries.remove(prefix).is_some()
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// If the resource `name` is cached, returns the inclusive upper bound of a range of cached
    /// names that starts at `name`. A caller that iterates over resources by name can jump past
    /// that range.
    pub(super) fn omitted_through(&self, name: &Text) -> Option<Text> {
        let (prefix, block) = split_name(name);
        let entry = self.entries.get(prefix)?;
        let end = match &name[prefix.len()..] {
            _ if !entry.module.blocks.contains(block) => return None,
            own if own.starts_with(CHILD) => return Some(name.clone()),
            own if entry.is_whole && own < CHILD => format!("{prefix}{CHILD}"),
            _ if entry.is_whole => format!("{prefix}{}", char::MAX),
            own if own == block => return Some(name.clone()),
            _ => format!("{prefix}{block}[{}", char::MAX),
        };
        Some(end.into())
    }

    /// Caches the modules that `plan` reports as unchanged. Skips a module if `difference` or a
    /// planned action affects any of its resources.
    pub(super) fn extend(
        &mut self,
        stack: &StoredStack,
        plan: &mut ConfigurationPlan,
        difference: &Difference,
    ) {
        let redefined = difference.set.iter().map(|it| &it.name);
        let changed = redefined.chain(&difference.remove).map(|name| &**name);
        let changed = changed.chain(plan.instances.iter().map(|it| &*it.name));
        let changed: HashSet<_> = changed.map(split_name).collect();
        let mut by_prefix = HashMap::<_, Vec<_>>::new();
        for instance in &stack.instances {
            let (prefix, block) = split_name(&instance.name);
            by_prefix.entry(prefix).or_default().push((block, instance));
        }
        let mut declared = HashMap::<_, usize>::new();
        for name in &stack.declared {
            *declared.entry(split_name(name).0).or_default() += 1;
        }
        for module in plan.unchanged_modules.drain(..) {
            let prefix = module.prefix.as_str();
            let all = by_prefix.get(prefix).map_or(&[][..], Vec::as_slice);
            let own = all.iter().filter(|it| module.blocks.contains(it.0));
            let mut ids = Vec::from_iter(own.map(|(_, instance)| instance.id));
            let is_changed = |block: &String| changed.contains(&(prefix, block));
            if ids.len() != module.instances || module.blocks.iter().any(is_changed) {
                continue;
            }
            ids.sort_unstable();
            let is_whole = all.len() == ids.len() && declared.get(prefix) == Some(&ids.len());
            let key = prefix.into();
            let entry = Entry {
                module,
                ids,
                is_whole,
            };
            self.entries.insert(key, Arc::new(entry));
        }
    }

    fn drop_written(&mut self, replica: &Replica, written: &[RowOwner]) {
        let mut instances = BTreeSet::new();
        for page in written.chunks(PAGE) {
            replica.read(|state| {
                for owner in page {
                    let resource = match *owner {
                        RowOwner::Resource(id) => Some(id),
                        RowOwner::Instance(id) => {
                            instances.insert(id.0);
                            state.instance(id).map(|it| it.row.resource)
                        }
                    };
                    let resource = resource.and_then(|id| state.resource(id));
                    if let Some(resource) = resource.filter(|it| it.stack == self.stack) {
                        self.remove(split_name(resource.name).0);
                    }
                }
            });
        }
        self.entries.retain(|_, entry| !entry.has_any(&instances));
    }
}

impl Entry {
    fn has_any(&self, instances: &BTreeSet<u64>) -> bool {
        let bounds = self.ids.first().zip(self.ids.last());
        bounds.is_some_and(|(first, last)| instances.range(first..=last).next().is_some())
            && self.ids.iter().any(|id| instances.contains(id))
    }

    fn bytes(&self) -> usize {
        let UnchangedModule { prefix, blocks, .. } = &self.module;
        let names = 3 * prefix.len() + blocks.len() * BLOCK_BYTES;
        ENTRY_BYTES + names + size_of_val(&*self.ids) + self.module.bytes
    }
}
