//! Queries that follow the references between rows.

use crate::State;
use anneal_model::digest::{Digest, fingerprint_with};
use anneal_model::id::{InstanceId, ResourceId, StackId, Text};
use anneal_model::outcome::Rejection;
use std::ops::Bound::Included;

impl State {
    #[inline]
    pub fn type_name(&self, definition: Digest) -> &Text {
        &self.catalogue.definition(definition).type_name
    }

    pub fn type_name_of(&self, id: InstanceId) -> &Text {
        self.type_name(self.instance(id).row.definition)
    }

    pub fn stack_of(&self, id: InstanceId) -> StackId {
        let owner = self.instance(id).row.resource;
        self.resource(owner).row.stack
    }

    pub fn belongs_to(&self, id: InstanceId, stack: StackId) -> bool {
        let instance = self.instances.get(&id);
        instance.is_some_and(|it| self.resource(it.row.resource).row.stack == stack)
    }

    pub fn find_resource(&self, stack: StackId, name: &Text) -> Result<ResourceId, Rejection> {
        let Some(found) = self.stacks.get(&stack) else {
            let name = stack.to_string().into();
            return Err(Rejection::StackNotFound { name });
        };
        found
            .names
            .get(name)
            .copied()
            .ok_or_else(|| Rejection::ResourceNotFound { name: name.clone() })
    }

    /// Returns whether the instance will import an existing object instead of creating a new
    /// object.
    ///
    /// A pending import is stored on the resource, which may also have an old instance that awaits
    /// deletion. The import never applies to that old instance.
    pub fn is_importing(&self, id: InstanceId) -> bool {
        let row = &self.instance(id).row;
        self.wanted(id) && self.resource(row.resource).row.import.is_some()
    }

    /// Returns whether the instance adopts an object that a user specified by id.
    pub fn is_importing_by_id(&self, id: InstanceId) -> bool {
        let resource = self.instance(id).row.resource;
        let import = self.resource(resource).row.import.as_ref();
        self.is_importing(id) && import.is_some_and(|object| !object.is_leftover())
    }

    /// Returns `true` if no dependent remains to be notified that resource `id` is out of date.
    pub fn dependents_notified(&self, id: ResourceId) -> bool {
        !self.unsettling.contains_key(&id)
    }

    /// Returns the instance's entry in its stack's `deferred_instances`.
    pub fn deferral(&self, id: InstanceId) -> Option<bool> {
        let stack = self.stack(self.stack_of(id));
        stack.row.deferred_instances.get(&id).copied()
    }

    /// Returns the resources inside the nested template or group `name`, at any depth.
    pub fn resources_inside<'s>(
        &'s self,
        stack: StackId,
        name: &str,
    ) -> impl Iterator<Item = (&'s Text, ResourceId)> + use<'s> {
        let prefix = Text::from(format!("{name}/"));
        let names = self.stack(stack).names.iter_from(Included(&prefix));
        names
            .take_while(move |(name, _)| name.starts_with(&*prefix))
            .map(|(name, id)| (name, *id))
    }

    /// Computes the resource's desired fingerprint. The result is only meaningful once all dependencies
    /// are settled.
    pub fn desired_fingerprint(&self, id: ResourceId) -> Option<Digest> {
        let resource = self.resource(id);
        let definition = resource.definition()?;
        let mut names = self.stack(resource.row.stack).names.cursor();
        let references = &self.catalogue.definition(definition).references;
        Some(fingerprint_with(
            definition,
            references,
            |name, attribute| {
                let required = self.resource(*names.get(name)?);
                self.instance(required.current?).row.output(attribute)
            },
        ))
    }
}
