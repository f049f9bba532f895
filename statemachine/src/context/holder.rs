//! Who holds an object. A program may give several objects the same id, and one object may be found by its id from several
//! stacks: so the two are asked for in different ways.

use crate::command::{IdScope, TypeTraits, Value};
use crate::context::ApplyContext;
use crate::digest::{Digest, value_digest};
use crate::id::{InstanceId, Text};
use crate::row::{APART, Action, Observed};
use crate::state::names::shown_id;

impl ApplyContext<'_> {
    pub(crate) fn type_name_of(&self, id: InstanceId) -> &Text {
        let definition = self.state.instance(id).row.definition;
        &self.state.catalogue.definition(definition).type_name
    }

    /// Where a definition of an instance leads. One that is wanted no longer tells nothing; what follows it does.
    pub(crate) fn realm_of(&self, id: InstanceId, definition: Digest) -> u32 {
        let row = &self.state.instance(id).row;
        let resource = self.state.resource(row.resource);
        match resource.definition() == Some(definition) {
            true => resource.traits().realm,
            false => row.traits.realm,
        }
    }

    /// The scope of an id that is reported for an instance: the report's, or else the stored one.
    pub(crate) fn scope_of(&self, id: InstanceId) -> IdScope {
        match self.reported.scope.is_scoped() {
            true => self.reported.scope,
            false => self.state.instance(id).row.id_scope,
        }
    }

    /// Another instance that holds this physical id in an overlapping scope.
    pub(crate) fn other_holder(&self, id: InstanceId, physical_id: &str) -> Option<InstanceId> {
        let scope = self.scope_of(id);
        self.state.other_holders(id, physical_id, scope).next()
    }

    /// The instance that owns the object that a create found in its way.
    pub(crate) fn holder_in_the_way(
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

    /// The holder that keeps an instance with a scoped id from taking that id.
    fn scoped_rival(&self, id: InstanceId, physical_id: &str) -> Option<InstanceId> {
        let row = &self.state.instance(id).row;
        if row.seen_present && row.physical_id.as_deref() == Some(physical_id) {
            // An update may move the scope. The object is still the one that the instance had.
            return None;
        }
        if self.takes_over_named(id) {
            // Nothing was created, so a refusal leaks nothing. Other credentials may well lead to
            // the holder's object.
            let scope = self.scope_of(id).in_any_account();
            return self.state.other_holders(id, physical_id, scope).next();
        }
        match self.reported.shared {
            true => None,
            false => self.other_holder(id, physical_id),
        }
    }

    /// The unscoped holder of the object that has this id where a provider with these traits leads.
    /// Scoped holders are checked when an engine reports, because only engines can compute scopes.
    pub(crate) fn holder_of_object(
        &self,
        type_name: &str,
        host: Option<&str>,
        traits: TypeTraits,
        physical_id: &str,
    ) -> Option<InstanceId> {
        let held = &self.state.held;
        let exactly = held.holder(type_name, host, physical_id);
        let mut known = held.known_as(type_name, shown_id(type_name, physical_id));
        exactly.or_else(|| {
            known.find(|holder| self.state.instance(*holder).row.traits.realm == traits.realm)
        })
    }

    /// Other instances whose objects people know by the same id, in the same place.
    fn others_known_as(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> impl Iterator<Item = InstanceId> {
        let type_name = self.type_name_of(id);
        let realm = self.state.instance(id).row.traits.realm;
        let known = self
            .state
            .held
            .known_as(type_name, shown_id(type_name, physical_id));
        known.filter(move |holder| {
            *holder != id && self.state.instance(*holder).row.traits.realm == realm
        })
    }

    /// The same for an object that is taken for an instance's, if another instance holds it.
    pub(crate) fn other_holder_of_object(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> Option<InstanceId> {
        let exactly = self.other_holder(id, physical_id);
        exactly.or_else(|| self.others_known_as(id, physical_id).next())
    }

    /// Who holds what was reported to be an instance's. What was found by its id may be another's, whatever else is of the same
    /// name: it was to be taken over, or a lost create was to make it, of which its host can't tell any more.
    pub(crate) fn holder_of_found(
        &self,
        id: InstanceId,
        physical_id: &str,
        values: &[Value],
    ) -> Option<InstanceId> {
        if self.scope_of(id).is_scoped() {
            return self.scoped_rival(id, physical_id);
        }
        let row = &self.state.instance(id).row;
        let import = self.state.resource(row.resource).row.import.as_ref();
        let may_be_adopted = row.traits.outlives_engine && self.takes_over(id);
        let import = import.filter(|_| self.takes_over_named(id) || may_be_adopted);
        let effect = row.effect.as_ref().filter(|_| row.traits.outlives_engine);
        let is_sought = row.observed == Observed::Unknown
            && !row.seen_present
            && row.physical_id.is_none()
            && effect.is_some_and(|it| it.action == Action::Create && it.host.is_none());
        let shown = shown_id(self.type_name_of(id), physical_id);
        match import {
            // Whoever imports it has told it from others with the same id.
            Some(object) if object.physical_id.contains(APART) => {
                self.other_holder(id, physical_id)
            }
            Some(object) if *object.physical_id == *shown => {
                self.other_holder_of_object(id, physical_id)
            }
            // Some providers import by another id than they give. Others give one id to many objects, which differ in the rest.
            Some(_) => self.other_holder(id, physical_id).or_else(|| {
                let mut known = self.others_known_as(id, physical_id);
                known.find(|holder| self.may_be(*holder, values))
            }),
            None if is_sought => self.other_holder_of_object(id, physical_id),
            None => self.other_holder(id, physical_id),
        }
    }

    /// Whether what is known of an instance contradicts none of these values. Null says nothing: imports leave much of it.
    fn may_be(&self, id: InstanceId, values: &[Value]) -> bool {
        let null = value_digest(b"null");
        let outputs = &self.state.instance(id).row.outputs;
        values.iter().all(|value| {
            let mut known = outputs.iter().filter(|known| known.name == value.name);
            known.all(|known| {
                known.digest == value.digest || known.digest == null || value.digest == null
            })
        })
    }
}
