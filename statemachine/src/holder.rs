//! Finds the *holder* of an object: the instance that owns the object.
//!
//! The ids that provider plugins assign (*display ids*) are not always unique, so Anneal appends a
//! suffix to form the *physical id*. Two stacks could then track the same object under different
//! suffixes. Looking up the display id detects this case.

use crate::command::{IdScope, ReportedScope, TypeTraits, Value};
use crate::digest::{Digest, value_digest};
use crate::id::InstanceId;
use crate::level::Feature;
use crate::permit::{is_untracked_create, rule_set};
use crate::row::ID_SUFFIX_SEPARATOR;
use crate::state::State;
use crate::state::physical_ids::display_id;

/// Attributes that a service assigns to an object for its whole life. The list is part of the
/// log's rules: changing it would change the effect of stored entries.
const PERMANENT_ATTRIBUTES: [&str; 6] = ["arn", "node_id", "self_link", "uid", "urn", "uuid"];

/// A view of the state that also knows the id scope of the report that is being applied.
pub(crate) struct Holders<'s> {
    pub(crate) state: &'s State,
    pub(crate) reported: &'s ReportedScope,
}

impl Holders<'_> {
    /// Returns the instance's realm, such as a region. If `definition` is the resource's desired
    /// definition, returns that definition's realm instead. Realms are not stored for other
    /// definitions.
    pub(crate) fn realm_of(&self, id: InstanceId, definition: Digest) -> u32 {
        let row = &self.state.instance(id).row;
        let resource = self.state.resource(row.resource);
        if resource.definition() == Some(definition) {
            resource.traits().realm
        } else {
            row.traits.realm
        }
    }

    /// Returns the location and account within which the instance's physical id is unique. Prefers
    /// a newly reported value to the stored value.
    pub(crate) fn scope_of(&self, id: InstanceId) -> IdScope {
        if self.reported.scope.is_scoped() {
            self.reported.scope
        } else {
            self.state.instance(id).row.id_scope
        }
    }

    /// Returns an instance other than `id` that owns the same object: the instance has
    /// `physical_id`, and its `IdScope` overlaps that of `id`.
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
        // A create can conflict with an object that belongs to another account. Search for the
        // owning instance in all accounts.
        let scope = self.scope_of(id).in_any_account();
        let in_scope = self.state.other_holders(id, physical_id, scope).next();
        if in_scope.is_some() || !self.reported.shared {
            return in_scope;
        }
        // The scope of a `shared` id is derived from the definition, so an edit can change the
        // scope while the object stays the same. The owner may therefore be an old instance in
        // another scope. Accept only an instance of this stack that is due for deletion.
        let stack_of = |id: InstanceId| {
            let resource = self.state.instance(id).row.resource;
            self.state.resource(resource).row.stack
        };
        let mut all = self
            .state
            .other_holders(id, physical_id, IdScope::default());
        all.find(|holder| !self.state.wanted(*holder) && stack_of(*holder) == stack_of(id))
    }

    /// Checks whether instance `id` may own the object with `physical_id`, and returns the
    /// conflicting owner if not. Used for ids that are unique only within a location and account
    /// (`IdScope`).
    fn scoped_holder(&self, id: InstanceId, physical_id: &str) -> Option<InstanceId> {
        let row = &self.state.instance(id).row;
        if row.seen_present && row.physical_id.as_deref() == Some(physical_id) {
            // No conflict: the instance already owned this object, even if an update has changed
            // the recorded location or account.
            return None;
        }
        if self.state.is_importing_by_id(id)
            && rule_set(self.state).searches_all_accounts(self.state.type_name_of(id))
        {
            // Look for an owner in all accounts, because different credentials may reach the same
            // object. A false match is safe here: unlike a create, a rejected import leaves no new
            // object behind.
            let scope = self.scope_of(id).in_any_account();
            return self.state.other_holders(id, physical_id, scope).next();
        }
        if self.reported.shared {
            None
        } else {
            self.other_holder(id, physical_id)
        }
    }

    /// Returns the other instances that have the same provider-assigned id as `physical_id`. The
    /// suffix that Anneal adds to make ids unique is ignored. Only the region, project or account
    /// of instance `id` is searched.
    fn others_with_display_id(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> impl Iterator<Item = InstanceId> {
        let type_name = self.state.type_name_of(id);
        let realm = self.state.instance(id).row.traits.realm;
        let by_display_id = self
            .state
            .physical_ids
            .with_display_id(type_name, display_id(type_name, physical_id));
        by_display_id.filter(move |holder| {
            *holder != id && self.state.instance(*holder).row.traits.realm == realm
        })
    }

    /// Returns an instance other than `id` that owns the object. Tries the exact physical id first,
    /// then the display id (the physical id without its disambiguating suffix).
    pub(crate) fn other_holder_of_object(
        &self,
        id: InstanceId,
        physical_id: &str,
    ) -> Option<InstanceId> {
        let exact = self.other_holder(id, physical_id);
        exact.or_else(|| self.others_with_display_id(id, physical_id).next())
    }

    /// Checks whether the object that an engine reported for instance `id` already has another
    /// owner, and returns that owner.
    ///
    /// Physical ids are normally compared in full, including Anneal's uniqueness suffix. The suffix
    /// is ignored if the engine looked up an existing object, because the owner may use a different
    /// suffix. Engines look up objects for imports, and for interrupted creates whose result is no
    /// longer available.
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
        let may_be_adopted = row.traits.outlives_engine && self.state.is_importing(id);
        let import = import.filter(|_| self.state.is_importing_by_id(id) || may_be_adopted);
        let display = display_id(self.state.type_name_of(id), physical_id);
        match import {
            // The imported id already has the suffix that Anneal adds to distinguish objects with
            // the same provider id. The id is therefore unique, and only an exact match is a
            // conflict.
            Some(object) if object.physical_id.contains(ID_SUFFIX_SEPARATOR) => {
                self.other_holder(id, physical_id)
            }
            Some(object) if *object.physical_id == *display => {
                self.other_holder_of_object(id, physical_id)
            }
            // The provider returned a different id than the import specified. Some providers give
            // many objects the same id. So unless the full physical id matches, require the
            // attributes to match too.
            Some(_) => self.other_holder(id, physical_id).or_else(|| {
                let mut by_display_id = self.others_with_display_id(id, physical_id);
                by_display_id.find(|holder| self.attributes_match(*holder, values))
            }),
            None if is_untracked_create(row) => self.other_holder(id, physical_id).or_else(|| {
                let mut by_display_id = self.others_with_display_id(id, physical_id);
                by_display_id.find(|holder| !self.has_other_object(*holder, id, values))
            }),
            None => self.other_holder(id, physical_id),
        }
    }

    /// Returns whether the object of `holder` is proven to differ from the one that a probe has found
    /// for the lost create of `id`. A plugin's ids may be unique only within an account.
    fn has_other_object(&self, holder: InstanceId, id: InstanceId, values: &[Value]) -> bool {
        if !self.state.has(Feature::CorrectableAnswers) {
            return false;
        }
        let held = &self.state.instance(holder).row;
        let lost = self.state.instance(id).row.effect.as_deref();
        // The holder already had its object when the create looked for this one, and found none.
        let is_older = lost.is_some_and(|lost| {
            lost.origin.was_absent && held.is_present() && held.last_change < lost.key
        });
        let unset = [value_digest(b"null"), value_digest(b"\"\"")];
        let differs = |value: &Value| {
            let is_permanent =
                (value.name.as_deref()).is_some_and(|name| PERMANENT_ATTRIBUTES.contains(&name));
            let stored = held.output(value.name.as_ref());
            is_permanent
                && !unset.contains(&value.digest)
                && stored.is_some_and(|stored| stored != value.digest && !unset.contains(&stored))
        };
        is_older || values.iter().any(differs)
    }

    /// Returns whether `values` agree with the instance's stored attributes. Ignores attributes
    /// that are missing or null on either side, because imports leave many attributes null.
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

/// Returns the instance that owns `physical_id` in `traits.realm` (the provider's target, such
/// as a region).
///
/// Instances that have an `IdScope` (a location and account) are not searched. Only an engine
/// can compute the scope of `physical_id`, so a conflict with those instances is detected
/// later, from the engine's report.
pub(crate) fn holder_of_object(
    state: &State,
    type_name: &str,
    host: Option<&str>,
    traits: TypeTraits,
    physical_id: &str,
) -> Option<InstanceId> {
    let held = &state.physical_ids;
    let exact = held.holder(type_name, host, physical_id);
    let mut by_display_id = held.with_display_id(type_name, display_id(type_name, physical_id));
    exact.or_else(|| {
        by_display_id.find(|holder| state.instance(*holder).row.traits.realm == traits.realm)
    })
}
