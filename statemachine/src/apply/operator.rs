//! What a person decides about one resource: try again, or say what is there.

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId, Subject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{Observed, Stop};
use crate::rules::placement::instance_host;

impl ApplyContext<'_> {
    pub(crate) fn retry(&mut self, stack: StackId, name: &Text) -> Outcome {
        let id = match self.find_resource(stack, name) {
            Ok(id) => id,
            Err(rejection) => return Outcome::Rejected(rejection),
        };
        self.end_put_back(id, true);
        self.ask_anew(id);
        self.wait_anew(id);
        self.clear_trouble(Subject::Resource(id));
        let instances: Vec<_> = self.state.instances_of(id).collect();
        for instance in instances {
            self.clear_trouble(Subject::Instance(instance));
            let row = &self.state.instance(instance).row;
            if row.on_hold && row.traits.can_look && row.is_unknown() {
                // The provider could not look last time; perhaps it can now.
                self.note(instance, |row| row.on_hold = false);
            }
        }
        if matches!(
            self.state.stack(stack).row.stop,
            Some(Stop::Halted | Stop::TimedOut)
        ) {
            self.edit_stack(stack).stop = None;
            self.start_timeout(stack);
        }
        self.emit_resource(id, EventKind::Resolved, Message::RetryRequested);
        Outcome::Taken
    }

    pub(crate) fn resolve(
        &mut self,
        stack: StackId,
        name: &Text,
        instance: Option<InstanceId>,
        physical_id: Option<Text>,
    ) -> Outcome {
        if (instance, &physical_id) == (None, &None)
            && let Ok(id) = self.find_resource(stack, name)
            && self.gives_up_import(id)
        {
            return self.retry(stack, name);
        }
        match self.check_resolve(stack, name, instance, physical_id.as_ref()) {
            Ok(id) => {
                self.resolved(id, physical_id);
                Outcome::Taken
            }
            Err(rejection) => Outcome::Rejected(rejection),
        }
    }

    /// Nothing is there to be taken over: one is made. False: that is not what the resource waits for.
    fn gives_up_import(&mut self, id: ResourceId) -> bool {
        let current = self.state.resource(id).current;
        let waits = current.is_none_or(|current| self.state.instance(current).row.is_absent());
        waits && self.end_import(id)
    }

    fn check_resolve(
        &self,
        stack: StackId,
        name: &Text,
        instance: Option<InstanceId>,
        physical_id: Option<&Text>,
    ) -> Result<InstanceId, Rejection> {
        let resource = self.find_resource(stack, name)?;
        let waits = |id: &InstanceId| {
            let row = &self.state.instance(*id).row;
            let in_doubt = row.is_unknown() && (row.on_hold || !row.traits.can_look);
            (in_doubt || (physical_id.is_none() && self.is_undeletable(*id)))
                && instance.is_none_or(|wanted| wanted == *id)
        };
        let found = self.state.instances_of(resource).find(waits);
        let id = found.ok_or_else(|| Rejection::NotOnHold { name: name.clone() })?;
        let holder = physical_id.and_then(|it| self.other_holder_of_object(id, it));
        if let Some((physical_id, holder)) = physical_id.zip(holder)
            && !self.may_take_name(id, holder)
        {
            let physical_id = physical_id.clone();
            return Err(Rejection::PhysicalIdHeld { physical_id });
        }
        Ok(id)
    }

    /// Where ids are names, another object may have come by this one. The word of a person counts in their namespace alone.
    fn may_take_name(&self, id: InstanceId, holder: InstanceId) -> bool {
        let namespace = |id: InstanceId| {
            let resource = self.state.instance(id).row.resource;
            let stack = self.state.resource(resource).row.stack;
            &self.state.stack(stack).row.namespace
        };
        self.state.instance(holder).row.traits.named
            && (!self.state.has(Feature::NamespacesKeepTheirOwn)
                || namespace(id) == namespace(holder))
    }

    /// It is to be deleted, and that may never come about: it has failed, though it is tried again, or nobody has the type.
    fn is_undeletable(&self, id: InstanceId) -> bool {
        let instance = self.state.instance(id);
        let trouble = instance.trouble.as_ref();
        self.state.has(Feature::UndeletableIsLeft)
            && instance.row.is_present()
            && instance.row.flight().is_none()
            && !self.state.wanted(id)
            && (trouble.is_some_and(|trouble| trouble.failed) || self.has_no_engine(id))
    }

    /// No live engine has its type. Of what is bound to a host, people say that the host is gone.
    fn has_no_engine(&self, id: InstanceId) -> bool {
        let definition = self.state.instance(id).row.definition;
        let type_name = &self.state.catalogue.definition(definition).type_name;
        instance_host(self.state, id).is_none() && !self.state.reachable(type_name, None)
    }

    fn resolved(&mut self, id: InstanceId, physical_id: Option<Text>) {
        let Some(physical_id) = physical_id else {
            if self.is_undeletable(id) {
                self.emit_instance(id, EventKind::Forgotten, Message::ResolvedAbandoned);
                return self.forget(id);
            }
            return self.nothing_is_there(id);
        };
        self.emit_instance(
            id,
            EventKind::Resolved,
            Message::ResolvedPresent {
                physical_id: physical_id.clone(),
            },
        );
        if let Some(holder) = self.other_holder(id, &physical_id) {
            let message = Message::ResolvedReassigned { instance: id.0 };
            self.emit_instance(holder, EventKind::Gone, message);
            // Where ids are names, a person's word is newer than what was known of the holder. What
            // still runs on that will find nothing.
            match self.state.instance(holder).row.flight() {
                Some(_) => self.set_physical_id(holder, None),
                None => self.forget(holder),
            }
        }
        self.take_id(id, Some(physical_id));
        self.edit(id, |row| {
            row.observed = Observed::Present { healthy: true };
            row.seen_present = true;
            row.on_hold = false;
            row.fingerprint = None;
            row.effect = None;
            row.assignment = None;
        });
    }

    /// By a person's word.
    pub(crate) fn nothing_is_there(&mut self, id: InstanceId) {
        self.emit_instance(id, EventKind::Resolved, Message::ResolvedAbsent);
        if self.state.instance(id).row.seen_present {
            self.forget(id);
        } else {
            self.becomes_absent(id);
        }
    }

    pub(crate) fn find_resource(
        &self,
        stack: StackId,
        name: &Text,
    ) -> Result<ResourceId, Rejection> {
        let Some(found) = self.state.stacks.get(&stack) else {
            let name = stack.to_string().into();
            return Err(Rejection::StackNotFound { name });
        };
        found
            .names
            .get(name)
            .copied()
            .ok_or_else(|| Rejection::ResourceNotFound { name: name.clone() })
    }
}
