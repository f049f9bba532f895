//! Restarts a resource's process on the host where it runs.
//!
//! A restart is not recorded in the log, because the desired state does not change. The provider's
//! watch detects and reports the new process, just as it does when the supervisor restarts one.

use std::time::Duration;

use anneal_changes::submission::Unavailable;
use anneal_proto::v1::{self, resources_client::ResourcesClient};
use anneal_provider_core::Prior;
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{call_member_without_timeout, is_forwarded},
    logs::mask_message,
    object::ResourceObject,
    target::resource_not_found,
};
use crate::{
    access::permit,
    status::{status, storage_error_status, unavailable},
};

/// Upper bound on the duration of a restart. Longer than any wait for the process to become
/// healthy.
const RESTART_TIMEOUT: Duration = Duration::from_secs(3600);

/// Handles a `Restart` request. Responds once the process is running and healthy again.
pub(super) async fn restart(
    api: &Api,
    mut request: Request<v1::ResourceRef>,
) -> Result<Response<v1::RestartReply>, Status> {
    let was_forwarded = is_forwarded(&api.replica, request.metadata())?;
    permit::check(&mut request)?;
    let reference = request.get_ref().stack.as_ref();
    let stack = api.find_stack(reference).await?;
    // The reference may select the stack by its id.
    let names = api.replica.read(|state| {
        let row = state.stack(stack)?.row;
        Some((row.namespace.clone(), row.name.clone()))
    });
    if let Some((namespace, name)) = names {
        api.check_may_run(&request, &namespace, &name).await?;
    }
    let message = request.into_inner();
    let compliance = api.submitter.check_not_frozen(stack).await;
    compliance.map_err(crate::status::to_status)?;
    let found = api
        .replica
        .read(|state| ResourceObject::find(state, stack, &message.name));
    let object = found.ok_or_else(|| resource_not_found(&message.name))?;
    let object = object.ok_or_else(|| {
        not_restarted(
            &message.name,
            "cannot restart, because the resource has not been created yet",
        )
    })?;
    let is_local = match &object.host {
        Some(host) => **host == *api.host.cluster_host_id(&api.replica).await?,
        None => true,
    };
    if is_local {
        return restart_locally(api, &object).await;
    }
    let host = object.host.as_deref().unwrap_or_default();
    let others = api.replica.read(|state| object.other_members(api, state));
    let Some(other) = others.first().filter(|_| !was_forwarded) else {
        return Err(host_unreachable(
            &message.name,
            host,
            "no cluster member runs on the resource's host",
        ));
    };
    let send =
        |channel, request| async move { ResourcesClient::new(channel).restart(request).await };
    let target = (other.member, other.address.as_str());
    let response = call_member_without_timeout(&api.replica, target, message.clone(), send).await;
    response.map_err(|status| {
        if status.details().is_empty() {
            host_unreachable(&message.name, host, status.message())
        } else {
            status
        }
    })
}

async fn restart_locally(
    api: &Api,
    object: &ResourceObject,
) -> Result<Response<v1::RestartReply>, Status> {
    let Some(provider) = api.registry.provider(&object.type_name) else {
        return Err(not_restarted(
            &object.resource,
            "this member has no provider for the resource's type",
        ));
    };
    let ctx = object.call_context(api, "restart", RESTART_TIMEOUT);
    let private = api.replica.rows().newest().private(object.instance);
    let private = private.map_err(storage_error_status)?.unwrap_or_default();
    let prior = Prior {
        properties: None,
        attributes: None,
        physical_id: None,
        private: &private,
    };
    match object.sandbox.wrap(provider).restart(&ctx, prior).await {
        Ok(true) => Ok(Response::new(v1::RestartReply {})),
        Ok(false) => {
            let reason = format!(
                "resources of type {} have no process to restart",
                object.type_name
            );
            Err(not_restarted(&object.resource, &reason))
        }
        Err(failure) => {
            let reason =
                mask_message(api, object, failure.message).map_err(storage_error_status)?;
            Err(not_restarted(&object.resource, &reason))
        }
    }
}

fn not_restarted(resource: &str, reason: &str) -> Status {
    let text = format!("resource {resource}: {reason}");
    status(Code::FailedPrecondition, "not_restarted", &text)
}

fn host_unreachable(resource: &str, host: &str, reason: &str) -> Status {
    unavailable(Unavailable {
        reason: "host_unreachable",
        message: format!("{resource} runs on host {host}, which is unreachable: {reason}"),
        ..Unavailable::default()
    })
}
