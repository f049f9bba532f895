//! Finds the instance that owns an object.
//!
//! A provider plugin may give several objects the same id, and several stacks may find the same
//! object by its id. Lookups by exact physical id and by display id are therefore separate.

use crate::command::{IdScope, TypeTraits, Value};
use crate::context::ApplyContext;
use crate::digest::{Digest, value_digest};
use crate::id::{InstanceId, Text};
use crate::row::{Action, ID_SUFFIX_SEPARATOR, ObservedState};
use crate::state::physical_ids::display_id;

impl ApplyContext<'_> {
    pub(crate) fn type_name_of(&self, id: InstanceId) -> &Text {
        let definition = self.state.instance(id).row.definition;
        &self.state.catalogue.definition(definition).type_name
    }

    /// Returns the realm that an instance has after applying `definition`. If that definition is no
    /// longer desired, its realm is unknown and the instance keeps its current realm.
    pub(crate) fn realm_of(&self, id: InstanceId, definition: Digest) -> u32 {
        let row = &self.state.instance(id).row;
        let resource = self.state.resource(row.resource);
        match resource.definition() == Some(definition) {
            true => resource.traits().realm,
            false => row.traits.realm,
        }
    }

    /// Returns the id scope from the current report, falling back to the instance's stored scope.
    pub(crate) fn scope_of(&self, id: InstanceId) -> IdScope {
        match self.reported.scope.is_scoped() {
            true => self.reported.scope,
            false => self.state.instance(id).row.id_scope,
        }
    }

    /// Returns another instance that holds this physical id in an overlapping scope.
    pub(crate) fn other_holder(&self, id: InstanceId, physical_id: &str) -> Option<InstanceId> {
        let scope = self.scope_of(id);
        self.state.other_holders(id, physical_id, scope).next()
    }

    /// Returns the instance that owns the object that a create conflicted with.
    pub(crate) fn conflicting_holder(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> Option<InstanceId> {
        // The provider has seen the object, so a different account does not hide it.
        let scope = self.scope_of(id).in_any_account();
        let in_scope = self.state.other_holders(id, physical_id, scope).next();
        if in_scope.is_some() || !self.reported.shared {
            return in_scope;
        }
        // A shared scope follows the definition, and may have changed along with it. The object then
        // belongs to the predecessor, or to a resource that was removed in the same change.
        let stack_of = |id: InstanceId| {
            let resource = self.state.instance(id).row.resource;
            self.state.resource(resource).row.stack
        };
        let mut all = self
            .state
            .other_holders(id, physical_id, IdScope::default());
        all.find(|holder| !self.state.wanted(*holder) && stack_of(*holder) == stack_of(id))
    }

    /// Returns the holder that prevents an instance with a scoped id from claiming that id.
    fn scoped_holder(&self, id: InstanceId, physical_id: &str) -> Option<InstanceId> {
        let row = &self.state.instance(id).row;
        if row.seen_present && row.physical_id.as_deref() == Some(physical_id) {
            // An update may move the scope. The object is still the one that the instance had.
            return None;
        }
        if self.is_importing_by_id(id) {
            // No object was created, so a rejection cannot leak an object. Different credentials
            // may still reach the holder's object.
            let scope = self.scope_of(id).in_any_account();
            return self.state.other_holders(id, physical_id, scope).next();
        }
        match self.reported.shared {
            true => None,
            false => self.other_holder(id, physical_id),
        }
    }

    /// Returns the unscoped holder of a physical id in the realm of `traits`. Scoped holders are
    /// checked when an engine reports, because only engines can compute scopes.
    pub(crate) fn holder_of_object(
        &self,
        type_name: &str,
        host: Option<&str>,
        traits: TypeTraits,
        physical_id: &str,
    ) -> Option<InstanceId> {
        let held = &self.state.physical_ids;
        let exact = held.holder(type_name, host, physical_id);
        let mut by_display_id = held.with_display_id(type_name, display_id(type_name, physical_id));
        exact.or_else(|| {
            by_display_id
                .find(|holder| self.state.instance(*holder).row.traits.realm == traits.realm)
        })
    }

    /// Returns the other instances in the same realm whose objects have the same display id.
    fn others_with_display_id(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> impl Iterator<Item = InstanceId> {
        let type_name = self.type_name_of(id);
        let realm = self.state.instance(id).row.traits.realm;
        let by_display_id = self
            .state
            .physical_ids
            .with_display_id(type_name, display_id(type_name, physical_id));
        by_display_id.filter(move |holder| {
            *holder != id && self.state.instance(*holder).row.traits.realm == realm
        })
    }

    /// Returns another instance that holds the object, matching by exact physical id and then by
    /// display id.
    pub(crate) fn other_holder_of_object(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> Option<InstanceId> {
        let exact = self.other_holder(id, physical_id);
        exact.or_else(|| self.others_with_display_id(id, physical_id).next())
    }

    /// Returns another instance that already owns the object reported for `id`.
    ///
    /// An object that was found by its id may belong to another instance, so display ids are
    /// compared as well. This applies to imports, and to lost creates whose host can no longer
    /// report the result.
    pub(crate) fn holder_of_reported(
        &self,
        id: InstanceId,
        physical_id: &str,
        values: &[Value],
    ) -> Option<InstanceId> {
        if self.scope_of(id).is_scoped() {
            return self.scoped_holder(id, physical_id);
        }
        let row = &self.state.instance(id).row;
        let import = self.state.resource(row.resource).row.import.as_ref();
        let may_be_adopted = row.traits.outlives_engine && self.is_importing(id);
        let import = import.filter(|_| self.is_importing_by_id(id) || may_be_adopted);
        let effect = row.effect.as_ref().filter(|_| row.traits.outlives_engine);
        let is_untracked_create = row.observed == ObservedState::Unknown
            && !row.seen_present
            && row.physical_id.is_none()
            && effect.is_some_and(|lost_effect| {
                lost_effect.action == Action::Create && lost_effect.host.is_none()
            });
        let display = display_id(self.type_name_of(id), physical_id);
        match import {
            // The importer has distinguished this object from other objects with the same id.
            Some(object) if object.physical_id.contains(ID_SUFFIX_SEPARATOR) => {
                self.other_holder(id, physical_id)
            }
            Some(object) if *object.physical_id == *display => {
                self.other_holder_of_object(id, physical_id)
            }
            // Some providers import by a different id than they report. Some give the same id to
            // many objects, so compare the attribute values as well.
            Some(_) => self.other_holder(id, physical_id).or_else(|| {
                let mut by_display_id = self.others_with_display_id(id, physical_id);
                by_display_id.find(|holder| self.attributes_match(*holder, values))
            }),
            None if is_untracked_create => self.other_holder_of_object(id, physical_id),
            None => self.other_holder(id, physical_id),
        }
    }

    /// Returns whether `values` are consistent with an instance's stored attributes. Null matches
    /// any value, because imports leave many attributes null.
    fn attributes_match(&self, id: InstanceId, values: &[Value]) -> bool {
        let null = value_digest(b"null");
        let outputs = &self.state.instance(id).row.outputs;
        values.iter().all(|value| {
            let mut stored = outputs.iter().filter(|stored| stored.name == value.name);
            stored.all(|stored| {
                stored.digest == value.digest || stored.digest == null || value.digest == null
            })
        })
    }
}
