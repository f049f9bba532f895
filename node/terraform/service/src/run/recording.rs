//! Lists the objects that an apply records before its actions start: those of a state file, and the
//! imported objects that the plan also replaces.
//!
//! An object that the plan covers is recorded as the plan has read it, at its new address. An object
//! that the plan forgets or has found missing is left out. Any other object stays declared with its
//! bare definition, so that only a later plan can change or delete it.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Compiled, CompiledResource};
use anneal_planner::{InstanceAction, ObjectRecord, PlannedInstance};
use anneal_tf_compile::{CompileOptions, compile_bare};
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_plan::{Action, PlannedChanges, ResourceChange, StateObject};
use anneal_tf_syntax::Diagnostic;

use super::Session;
use super::changes::Changes;
use crate::deposed;
use crate::object_order::{self, Node};
use crate::state_file::ImportedState;
use crate::stored::{Stored, object_state, sensitive_texts};

/// An object to record.
struct Entry<'a> {
    /// See [`ObjectRecord::id`].
    id: u64,
    /// The address in the state file, to which the dependencies of other objects refer.
    origin: &'a InstanceAddress,
    address: &'a InstanceAddress,
    object: StateObject,
    is_deposed: bool,
    /// Whether the plan has an action for the object, which may be to leave it unchanged.
    is_planned: bool,
}

/// Returns whether `change` replaces an object that it also imports or converts from another type.
/// An engine cannot order that replacement, because it imports an object only in place of a create.
pub(super) fn replaces_import(change: &ResourceChange, stored: &Stored<'_>) -> bool {
    let previous = change.previous_address.as_ref();
    let is_converted =
        previous.is_some_and(|old| old.resource.type_name != change.address.resource.type_name);
    change.action.is_replace()
        && (change.import_id.is_some() || is_converted)
        && stored.instance(&change.address).is_none()
}

/// Fills in `changes.objects`, and makes the other fields of `changes` refer to those objects.
pub(super) fn add(
    session: &Session<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
    changes: &mut Changes,
) -> Result<(), Diagnostic> {
    let mut entries = match session.imported {
        Some(imported) => of_state_file(imported, session.stored, plan, &changes.postponed),
        None => Vec::new(),
    };
    entries.extend(replaced_imports(session, plan, &entries));
    link_actions(&entries, changes);
    let Some(compiled) = changes.compiled.as_mut().filter(|_| !entries.is_empty()) else {
        return Ok(());
    };
    let objects = Vec::from_iter(entries.iter().map(|entry| (entry.address, &entry.object)));
    let bare = compile_bare(session.context, plan, options, &objects)?;
    for (name, value) in bare.parameters {
        compiled.parameters.entry(name).or_insert(value);
    }
    let mut unplanned = Vec::new();
    let nodes = Vec::from_iter(entries.iter().map(|entry| Node {
        address: entry.origin,
        dependencies: &entry.object.dependencies,
        is_deposed: entry.is_deposed,
    }));
    for (position, requires) in object_order::in_order(&nodes) {
        let entry = &entries[position];
        let mut resource = bare.resources[position].clone();
        if let Some(definition) = &mut resource.definition {
            let names = requires
                .iter()
                .map(|at| entries[*at].address.to_resource_name());
            definition.depends_on = BTreeSet::from_iter(names).into_iter().collect();
        }
        if !entry.is_planned && !entry.is_deposed {
            unplanned.push(resource.clone());
        }
        changes.objects.push(ObjectRecord {
            id: entry.id,
            resource,
            state: object_state(entry.address, &entry.object, session.context.providers)?,
            secrets: sensitive_texts(&entry.object.value),
            is_deposed: entry.is_deposed,
            is_tainted: entry.object.tainted,
        });
    }
    declare(compiled, unplanned);
    Ok(())
}

fn of_state_file<'a>(
    imported: &'a ImportedState,
    stored: &Stored<'_>,
    plan: &'a PlannedChanges,
    postponed: &BTreeSet<u64>,
) -> Vec<Entry<'a>> {
    let missing = plan.drift.iter().filter(|it| it.action == Action::Delete);
    let missing = missing.filter(|drift| plan.covers_instance(&drift.address));
    let missing = BTreeSet::from_iter(missing.map(|drift| plan.stored_address(drift)));
    // A refresh-only plan has no actions, and lists its moves as drift.
    let changes = if plan.is_refresh_only {
        &plan.drift
    } else {
        &plan.resources
    };
    let changes = changes.iter().filter(|change| change.import_id.is_none());
    let changes = changes.filter(|change| !change.before.is_null());
    let changes = BTreeMap::from_iter(changes.map(|it| (plan.stored_address(it), it)));
    let mut entries: Vec<Entry<'a>> = Vec::new();
    let mut current = BTreeMap::new();
    for ((origin, object, key), instance) in imported.objects().zip(&stored.stack.instances) {
        let mut entry = Entry {
            id: instance.id,
            origin,
            address: origin,
            object: object.clone(),
            is_deposed: key.is_some(),
            is_planned: false,
        };
        if entry.is_deposed {
            let successor = current.get(origin).map(|at: &usize| &entries[*at]);
            if let Some(successor) = successor.filter(|it| has_same_type(it.address, origin)) {
                entry.address = successor.address;
                entry.object.provider = successor.object.provider.clone();
            }
            let is_dropped = object.skip_destroy || deposed::is_gone(plan, entry.id);
            if !is_dropped || postponed.contains(&entry.id) {
                entries.push(entry);
            }
        } else if !missing.contains(origin)
            && let Some(entry) = entry.after(changes.get(origin).copied(), plan)
        {
            current.insert(origin, entries.len());
            entries.push(entry);
        }
    }
    entries
}

impl<'a> Entry<'a> {
    /// Returns the current object as `plan` has found it, or `None` if the plan forgets it.
    fn after(mut self, change: Option<&'a ResourceChange>, plan: &PlannedChanges) -> Option<Self> {
        let Some(change) = change else {
            // A refresh-only plan does not list an object that it has read and found unchanged.
            let found = plan.prior_state.resources.get(self.origin);
            if let Some(found) = found.filter(|_| plan.is_refresh_only) {
                self.object = found.clone();
            }
            return Some(self);
        };
        if change.action == Action::Forget {
            return None;
        }
        let Some(found) = plan.prior_state.resources.get(&change.address) else {
            return Some(self);
        };
        self.is_planned = !plan.is_refresh_only;
        if change.action == Action::Delete {
            // As in any plan, an object that has moved is deleted under its old name.
            if has_same_type(self.origin, &change.address) {
                self.object = found.clone();
            }
            // A `removed` block has overridden the object's `destroy = false`.
            self.object.skip_destroy = false;
        } else {
            self.address = &change.address;
            self.object = with_planned_marks(found, change);
        }
        Some(self)
    }
}

fn has_same_type(first: &InstanceAddress, second: &InstanceAddress) -> bool {
    first.resource.type_name == second.resource.type_name
}

/// Adds the sensitive marks of the configuration, which an old state file or an import lacks.
fn with_planned_marks(found: &StateObject, change: &ResourceChange) -> StateObject {
    StateObject {
        value: found.value.mark_paths(&change.after.marked_paths()),
        ..found.clone()
    }
}

/// Returns the objects that the plan imports and replaces, unless they are among the `known` entries.
fn replaced_imports<'a>(
    session: &Session<'_>,
    plan: &'a PlannedChanges,
    known: &[Entry<'_>],
) -> Vec<Entry<'a>> {
    let current = known.iter().filter(|entry| !entry.is_deposed);
    let known = BTreeSet::from_iter(current.map(|entry| entry.address));
    let changes = plan.resources.iter().filter(|change| {
        replaces_import(change, session.stored) && !known.contains(&change.address)
    });
    // The objects of a state file count upwards.
    let positions = (0..ObjectRecord::MAX_POSITION).rev();
    let entries = changes.zip(positions).filter_map(|(change, position)| {
        let found = plan.prior_state.resources.get(&change.address)?;
        Some(Entry {
            id: ObjectRecord::provisional_id(position, 0),
            origin: &change.address,
            address: &change.address,
            object: with_planned_marks(found, change),
            is_deposed: false,
            is_planned: true,
        })
    });
    entries.collect()
}

/// Makes the planned actions refer to the recorded objects, and adds an entry for each object that
/// has no action.
fn link_actions(entries: &[Entry<'_>], changes: &mut Changes) {
    let current = entries.iter().filter(|entry| !entry.is_deposed);
    let current = BTreeMap::from_iter(current.map(|it| (it.address.to_resource_name(), it)));
    let recorded = BTreeSet::from_iter(current.values().map(|entry| entry.id));
    changes.instances.retain_mut(|planned| {
        let provisional = planned
            .instance
            .filter(|id| ObjectRecord::is_provisional(*id));
        match (planned.action, current.get(&planned.name)) {
            // An object that moves to another type is recorded with that type.
            (InstanceAction::Forget, _) => {
                return provisional.is_none_or(|id| !recorded.contains(&id));
            }
            (_, Some(entry)) => planned.instance = Some(entry.id),
            // The object is missing.
            (InstanceAction::Delete, None) if provisional.is_some() => return false,
            (_, None) if provisional.is_some() => planned.instance = None,
            (_, None) => return true,
        }
        // What the plan has read is recorded, so no action needs to store it.
        planned.drift = None;
        planned.is_outdated = false;
        planned.read = None;
        true
    });
    for (name, entry) in current.into_iter().filter(|(_, entry)| !entry.is_planned) {
        changes.retained.remove(&name);
        changes.instances.push(PlannedInstance {
            name,
            type_name: entry.address.resource.type_name.to_string(),
            instance: Some(entry.id),
            action: InstanceAction::Unchanged,
            drift: None,
            is_outdated: false,
            read: None,
            import: None,
            clears_taint: false,
        });
    }
}

/// Adds the `bare` resources to `compiled`, so that each resource follows its dependencies.
fn declare(compiled: &mut Compiled, mut bare: Vec<CompiledResource>) {
    let mut names = BTreeSet::from_iter(bare.iter().map(|resource| resource.name.clone()));
    let mut definitions = compiled.resources.iter().flat_map(|it| &it.definition);
    // A targeted plan can refer to an instance that it leaves out. The state's dependencies may
    // point the other way, and must not close a cycle.
    let is_used = definitions.any(|definition| {
        let references = definition.references.iter().map(|it| &it.resource);
        (references.chain(&definition.depends_on)).any(|name| names.contains(name))
    });
    if !is_used {
        names.extend(compiled.resources.iter().map(|it| it.name.clone()));
    }
    for definition in bare
        .iter_mut()
        .flat_map(|resource| &mut resource.definition)
    {
        definition.depends_on.retain(|name| names.contains(name));
    }
    let position = if is_used { 0 } else { compiled.resources.len() };
    compiled.resources.splice(position..position, bare);
}
