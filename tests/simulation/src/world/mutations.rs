//! Performs the create, update and delete calls of the fake providers.

use std::collections::BTreeSet;

use super::{
    Call, CallResponse, FakeObject, ObjectProperties, ProviderCapabilities, World, derived_id,
};

impl World {
    pub(super) fn create(
        &mut self,
        capabilities: &ProviderCapabilities,
        call: &Call,
        now_ms: u64,
    ) -> CallResponse {
        let content = call
            .content
            .clone()
            .expect("a create should have properties");
        if capabilities.derived {
            self.effects += 1;
            return CallResponse::Present(derived_id(call.instance), content);
        }
        let host = capabilities.host_bound.then(|| call.host.clone());
        // A provider that honours idempotency keys repeats its first response, even if the object
        // has since been deleted.
        if capabilities.honours_keys
            && let Some((physical, content)) =
                self.create_responses.get(&(call.kind, call.key.clone()))
        {
            let owned_by_other = capabilities.id_is_name
                && self
                    .find_physical(call.kind, host.as_deref(), physical)
                    .is_some_and(|(_, existing)| existing.tag != call.instance);
            if owned_by_other {
                return CallResponse::Conflict;
            }
            self.deduplicated += 1;
            return CallResponse::Present(physical.clone(), content.clone());
        }
        if capabilities.id_is_name {
            let name = content
                .name
                .clone()
                .expect("a named type should have a name");
            if let Some((_, existing)) = self.find_physical(call.kind, host.as_deref(), &name) {
                return if existing.tag == call.instance {
                    CallResponse::Present(name, existing.content.clone())
                } else {
                    CallResponse::Conflict
                };
            }
            return self.insert_object(call, host, name, content, now_ms);
        }
        let number = if capabilities.scoped_ids {
            self.creations
                .get(&call.instance)
                .map_or(1, |created| created + 1)
        } else {
            self.next_serial
        };
        let physical = format!("{}-{number}", capabilities.name);
        self.insert_object(call, host, physical, content, now_ms)
    }

    fn insert_object(
        &mut self,
        call: &Call,
        host: Option<String>,
        physical: String,
        content: ObjectProperties,
        now_ms: u64,
    ) -> CallResponse {
        let twice = self.objects.values().any(|o| o.tag == call.instance);
        if twice && !self.overrun.contains(&call.instance) {
            self.record_violation(format!(
                "i{} was created twice: {physical} duplicates its first object",
                call.instance
            ));
        }
        self.check_dependencies_exist(call);
        let serial = self.next_serial;
        self.next_serial += 1;
        self.effects += 1;
        *self.creations.entry(call.instance).or_insert(0) += 1;
        self.create_responses.insert(
            (call.kind, call.key.clone()),
            (physical.clone(), content.clone()),
        );
        let object = FakeObject {
            kind: call.kind,
            host,
            physical: physical.clone(),
            tag: call.instance,
            content: content.clone(),
            created_at_ms: now_ms,
            // Record no dependencies for an object that was created after the call's deadline. The
            // cluster may already have deleted those dependencies, and the ordering checks must not
            // report that as a violation.
            dependencies: if self.overrun.contains(&call.instance) {
                BTreeSet::new()
            } else {
                call.dependencies.clone()
            },
            foreign: false,
        };
        self.objects.insert(serial, object);
        CallResponse::Present(physical, content)
    }

    pub(super) fn update(
        &mut self,
        capabilities: &ProviderCapabilities,
        call: &Call,
    ) -> CallResponse {
        let content = call
            .content
            .clone()
            .expect("an update should have properties");
        if capabilities.derived {
            self.effects += 1;
            return CallResponse::Present(derived_id(call.instance), content);
        }
        let Some(serial) = self.find_own(capabilities, call) else {
            return CallResponse::Absent;
        };
        let object = &self.objects[&serial];
        let differs = |object: &FakeObject| object.content != content;
        if object.content.shape != content.shape
            || object.content.name != content.name
            || (capabilities.replace_only && differs(object))
        {
            return CallResponse::NeedsReplace;
        }
        if call.verify_only && differs(object) {
            return CallResponse::NeedsPermit;
        }
        self.check_dependencies_exist(call);
        let object = self
            .objects
            .get_mut(&serial)
            .expect("the object should still exist");
        object.content = content.clone();
        if call.in_time {
            object.dependencies = call.dependencies.clone();
        }
        self.effects += 1;
        CallResponse::Present(object.physical.clone(), content)
    }

    pub(super) fn delete(
        &mut self,
        capabilities: &ProviderCapabilities,
        call: &Call,
    ) -> CallResponse {
        if capabilities.derived {
            self.effects += 1;
            return CallResponse::Absent;
        }
        let Some(serial) = self.find_own(capabilities, call) else {
            return CallResponse::Absent;
        };
        let tag = self.objects[&serial].tag;
        let physical = self.objects[&serial].physical.clone();
        if self.guarded.contains(&(tag, physical)) {
            self.record_violation(format!("the object of i{tag} was deleted without consent"));
        }
        let is_dependent = |o: &&FakeObject| o.tag != tag && o.dependencies.contains(&tag);
        let dependent = self.objects.values().find(is_dependent);
        let before = self.cascade_deletes.get(&tag);
        let should_be_gone = |o: &&FakeObject| before.is_some_and(|before| before.contains(&o.tag));
        let mut left = self.objects.values().filter(is_dependent);
        if let Some(other) = left.find(should_be_gone)
            && call.in_time
            && !self.may_have_duplicate(tag)
        {
            let violation = format!(
                "i{tag} was deleted before its dependent i{}, which must be deleted first \
                 and recreated",
                other.tag
            );
            self.record_violation(violation);
            return CallResponse::Absent;
        }
        if let Some(other) = dependent
            && call.in_time
            && !self.early_delete_allowed.contains(&tag)
            && !self.is_denied(tag)
            && !self.may_have_duplicate(tag)
        {
            let violation = format!(
                "i{tag} was deleted while the object of i{} still depends on it",
                other.tag
            );
            self.record_violation(violation);
        }
        self.objects.remove(&serial);
        self.effects += 1;
        CallResponse::Absent
    }
}
