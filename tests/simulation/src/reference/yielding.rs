//! What goes before an object that makes way, since it refers to that and can't be changed in place.

use anneal_statemachine::command::Hook;
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, ResourceId};
use anneal_statemachine::row::{Action, Observed, Role};

use super::*;

impl Reference<'_> {
    /// It is being deleted.
    pub fn deleting(&self, instance: InstanceId) -> bool {
        let assignment = self.instances[&instance].assignment.as_ref();
        assignment.is_some_and(|it| !it.lost && it.action == Action::Delete)
    }

    /// Its resource is wanted again, and its engine does not begin its deletion if it has not yet.
    pub fn is_declined_in_time(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_first = row.assignment.as_ref().is_some_and(|it| it.first_delete);
        self.deleting(instance) && is_first && !row.condemned
    }

    /// It goes before something that it stands on.
    pub fn yields(&self, instance: InstanceId) -> bool {
        let below = &self.instances[&instance].requires;
        below.iter().any(|below| self.goes_before(instance, *below))
    }

    /// It goes before this one, which it stands on.
    pub fn goes_before(&self, instance: InstanceId, below: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_there = matches!(row.observed, Observed::Present { .. });
        if !(self.deleting(instance) || (is_there && !self.in_flight(instance))) {
            return false;
        }
        if !self.is_made_anew(instance) || !self.makes_way(below) {
            return false;
        }
        if self.is_left(instance) || self.is_left(below) {
            return false;
        }
        // Nobody wants it any more, whatever becomes of the other one.
        let can_be_declined =
            self.deleting(instance) && row.assignment.as_ref().is_some_and(|it| it.first_delete);
        if row.role != Role::Current
            || !self.wanted(row.resource)
            || row.condemned
            || (row.delete_begun && !can_be_declined)
        {
            return true;
        }
        self.refers_to(instance, self.instances[&below].resource)
            && !self.may_not_be_replaced(row.resource)
            && !self.is_right(instance)
    }

    /// It is never deleted.
    fn is_left(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_retained = self.policy(row.resource).deletion == DeletionPolicy::Retain;
        (is_retained && !row.condemned) || row.traits.is_reference()
    }

    fn is_made_anew(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let type_name = |digest: Digest| self.definition(digest).map(|it| &it.type_name);
        match self.goal(row.resource) {
            _ if row.replaced_along => true,
            Some((definition, traits))
                if row.role == Role::Current
                    && type_name(definition) == type_name(row.definition) =>
            {
                traits.made_anew
            }
            _ => row.traits.made_anew,
        }
    }

    /// By a value, as it was made or as it is to be.
    fn refers_to(&self, instance: InstanceId, below: ResourceId) -> bool {
        let row = self.instances[&instance];
        let name = &self.resources[&below].name;
        let goal = self.goal(row.resource).map(|(definition, _)| definition);
        let definitions = [Some(row.definition), goal].into_iter().flatten();
        let mut definitions = definitions.filter_map(|digest| self.definition(digest));
        definitions.any(|it| it.references.iter().any(|it| it.resource == *name))
    }

    pub fn may_not_be_replaced(&self, resource: ResourceId) -> bool {
        let policy = self.policy(resource);
        let hooks = self.resources[&resource].hooks.as_ref();
        let is_protected = |stack: &StackRow| stack.options.protect;
        self.stack_of(resource).is_some_and(is_protected)
            || policy.protect
            || policy.restricted.replace
            || hooks.is_some_and(|it| it.at.is_some() || it.due.has(Hook::PreUpdate))
    }

    fn is_right(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let mut below = self.resources[&row.resource].requires.iter();
        row.fingerprint.is_some()
            && row.fingerprint == self.desired_fingerprint(row.resource)
            && below.all(|below| self.stands_firm_on(row.resource, *below))
    }
}
