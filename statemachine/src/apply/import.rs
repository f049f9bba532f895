//! Import: a person says which objects that somebody else has made become the resources' own. That is kept with the resource:
//! when it is made, the object is taken over instead. Until then nothing of it is known, and nothing happens to it.

use crate::command::{Definition, Difference, Existing, Import, TypeTraits};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{APART, Pending};
use crate::rules::placement::required_host;
use crate::state::names::{is_same_object, shown_id};
use std::collections::{BTreeMap, BTreeSet};

impl ApplyContext<'_> {
    /// All of them, or none.
    pub(crate) fn import(&mut self, stack: StackId, items: Vec<Import>) -> Outcome {
        let mut names = BTreeSet::new();
        for item in &items {
            let name = &item.resource;
            let found = match names.insert(name) {
                true => self.find_resource(stack, name),
                false => Err(Rejection::DuplicateResource { name: name.clone() }),
            };
            if let Err(rejection) = found.and_then(|id| self.check_import(id, &item.object)) {
                return Outcome::Rejected(rejection);
            }
        }
        for item in items {
            self.import_one(stack, item);
        }
        Outcome::Taken
    }

    /// What a change imports is checked as far as it is there.
    pub(crate) fn check_imports(&self, stack: StackId, items: &[Import]) -> Result<(), Rejection> {
        let names = &self.state.stack(stack).names;
        for item in items {
            if let Some(id) = names.get(&item.resource)
                && self.state.resource(*id).definition().is_some()
            {
                self.check_import(*id, &item.object)?;
            }
        }
        Ok(())
    }

    /// What a change declares and imports at once must be free to be taken over. What has its object already is checked by that, and
    /// what is bound to a host that nobody has named yet when it is imported.
    pub(crate) fn check_new_imports(
        &self,
        stack: Option<StackId>,
        difference: &Difference,
    ) -> Result<(), Rejection> {
        if difference.imports.is_empty() {
            return Ok(());
        }
        let set = difference.set.iter();
        let set = set.filter_map(|item| Some((&item.name, item.definition.as_ref()?)));
        let set: BTreeMap<&Text, &Definition> = set.collect();
        let is_there = |name: &Text| {
            let names = stack.map(|stack| &self.state.stack(stack).names);
            let id = names.and_then(|names| names.get(name));
            id.is_some_and(|id| self.state.resource(*id).current.is_some())
        };
        for Import { resource, object } in &difference.imports {
            let Some(definition) = set.get(resource).filter(|_| !is_there(resource)) else {
                continue;
            };
            let traits = definition.traits;
            let host = definition.policy.placement.host.as_deref();
            let host = host.filter(|_| traits.host_bound);
            let is_known = !traits.derived_id && (!traits.host_bound || host.is_some());
            if is_known && self.is_held(&definition.type_name, host, traits, object) {
                return Err(held(&definition.type_name, object));
            }
        }
        Ok(())
    }

    /// One of several with the same id has been told apart by whoever imports it: nobody else holds that.
    fn is_held(
        &self,
        type_name: &str,
        host: Option<&str>,
        traits: TypeTraits,
        object: &Existing,
    ) -> bool {
        let id = &object.physical_id;
        let holder = self.holder_of_object(type_name, host, traits, id);
        !id.contains(APART) && holder.is_some()
    }

    /// Takes the imports of a change, once all that it declares has been taken in. Nothing of the stack starts before that.
    pub(crate) fn import_with(&mut self, stack: StackId, items: Vec<Import>) {
        if items.is_empty() {
            return;
        }
        if self.state.stack(stack).takes_in() || items.len() > self.items_per_entry() {
            self.edit_stack(stack).queue.push(Pending::Import(items));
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
            .find_resource(stack, &item.resource)
            .and_then(|id| self.check_import(id, &item.object).map(|()| id));
        match checked {
            Ok(id) => self.imported(stack, id, &item.resource, item.object),
            // It waits for the object: nothing may be made in its place.
            Err(Rejection::PhysicalIdHeld { physical_id }) => {
                let message = Message::ImportBlocked { physical_id };
                self.emit(Some(stack), EventKind::Resolved, message);
                if let Ok(id) = self.find_resource(stack, &item.resource) {
                    self.imported(stack, id, &item.resource, item.object);
                }
            }
            // Something else is there by now, and stays.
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

    fn check_import(&self, id: ResourceId, object: &Existing) -> Result<(), Rejection> {
        let resource = self.state.resource(id);
        let name = || resource.row.name.clone();
        let Some(definition) = resource.definition() else {
            return Err(Rejection::ResourceNotFound { name: name() });
        };
        // What has no outside takes over what is known of it, or nothing.
        if resource.traits().derived_id && object.private.is_empty() {
            return Err(Rejection::NothingToImport { name: name() });
        }
        if let Some(current) = resource.current {
            let row = &self.state.instance(current).row;
            if row.flight().is_some() {
                return Err(Rejection::ActionInFlight { name: name() });
            }
            // What was lost may have made an object, or taken one over, which nobody would look for any more.
            if row.is_unknown() && row.traits.can_look && !row.on_hold {
                return Err(Rejection::ActionInFlight { name: name() });
            }
            let held = row.physical_id.as_ref().filter(|_| row.is_present());
            if self.state.wanted(current) && row.is_present() {
                let physical_id = held.cloned().unwrap_or_default();
                let type_name = self.type_name_of(current);
                return match is_same_object(type_name, &physical_id, &object.physical_id) {
                    true => Ok(()),
                    false => Err(Rejection::HasObject {
                        name: name(),
                        physical_id: shown_id(type_name, &physical_id).into(),
                    }),
                };
            }
        }
        let type_name = &self.state.catalogue.definition(definition).type_name;
        let held_on = |host: Option<&str>| self.is_held(type_name, host, resource.traits(), object);
        let engines = self.state.engines.values();
        let mut hosts = engines.map(|engine| &*engine.row.host);
        let is_held = match required_host(self.state, id).ok().flatten() {
            _ if !resource.traits().host_bound => held_on(None),
            Some(host) => held_on(Some(&host)),
            None => hosts.any(|host| held_on(Some(host))),
        };
        match is_held {
            true => Err(held(type_name, object)),
            false => Ok(()),
        }
    }

    fn imported(&mut self, stack: StackId, id: ResourceId, name: &Text, object: Existing) {
        let current = self.state.resource(id).current;
        if let Some(current) = current {
            let row = &self.state.instance(current).row;
            if row.is_present() && self.state.wanted(current) {
                return;
            }
            if row.is_unknown() && (row.on_hold || !row.traits.can_look) {
                // Whoever says what the object is, says that there is no other.
                self.nothing_is_there(current);
            }
        }
        self.retry(stack, name);
        let message = match object.is_whatever_is_left() {
            true => Message::AdoptionScheduled,
            false => {
                let definition = self.state.resource(id).definition();
                let type_name = definition.map(|it| &self.state.catalogue.definition(it).type_name);
                let type_name = type_name.map_or("", |type_name| &**type_name);
                let physical_id = shown_id(type_name, &object.physical_id).into();
                Message::ImportScheduled { physical_id }
            }
        };
        self.emit_resource(id, EventKind::Resolved, message);
        self.state.resource_mut(id).row.import = Some(Box::new(object));
        self.touch_resource(id);
        self.enqueue(id);
    }

    /// Whether the instance is to be an object that was there before. What is on its way out leaves that to the next one.
    pub(crate) fn takes_over(&self, id: InstanceId) -> bool {
        let row = &self.state.instance(id).row;
        self.state.wanted(id) && self.state.resource(row.resource).row.import.is_some()
    }

    /// Whether it is to be an object that a person has named.
    pub(crate) fn takes_over_named(&self, id: InstanceId) -> bool {
        let resource = self.state.instance(id).row.resource;
        let import = self.state.resource(resource).row.import.as_ref();
        self.takes_over(id) && import.is_some_and(|object| !object.is_whatever_is_left())
    }

    /// The resource has its object, or is to have none.
    pub(crate) fn end_import(&mut self, id: ResourceId) -> bool {
        let ended = self.state.resource_mut(id).row.import.take().is_some();
        if ended {
            self.touch_resource(id);
        }
        ended
    }
}

fn held(type_name: &str, object: &Existing) -> Rejection {
    Rejection::PhysicalIdHeld {
        physical_id: shown_id(type_name, &object.physical_id).into(),
    }
}
