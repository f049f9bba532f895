//! Remembers the objects that an apply may change as a side effect, so that plans read them again.
//!
//! Dropping a database also drops its schemas, which the last drift check saw intact. A drift check
//! cannot clear this record, because the log does not say when the deletion ended. The
//! next apply whose plan has read the objects clears the record.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use anneal_tf_modules::address::{ConfigResource, ModuleInstance, ResourceMode};
use anneal_tf_plan::{Action, PlannedChanges};
use serde::Deserialize;
use serde_json::{Value as Json, json};

/// Maximum number of module instances that are listed for a block. Beyond that, all instances of
/// the block count, which keeps the head small.
const MAX_SCOPES: usize = 256;

/// The resource type of the built-in provider, whose objects exist only in the state.
const BUILTIN_TYPE: &str = "terraform_data";

/// A field of the stack's head. **This format is persisted.**
#[derive(Clone, Default, Deserialize)]
pub(crate) struct OutdatedReads {
    /// For each block, the module instances in and below which its objects must be read.
    #[serde(default, rename = "outdated_reads")]
    blocks: BTreeMap<String, BTreeSet<String>>,
}

impl OutdatedReads {
    pub(crate) fn stored(head: &str) -> Self {
        serde_json::from_str(head).unwrap_or_default()
    }

    pub(crate) fn store(&self, head: &mut String) {
        if !self.is_empty()
            && let Ok(Json::Object(mut fields)) = serde_json::from_str(head)
        {
            fields.insert("outdated_reads".to_owned(), json!(self.blocks));
            *head = Json::Object(fields).to_string();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns whether the objects of `block` in `module` must be read.
    pub(crate) fn contains(&self, block: &ConfigResource, module: &ModuleInstance) -> bool {
        self.blocks.get(&block.to_string()).is_some_and(|scopes| {
            let mut enclosing = successors(Some(module.clone()), ModuleInstance::parent);
            enclosing.any(|scope| scopes.contains(&scope.to_string()))
        })
    }

    /// Adds everything that depends, directly or not, on an object that `plan` removes.
    pub(crate) fn add_dependents(&mut self, plan: &PlannedChanges) {
        let mut pending = Vec::from_iter(removed_objects(plan));
        if pending.is_empty() {
            return;
        }
        let dependents = dependents(plan);
        let mut visited = BTreeSet::new();
        while let Some((block, scope)) = pending.pop() {
            for &dependent in dependents.get(&block).into_iter().flatten() {
                // A reference within a module reaches only the same instance of that module.
                let steps = scope.steps().iter().zip(dependent.module.names());
                let shared = steps.take_while(|(step, name)| step.name == **name);
                let shared: ModuleInstance = shared.map(|(step, _)| step.clone()).collect();
                if visited.insert((dependent, shared.clone())) {
                    pending.push((dependent.clone(), shared));
                }
            }
        }
        for (block, scope) in visited {
            if has_objects(block) {
                let scopes = self.blocks.entry(block.to_string()).or_default();
                scopes.insert(scope.to_string());
            }
        }
        for scopes in self.blocks.values_mut() {
            if scopes.len() > MAX_SCOPES {
                *scopes = BTreeSet::from([ModuleInstance::root().to_string()]);
            }
        }
    }

    /// Adds the objects that may overlap with an object that `plan` changes. Revoking one of two
    /// overlapping grants also revokes a part of the other, and no reference connects the two.
    pub(crate) fn add_siblings(&mut self, plan: &PlannedChanges) {
        let types = disturbed_types(plan);
        for block in plan.dependencies.keys() {
            if has_objects(block) && types.contains(&*block.resource.type_name) {
                let everywhere = BTreeSet::from([ModuleInstance::root().to_string()]);
                self.blocks.insert(block.to_string(), everywhere);
            }
        }
    }
}

/// Returns the resource types with an object that `plan` removes, or updates beside another change
/// of that type.
fn disturbed_types(plan: &PlannedChanges) -> BTreeSet<&str> {
    let deposed = plan.deposed.iter().map(|object| &object.address);
    let mut types = BTreeSet::from_iter(deposed.map(|address| &*address.resource.type_name));
    let mut writes = BTreeMap::<_, Vec<Action>>::new();
    for change in &plan.resources {
        let type_name = &*change.address.resource.type_name;
        if change.action == Action::Delete || change.action.is_replace() {
            types.insert(type_name);
        } else if matches!(change.action, Action::Create | Action::Update) {
            writes.entry(type_name).or_default().push(change.action);
        }
    }
    writes.retain(|_, actions| actions.len() > 1 && actions.contains(&Action::Update));
    types.extend(writes.into_keys());
    types
}

fn has_objects(block: &ConfigResource) -> bool {
    block.resource.mode == ResourceMode::Managed && &*block.resource.type_name != BUILTIN_TYPE
}

/// Returns the block and the module instance of each object that `plan` deletes, replaces or has
/// found missing.
fn removed_objects(plan: &PlannedChanges) -> BTreeSet<(ConfigResource, ModuleInstance)> {
    let changes = plan.resources.iter().chain(&plan.drift);
    let removed =
        changes.filter(|change| change.action == Action::Delete || change.action.is_replace());
    let addresses = removed.flat_map(|change| [&change.address, plan.stored_address(change)]);
    let addresses = addresses.chain(plan.deposed.iter().map(|object| &object.address));
    let located = addresses.map(|address| (address.config_resource(), address.module.clone()));
    located.collect()
}

/// Maps each block to its direct dependents. These include the dependents of the last apply,
/// because the configuration has no reference to a block that it no longer declares.
fn dependents(plan: &PlannedChanges) -> BTreeMap<&ConfigResource, BTreeSet<&ConfigResource>> {
    let mut dependents = BTreeMap::<_, BTreeSet<_>>::new();
    for (block, dependencies) in &plan.dependencies {
        for dependency in dependencies.iter() {
            dependents.entry(dependency).or_default().insert(block);
        }
    }
    for (address, object) in &plan.prior_state.resources {
        let Some((block, _)) = plan.dependencies.get_key_value(&address.config_resource()) else {
            continue;
        };
        for dependency in object.dependencies.iter() {
            dependents.entry(dependency).or_default().insert(block);
        }
    }
    dependents
}
