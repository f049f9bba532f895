//! Redacts resources, events, explanations and outputs.

use std::cell::LazyCell;

use anneal_changes::submission::values::is_secret_by_type;
use anneal_definition::{KnownValue, Lookup};
use anneal_mask::MASK;
use anneal_proto::v1::{self, watch_reply::Reply};
use anneal_provider_core::is_hosted;
use anneal_provider_core::shown_id;
use anneal_statemachine::id::{InstanceId, StackId};
use futures_util::{Stream, StreamExt as _};
use serde_json::{Map, Value};
use tonic::Status;

use super::{Redactor, messages::redact};
use crate::{
    access::disclosure::Disclosure,
    service::{
        Api,
        coded::{explained_reason, resource_reason},
        resource::{is_result_key, is_secret_id},
    },
};

/// Event kinds whose text never contains an error message, an id or user input. The text of any
/// other kind is assumed to need redaction.
const ROUTINE_EVENTS: [&str; 20] = [
    "at_hook",
    "begun",
    "cancelled",
    "check_recovered",
    "checking",
    "converged",
    "created",
    "deleted",
    "deleting",
    "found",
    "halted",
    "hook_cleared",
    "instance_deleted",
    "paused",
    "resumed",
    "revised",
    "snapshot_taken",
    "stuck",
    "unchanged",
    "updated",
];

/// Name of a software deployment's map attribute. The map's values are secret, but its keys are
/// public server ids.
const DEPLOYMENTS: &str = "deployments";

impl Api {
    /// Masks the secrets in the attribute names that come from the keys of a step's result.
    pub(in crate::service) fn mask_attribute_names(
        &self,
        stack: StackId,
        disclosure: Disclosure,
        resources: &mut [v1::Resource],
    ) {
        let redactor = LazyCell::new(|| self.redactor(stack, Disclosure::Redacted));
        for resource in resources {
            let has_secret = resource.attributes.iter().any(|attribute| attribute.hidden);
            if !has_secret || disclosure.shows_derived() {
                continue;
            }
            for v1::Attribute { name, .. } in &mut resource.attributes {
                if is_result_key(&self.registry, &resource.r#type, name)
                    && let Some(redactor) = &*redactor
                {
                    redactor.text(name);
                }
            }
        }
    }
}

impl Redactor {
    /// Masks the loaded secrets in free text.
    pub(in crate::service) fn text(&self, text: &mut String) {
        if self.are_secrets_unknown() && !text.is_empty() {
            MASK.clone_into(text);
        }
        self.loaded.borrow().secrets.scrub(text);
    }

    /// Masks the loaded secrets in a value. Returns `true` if any were found.
    pub(in crate::service) fn value(&self, value: &mut Value) -> bool {
        if self.are_secrets_unknown() {
            *value = MASK.into();
            return true;
        }
        self.loaded.borrow().secrets.scrub_value(value)
    }

    /// Like [`Self::value`], but for serialized JSON.
    pub(super) fn json(&self, json: &mut String) -> bool {
        let Ok(mut value) = serde_json::from_str(json) else {
            self.text(json);
            return false;
        };
        let has_secret = self.value(&mut value);
        if has_secret {
            *json = value.to_string();
        }
        has_secret
    }

    fn message(&self, message: &mut v1::CodedMessage) {
        redact(message, |text| self.text(text));
    }

    /// Masks the secrets in `details`, and rebuilds the resource's `reason` text from the result.
    fn reason(&self, reason: &mut String, details: &mut [v1::CodedMessage]) {
        details.iter_mut().for_each(|it| self.message(it));
        *reason = resource_reason(details);
        self.text(reason);
    }

    /// Masks the secrets in the physical id of `instance`. The id of a deleted instance is masked as
    /// a whole, because it can no longer be checked.
    pub(in crate::service) fn physical_id(&self, instance: InstanceId, id: &mut String) {
        if id.is_empty() {
            return;
        }
        let is_marked = self.replica.read_then(
            |state| state.instance(instance).is_some(),
            |exists, rows| !exists || is_secret_id(rows, instance, id).unwrap_or(true),
        );
        if is_marked {
            MASK.clone_into(id);
        }
        self.text(id);
    }

    pub(in crate::service) fn resource(&self, resource: &mut v1::Resource) {
        self.load_resource(&resource.name);
        if !resource.failed.is_empty() {
            self.load_resource(&resource.failed);
        }
        self.physical_id(InstanceId(resource.instance), &mut resource.physical_id);
        self.reason(&mut resource.reason, &mut resource.reason_details);
        match &mut resource.failure_detail {
            Some(detail) => {
                self.message(detail);
                resource.failure.clone_from(&detail.text);
            }
            None => self.text(&mut resource.failure),
        }
        for difference in &mut resource.differences {
            self.text(&mut difference.path);
            self.text(&mut difference.desired);
            self.text(&mut difference.found);
        }
        self.json(&mut resource.properties_json);
        for deposed in &mut resource.deposed {
            self.physical_id(InstanceId(deposed.instance), &mut deposed.physical_id);
            self.reason(&mut deposed.reason, &mut deposed.reason_details);
        }
        for attribute in &mut resource.attributes {
            self.attribute(&resource.r#type, attribute);
        }
    }

    fn attribute(&self, type_name: &str, attribute: &mut v1::Attribute) {
        // The keys of a step's result become attribute names.
        let schema = self.registry.schema(type_name);
        if !is_hosted(type_name) && schema.is_none_or(|it| it.attribute(&attribute.name).is_none())
        {
            self.loaded.borrow().secrets.scrub(&mut attribute.name);
        }
        let lists_servers = attribute.name == DEPLOYMENTS
            && is_secret_by_type(&self.registry, type_name, Some(DEPLOYMENTS));
        if lists_servers && let Ok(Value::Object(servers)) = serde_json::from_str(&attribute.json) {
            let emptied = servers.into_iter().map(|(id, _)| (id, Map::new().into()));
            attribute.json = Value::Object(emptied.collect()).to_string();
            self.json(&mut attribute.json);
        } else if attribute.sensitive {
            attribute.json = Value::from(MASK).to_string();
        } else {
            self.json(&mut attribute.json);
            return;
        }
        (attribute.sensitive, attribute.hidden) = (true, true);
    }

    pub(in crate::service) fn event(&self, event: &mut v1::Event) {
        let is_routine = ROUTINE_EVENTS.contains(&event.kind.as_str());
        if is_routine && event.physical_id.is_empty() {
            self.load_nested_parameters(&event.resource)
        } else {
            self.load_resource(&event.resource)
        }
        let horizon = self.loaded.borrow().batch.horizon;
        let is_too_old = horizon.is_some_and(|(revision, _)| event.revision < revision.0);
        let mut message = event.message();
        match is_routine {
            true => redact(&mut message, |text| {
                _ = self.loaded.borrow().secrets.scrub(text)
            }),
            false if is_too_old => redact(&mut message, |text| MASK.clone_into(text)),
            false => self.message(&mut message),
        }
        (event.arguments, event.text) = (message.arguments, message.text);
        if event.physical_id.is_empty() {
            return;
        }
        // Mask the event's physical id unless it is still the instance's current id. For earlier
        // ids, there is no record of whether they were secret.
        let instance = InstanceId(event.instance);
        let is_current = self.replica.read(|state| {
            let id = state
                .instance(instance)
                .and_then(|it| it.row.physical_id.as_deref());
            id.is_some_and(|id| shown_id(id) == event.physical_id)
        });
        if is_current {
            self.physical_id(instance, &mut event.physical_id)
        } else {
            MASK.clone_into(&mut event.physical_id)
        }
    }

    /// Redacts the explanation of `resource`, or of the stack if the name is empty.
    pub(in crate::service) fn explanation(&self, resource: &str, reply: &mut v1::ExplainReply) {
        self.load_resource(resource);
        reply.blockers.iter().for_each(|it| self.load_resource(it));
        for (text, reason) in reply.reasons.iter_mut().zip(&mut reply.reason_details) {
            reason.messages.iter_mut().for_each(|it| self.message(it));
            *text = explained_reason(reason);
            self.text(text);
        }
    }

    /// Masks the secrets in a group member's definition. The definition is template source whose
    /// function calls have been replaced by their results.
    pub(in crate::service) fn group_member(&self, member: &mut v1::Output) {
        if let Ok(mut definition) = serde_json::from_str(&member.json)
            && self.source(&mut definition, "")
        {
            member.json = definition.to_string();
            (member.sensitive, member.hidden) = (true, true);
        }
    }
}

/// A lookup that loads the secrets of each resource that an output reads.
pub(in crate::service) struct LoadingLookup<'a> {
    pub(in crate::service) redactor: Option<&'a Redactor>,
    pub(in crate::service) values: &'a dyn Lookup,
}

impl LoadingLookup<'_> {
    fn load(&self, resource: &str) {
        if let Some(redactor) = self.redactor {
            redactor.load_resource(resource);
        }
    }
}

impl Lookup for LoadingLookup<'_> {
    fn stack_id(&self) -> Option<String> {
        self.values.stack_id()
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.load(resource);
        self.values.reference_id(resource)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.load(resource);
        self.values.attribute(resource, attribute)
    }
}

/// Redacts the events of a watch stream. The events of one log entry form a batch.
pub(in crate::service) fn redact_watch(
    api: Api,
    disclosure: Disclosure,
    replies: impl Stream<Item = Result<v1::WatchReply, Status>>,
) -> impl Stream<Item = Result<v1::WatchReply, Status>> {
    let mut redactor: Option<Redactor> = None;
    let mut index = 0;
    replies.map(move |mut reply| {
        if let Ok(v1::WatchReply {
            reply: Some(Reply::Event(event)),
            ..
        }) = &mut reply
        {
            let stack = StackId(event.stack_id);
            match redactor.as_ref().filter(|it| it.stack == stack) {
                Some(current) if event.index != index => current.start_batch(),
                Some(_) => {}
                None => redactor = api.redactor(stack, disclosure),
            }
            index = event.index;
            if let Some(redactor) = &redactor {
                redactor.event(event);
            }
        }
        reply
    })
}
