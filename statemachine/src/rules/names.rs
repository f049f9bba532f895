//! Resolves conflicts between instances that need the same physical id.

use crate::command::ErrorClass;
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, RetrySubject};
use crate::message::Message;
use crate::row::Role;
use crate::rules::failure::FailedAttempt;

impl ApplyContext<'_> {
    /// Handles a create whose name is already in use. `holder` is the instance that holds the name,
    /// if known.
    pub(crate) fn on_name_conflict(
        &mut self,
        id: ResourceId,
        holder: Option<InstanceId>,
        message: Message,
    ) {
        let Some(holder) = holder else {
            self.count_failure(
                RetrySubject::Resource(id),
                FailedAttempt::new(ErrorClass::Conflict, message),
            );
            return;
        };
        let instance = &self.state.instance(holder).row;
        match instance.role {
            // The new object needs the same name as the object that it replaces, so delete the old
            // object first.
            Role::Deposed { .. } if instance.resource == id && !instance.consent.is_missing => {
                self.set_delete_first(holder, true);
                self.emit_resource(id, EventKind::Replacing, Message::NameInUse);
            }
            _ if !self.state.wanted(holder) && !instance.consent.is_missing => {
                self.wait_for_holder(id, holder, message)
            }
            _ => {
                let mut attempt = FailedAttempt::new(ErrorClass::Conflict, message);
                attempt.holder = Some(holder);
                self.count_failure(RetrySubject::Resource(id), attempt);
            }
        }
    }

    /// Clears a name conflict once the instance that held the name no longer exists.
    pub(crate) fn clear_resolved_conflict(&mut self, id: ResourceId) {
        let holder = self
            .state
            .resource(id)
            .retry_state
            .as_ref()
            .and_then(|retry_state| retry_state.holder);
        if let Some(holder) = holder
            && !self.state.instances.contains_key(&holder)
        {
            self.clear_retry_state(RetrySubject::Resource(id));
        }
    }
}
