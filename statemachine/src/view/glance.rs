//! The least that can be said of a resource, for those who pass over a million of them.

use crate::StateMachine;
use crate::digest::Digest;
use crate::id::{ResourceId, StackId, Text};
use crate::state::{Resource, State};
use crate::view::Phase;

/// A resource at a glance. Unlike [`StateMachine::resource`], this computes nothing.
#[derive(Clone, Copy)]
pub struct Glance<'s> {
    /// Its name in the stack.
    pub name: &'s Text,
    /// `None`: nothing is desired, and nothing is there.
    pub phase: Option<Phase>,
    resource: &'s Resource,
    state: &'s State,
}

impl<'s> Glance<'s> {
    /// The definition that is desired, or else that of what is left.
    pub fn definition(&self) -> Option<Digest> {
        let resource = self.resource;
        resource.definition().or_else(|| {
            let left = resource.current.or_else(|| resource.deposed().next_back());
            Some(self.state.instance(left?).row.definition)
        })
    }

    /// Whether its object drifts, which is only told.
    pub fn has_drifted(&self) -> bool {
        let current = self.resource.current;
        current.is_some_and(|id| self.state.instance(id).row.drift.is_some())
    }

    /// Its type. Costs a search among all definitions.
    pub fn type_name(&self) -> Option<&'s Text> {
        Some(
            &self
                .state
                .catalogue
                .definition(self.definition()?)
                .type_name,
        )
    }
}

impl StateMachine {
    /// One resource at a glance.
    pub fn glance(&self, id: ResourceId) -> Option<Glance<'_>> {
        let resource = self.state.resources.get(&id)?;
        Some(Glance {
            name: &resource.row.name,
            phase: resource.phase,
            resource,
            state: &self.state,
        })
    }

    /// The type of each of these definitions; `None`: it is not known. Digests in ascending order spare a search for each.
    pub fn type_names(
        &self,
        digests: impl Iterator<Item = Digest>,
    ) -> impl Iterator<Item = Option<&Text>> {
        let known = self.state.catalogue.find_each(digests);
        known.map(|known| Some(&known?.type_name))
    }

    /// Whether a stack is still taking in a change: until then, its graph may change without a new revision.
    pub fn takes_in(&self, id: StackId) -> bool {
        self.state.stacks.get(&id).is_some_and(|it| it.takes_in())
    }
}
