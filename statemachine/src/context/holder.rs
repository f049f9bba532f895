//! Finds the holder of an object, meaning the instance that owns it.
//!
//! A provider plugin may give several objects the same id, so their physical ids carry a suffix
//! that tells them apart. Several stacks may also find the same object by its display id, which
//! omits the suffix. There are therefore separate lookups by physical id and by display id.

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

    /// Returns the realm (such as a region) that the instance will be in once `definition` is
    /// applied. If `definition` is no longer the desired one, its realm is unknown, so this returns
    /// the instance's current realm.
    pub(crate) fn realm_of(&self, id: InstanceId, definition: Digest) -> u32 {
        let row = &self.state.instance(id).row;
        let resource = self.state.resource(row.resource);
        match resource.definition() == Some(definition) {
            true => resource.traits().realm,
            false => row.traits.realm,
        }
    }

    /// Returns the scope of the instance's physical id, preferring the report being applied over
    /// the stored value.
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

    /// After a create fails with a conflict, returns the instance that owns the existing object.
    pub(crate) fn conflicting_holder(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> Option<InstanceId> {
        // The conflict proves that the provider can see the object, so search all accounts.
        let scope = self.scope_of(id).in_any_account();
        let in_scope = self.state.other_holders(id, physical_id, scope).next();
        if in_scope.is_some() || !self.reported.shared {
            return in_scope;
        }
        // A shared scope is derived from the definition, so it may have changed with the
        // definition. In that case, the object belongs to the instance being replaced or to a
        // resource that the same change removed.
        let stack_of = |id: InstanceId| {
            let resource = self.state.instance(id).row.resource;
            self.state.resource(resource).row.stack
        };
        let mut all = self
            .state
            .other_holders(id, physical_id, IdScope::default());
        all.find(|holder| !self.state.wanted(*holder) && stack_of(*holder) == stack_of(id))
    }

    /// Returns another instance whose ownership prevents `id` from taking the scoped id
    /// `physical_id`, if any.
    fn scoped_holder(&self, id: InstanceId, physical_id: &str) -> Option<InstanceId> {
        let row = &self.state.instance(id).row;
        if row.seen_present && row.physical_id.as_deref() == Some(physical_id) {
            // The instance already owned this object. An update can change the scope without
            // changing the object.
            return None;
        }
        if self.is_importing_by_id(id) {
            // An import creates nothing, so rejecting it cannot leak an object. Search all
            // accounts, because different credentials may reach the same object.
            let scope = self.scope_of(id).in_any_account();
            return self.state.other_holders(id, physical_id, scope).next();
        }
        match self.reported.shared {
            true => None,
            false => self.other_holder(id, physical_id),
        }
    }

    /// Returns the instance that holds `physical_id` in the realm of `traits`, ignoring instances
    /// whose ids have a scope. Only engines can compute scopes, so those instances are checked
    /// later, when an engine reports.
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

    /// Returns another instance that already owns the object that an engine reported for `id`.
    ///
    /// If the object was looked up by id rather than created, another instance may own it under a
    /// different suffix, so display ids are compared too. This happens for imports, and for lost
    /// creates whose host can no longer report the result.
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
            // The import specifies the suffix, so it identifies exactly one object.
            Some(object) if object.physical_id.contains(ID_SUFFIX_SEPARATOR) => {
                self.other_holder(id, physical_id)
            }
            Some(object) if *object.physical_id == *display => {
                self.other_holder_of_object(id, physical_id)
            }
            // Some providers report a different id from the one used for the import. A matching
            // display id is not enough here, because some providers give many objects the same id,
            // so also compare the attributes.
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
