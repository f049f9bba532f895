//! Lightweight resource views for callers that scan up to a million resources.

use crate::StateMachine;
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::state::{Resource, State};
use crate::view::Phase;

/// A lightweight view of a resource. Unlike [`StateMachine::resource`], building this view requires
/// no computation.
#[derive(Clone, Copy)]
pub struct ResourceBrief<'s> {
    pub name: &'s Text,
    /// `None` if the resource has no definition and no instances.
    pub phase: Option<Phase>,
    resource: &'s Resource,
    state: &'s State,
}

impl<'s> ResourceBrief<'s> {
    /// Returns the desired definition. If the resource has none, returns the definition of a
    /// remaining instance.
    pub fn definition(&self) -> Option<Digest> {
        let resource = self.resource;
        resource.definition().or_else(|| {
            let remaining = resource.current.or_else(|| resource.deposed().next_back());
            Some(self.state.instance(remaining?).row.definition)
        })
    }

    /// Returns the current instance.
    pub fn current(&self) -> Option<InstanceId> {
        self.resource.current
    }

    /// Returns whether drift was detected on the current instance and has not been repaired yet.
    pub fn has_drifted(&self) -> bool {
        let current = self.resource.current;
        current.is_some_and(|id| self.state.instance(id).row.has_drifted())
    }

    /// Returns the resource type. Requires a lookup in the definition catalogue.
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
    /// Returns a lightweight view of a resource.
    pub fn resource_brief(&self, id: ResourceId) -> Option<ResourceBrief<'_>> {
        let resource = self.state.resources.get(&id)?;
        Some(ResourceBrief {
            name: &resource.row.name,
            phase: resource.phase,
            resource,
            state: &self.state,
        })
    }

    /// Returns the type of each definition, or `None` for an unknown digest. Faster if the digests
    /// are sorted.
    pub fn type_names(
        &self,
        digests: impl Iterator<Item = Digest>,
    ) -> impl Iterator<Item = Option<&Text>> {
        let entry = self.state.catalogue.find_each(digests);
        entry.map(|entry| Some(&entry?.type_name))
    }

    /// Returns whether a stack is still applying a change. While this is `true`, the stack's graph
    /// may change without a new revision.
    pub fn has_pending_changes(&self, id: StackId) -> bool {
        self.state
            .stacks
            .get(&id)
            .is_some_and(|stack| stack.has_pending_changes())
    }
}
