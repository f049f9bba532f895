//! Checks the id with which an operator answers a hold.

use anneal_changes::submitter::IdCheck;
use anneal_proto::v1;
use anneal_provider_core::{hosted_id, is_hosted, own_id};
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, Text},
};
use tonic::{Request, Status};

use super::Api;
use crate::{
    access::{
        permit::{Permit, authorize},
        stored_credential::grant_to_proto,
    },
    status::to_status,
};

impl Api {
    pub(super) async fn check_given_id(
        &self,
        request: Request<v1::CheckIdRequest>,
    ) -> Result<v1::CheckIdReply, Status> {
        let caller = Permit::from_request(&request)?.caller;
        let message = authorize(request)?;
        if message.credentials.is_some() {
            self.require_private_network()?;
        }
        let reference = v1::StackRef {
            namespace: message.namespace.clone(),
            name: message.stack.clone(),
            ..Default::default()
        };
        let stack = self.find_stack(Some(&reference)).await?;
        // Such a caller may answer the hold, but must not read with the stack's credentials.
        let name = (&*message.namespace, &*message.stack);
        let roles = self.require_roles_of_stack(&caller, name).await;
        let grants = Vec::from_iter(caller.grants.iter().map(grant_to_proto));
        let check = IdCheck {
            evaluator: &*self.frontend,
            registry: &self.registry,
            stack,
            request: &message,
            grants: &grants,
            has_limited_caller: caller.is_limited(),
            requested_by: &caller.name(),
            obstacle: roles.err().map(|status| status.message().to_owned()),
        };
        self.submitter.check_id(check).await.map_err(to_status)
    }

    /// Adds a uniqueness suffix to the `id` of a plugin's object if another instance has an equal id
    /// and the request allows that. Without a suffix, the state machine takes the objects for one.
    pub(super) fn distinguish_id(
        &self,
        namespace: &str,
        message: &v1::ResolveRequest,
        id: Text,
    ) -> Text {
        if !message.allows_equal_id || own_id(&id).is_some() {
            return id;
        }
        let is_shared = |state: &StateMachine| {
            let instance = match message.instance {
                0 => {
                    let stack = state.stack_named(namespace, &message.stack)?;
                    let resource = state.resource_named(stack, &message.name)?;
                    state.resource(resource)?.current?
                }
                id => state.instance(InstanceId(id))?,
            };
            let type_name = state.definition(instance.row.definition)?.0;
            Some(is_hosted(type_name) && !state.instances_with_plugin_id(type_name, &id).is_empty())
        };
        if self.replica.read(is_shared) == Some(true) {
            hosted_id(&id, &message.request_id).into()
        } else {
            id
        }
    }
}
