//! Imports existing objects into resources.
//!
//! A pending import is stored with the resource, whose create action then adopts the object instead
//! of creating a new one. Until then, the object is neither read nor modified.

use crate::command::{Definition, Difference, ExistingObject, Import, TypeTraits};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::holder::holder_of_object;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::permit::{is_protected, rule_set};
use crate::row::{ID_SUFFIX_SEPARATOR, PendingStep, ReportedDrift};
use crate::rules::placement::required_host;
use crate::state::State;
use crate::state::physical_ids::{display_id, is_same_object};
use std::collections::{BTreeMap, BTreeSet};

impl ApplyContext<'_> {
    /// Imports all items, or rejects the command if any item is invalid.
    pub(crate) fn import(&mut self, stack: StackId, items: Vec<Import>) -> Outcome {
        let mut names = BTreeSet::new();
        for item in &items {
            let name = &item.resource;
            let found = if names.insert(name) {
                self.state.find_resource(stack, name)
            } else {
                Err(Rejection::DuplicateResource { name: name.clone() })
            };
            if let Err(rejection) = found.and_then(|id| check_import(self.state, id, &item.object))
            {
                return Outcome::Rejected(rejection);
            }
        }
        for item in items {
            self.import_one(stack, item);
        }
        Outcome::Accepted
    }

    /// Applies the imports that accompany a change.
    ///
    /// The imports are queued instead if the change is not fully applied yet, or if they are too
    /// many for one log entry. No action starts in the stack while imports are queued.
    pub(crate) fn apply_or_queue_imports(&mut self, stack: StackId, items: Vec<Import>) {
        if items.is_empty() {
            return;
        }
        if self.state.stack(stack).has_pending_changes() || items.len() > self.items_per_entry() {
            self.edit_stack(stack)
                .queue
                .push(PendingStep::Import(items));
            self.state.queues.insert(stack);
        } else {
            self.import_all(stack, items);
        }
    }

    pub(crate) fn import_all(&mut self, stack: StackId, items: Vec<Import>) {
        for item in items {
            self.import_one(stack, item);
        }
    }

    fn import_one(&mut self, stack: StackId, item: Import) {
        let checked = self
            .state
            .find_resource(stack, &item.resource)
            .and_then(|id| check_import(self.state, id, &item.object).map(|()| id));
        match checked {
            Ok(id) => self.record_import(stack, id, &item.resource, item.object),
            // The object to import still belongs to another instance, so the import cannot finish
            // yet. Record the import anyway. The resource then waits for the object instead of
            // creating a new object.
            Err(Rejection::PhysicalIdHeld { physical_id }) => {
                let message = Message::ImportBlocked { physical_id };
                self.emit(Some(stack), EventKind::Resolved, message);
                if let Ok(id) = self.state.find_resource(stack, &item.resource) {
                    self.record_import(stack, id, &item.resource, item.object);
                }
            }
            // The resource has changed since the import was accepted, so skip the import.
            Err(rejection) => {
                let resource = item.resource;
                let message = match rejection {
                    Rejection::HasObject { physical_id, .. } => Message::ImportSkippedHasObject {
                        resource,
                        physical_id,
                    },
                    Rejection::ActionInFlight { .. } => {
                        Message::ImportSkippedInProgress { resource }
                    }
                    Rejection::NothingToImport { .. } => {
                        Message::ImportSkippedUnsupported { resource }
                    }
                    _ => Message::ImportSkippedNotFound { resource },
                };
                self.emit(Some(stack), EventKind::Resolved, message);
            }
        }
    }

    fn record_import(
        &mut self,
        stack: StackId,
        id: ResourceId,
        name: &Text,
        object: ExistingObject,
    ) {
        let current = self.state.resource(id).current;
        if let Some(current) = current {
            let row = &self.state.instance(current).row;
            if succeeds_vanished(self.state, current, &object) {
                self.repair_drift(current, ReportedDrift::Vanished);
            } else if row.is_present() && self.state.wanted(current) {
                return;
            } else if row.is_unknown() && (row.on_hold || !row.traits.can_probe) {
                // An interrupted action is waiting for the operator to state whether it created an
                // object. The import is the answer, and names the only object that the resource has.
                if self.state.has(Feature::CorrectableAnswers) {
                    self.give_up_object(current);
                } else {
                    self.resolve_as_absent(current);
                }
            }
        }
        self.retry(stack, name);
        let message = if object.is_leftover() {
            Message::AdoptionScheduled
        } else {
            let definition = self.state.resource(id).definition();
            let type_name = definition.map(|digest| self.state.type_name(digest));
            let type_name = type_name.map_or("", |type_name| &**type_name);
            let physical_id = display_id(type_name, &object.physical_id).into();
            Message::ImportScheduled { physical_id }
        };
        self.emit_resource(id, EventKind::Resolved, message);
        let extras = &mut self.state.resource_mut(id).row.extras;
        extras.edit(|extras| extras.import = Some(Box::new(object)));
        self.touch_resource(id);
        self.enqueue(id);
    }

    /// Clears the resource's pending import. Returns `true` if an import was pending.
    pub(crate) fn end_import(&mut self, id: ResourceId) -> bool {
        let extras = &mut self.state.resource_mut(id).row.extras;
        let ended = extras.edit(|extras| extras.import.take()).is_some();
        if ended {
            self.touch_resource(id);
        }
        ended
    }
}

fn id_held_rejection(type_name: &str, object: &ExistingObject) -> Rejection {
    Rejection::PhysicalIdHeld {
        physical_id: display_id(type_name, &object.physical_id).into(),
    }
}

/// Validates the imports in `items`. Skips an import if the stack does not declare the target
/// resource yet.
pub(crate) fn check_imports(
    state: &State,
    stack: StackId,
    items: &[Import],
) -> Result<(), Rejection> {
    let names = &state.stack(stack).names;
    for item in items {
        if let Some(id) = names.get(&item.resource)
            && state.resource(*id).definition().is_some()
        {
            check_import(state, *id, &item.object)?;
        }
    }
    Ok(())
}

/// Rejects a change that imports an object which another instance already owns.
///
/// Covers only resources that `difference` declares and that have no instance yet.
/// `check_imports` covers resources that have an instance. If an object lives on a specific
/// host but the resource names no host, the check is deferred until the import is applied.
pub(crate) fn check_new_imports(
    state: &State,
    stack: Option<StackId>,
    difference: &Difference,
) -> Result<(), Rejection> {
    if difference.imports.is_empty() {
        return Ok(());
    }
    let set = difference.set.iter();
    let set = set.filter_map(|item| Some((&item.name, item.definition.as_ref()?)));
    let set: BTreeMap<&Text, &Definition> = set.collect();
    let has_instance = |name: &Text| {
        let names = stack.map(|stack| &state.stack(stack).names);
        let id = names.and_then(|names| names.get(name));
        id.is_some_and(|id| state.resource(*id).current.is_some())
    };
    for Import { resource, object } in &difference.imports {
        let Some(definition) = set.get(resource).filter(|_| !has_instance(resource)) else {
            continue;
        };
        let traits = definition.traits;
        let host = definition.policy.placement.host.as_deref();
        let host = host.filter(|_| traits.host_bound);
        let can_check = !traits.derived_id && (!traits.host_bound || host.is_some());
        if can_check && is_object_owned(state, &definition.type_name, host, traits, object) {
            return Err(id_held_rejection(&definition.type_name, object));
        }
    }
    Ok(())
}

/// Returns whether an instance already owns `object`.
///
/// An id with a uniqueness suffix never counts as owned. An import adds that suffix to mark the
/// object as distinct from other objects with the same provider id.
fn is_object_owned(
    state: &State,
    type_name: &str,
    host: Option<&str>,
    traits: TypeTraits,
    object: &ExistingObject,
) -> bool {
    let id = &object.physical_id;
    let holder = holder_of_object(state, type_name, host, traits, id);
    !id.contains(ID_SUFFIX_SEPARATOR) && holder.is_some()
}

/// Returns whether `object`, such as a restored backup, takes the place of a template's object that
/// a drift check found missing.
fn succeeds_vanished(state: &State, id: InstanceId, object: &ExistingObject) -> bool {
    let row = &state.instance(id).row;
    let holds_recreation = state.has(Feature::ChosenRecreation);
    // The template that brings the import has just replaced the hold with another search for the
    // missing object. If the import were skipped, that search would end in a duplicate.
    let is_rechecked = holds_recreation
        && row.consent.is_missing
        && row.is_present()
        && state.wanted(id)
        && state
            .stack(state.stack_of(id))
            .row
            .semantics()
            .imports_over_vanished;
    if !rule_set(state).may_import_over(state, id) && !is_rechecked {
        return false;
    }
    if object.is_leftover() {
        // A search that finds no leftover ends in a create, which protection leaves to a plan.
        return holds_recreation && !is_protected(state, row.resource);
    }
    let held = row.physical_id.clone().unwrap_or_default();
    !is_same_object(state.type_name_of(id), &held, &object.physical_id)
}

fn check_import(state: &State, id: ResourceId, object: &ExistingObject) -> Result<(), Rejection> {
    let resource = state.resource(id);
    let name = || resource.row.name.clone();
    let Some(definition) = resource.definition() else {
        return Err(Rejection::ResourceNotFound { name: name() });
    };
    // A `derived_id` resource exists only in Anneal's state, so the provider cannot look it up
    // by id. The import must supply the provider's private data instead.
    if resource.traits().derived_id && object.private.is_empty() {
        return Err(Rejection::NothingToImport { name: name() });
    }
    if let Some(current) = resource.current {
        let row = &state.instance(current).row;
        if row.in_flight().is_some() {
            return Err(Rejection::ActionInFlight { name: name() });
        }
        // An interrupted action may have created or adopted an object that is not recorded yet.
        // Importing a different object now would leak the first object, so wait for the probe
        // to find out.
        if row.is_unknown() && row.traits.can_probe && !row.on_hold {
            return Err(Rejection::ActionInFlight { name: name() });
        }
        let held = row.physical_id.as_ref().filter(|_| row.is_present());
        if state.wanted(current) && row.is_present() && !succeeds_vanished(state, current, object) {
            let physical_id = held.cloned().unwrap_or_default();
            let type_name = state.type_name_of(current);
            return if is_same_object(type_name, &physical_id, &object.physical_id) {
                Ok(())
            } else {
                Err(Rejection::HasObject {
                    name: name(),
                    physical_id: display_id(type_name, &physical_id).into(),
                })
            };
        }
    }
    let type_name = state.type_name(definition);
    let owned_on =
        |host: Option<&str>| is_object_owned(state, type_name, host, resource.traits(), object);
    let engines = state.engines.values();
    let mut hosts = engines.map(|engine| &*engine.row.host);
    let is_owned = match required_host(state, id).ok().flatten() {
        _ if !resource.traits().host_bound => owned_on(None),
        Some(host) => owned_on(Some(&host)),
        None => hosts.any(|host| owned_on(Some(host))),
    };
    if is_owned {
        Err(id_held_rejection(type_name, object))
    } else {
        Ok(())
    }
}
