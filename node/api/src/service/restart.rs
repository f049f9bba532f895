//! Starts again what runs for a resource, on the host where it runs. The log has no part in it: desired is what was desired before,
//! and its watch tells of the new process as of any that was started again by its supervisor.

use std::time::Duration;

use anneal_planner::submit::Unavailable;
use anneal_proto::v1::{self, resources_client::ResourcesClient};
use anneal_provider::Prior;
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    explain::no_resource,
    forward::{ask_member_patiently, came_from_member},
    logs::without_secrets,
    object::Object,
};
use crate::{
    access::permit::permitted,
    status::{status, storage, unavailable},
};

/// Whoever waits for a process to be healthy has given up by then.
const RESTART_TIME: Duration = Duration::from_secs(3600);

/// Answers once it runs again, and is healthy.
pub(super) async fn restart(
    api: &Api,
    request: Request<v1::ResourceRef>,
) -> Result<Response<v1::RestartReply>, Status> {
    let was_forwarded = came_from_member(&api.replica, request.metadata())?;
    let message = permitted(request)?;
    let stack = api.find(message.stack.as_ref()).await?;
    let found = api
        .replica
        .read(|state| Object::find(state, stack, &message.name));
    let object = found.ok_or_else(|| no_resource(&message.name))?;
    let object = object.ok_or_else(|| refused(&message.name, "nothing runs for it yet"))?;
    let is_here = match &object.host {
        Some(host) => **host == *api.host.in_cluster(&api.replica).await?,
        None => true,
    };
    if is_here {
        return here(api, &object).await;
    }
    let host = object.host.as_deref().unwrap_or_default();
    let others = api.replica.read(|state| object.other_members(api, state));
    let Some(other) = others.first().filter(|_| !was_forwarded) else {
        return Err(unreachable(&message.name, host, "no member runs there"));
    };
    let ask =
        |channel, request| async move { ResourcesClient::new(channel).restart(request).await };
    let there = (other.member, other.address.as_str());
    let answer = ask_member_patiently(&api.replica, there, message.clone(), ask).await;
    answer.map_err(|status| match status.details().is_empty() {
        false => status,
        true => unreachable(&message.name, host, status.message()),
    })
}

async fn here(api: &Api, object: &Object) -> Result<Response<v1::RestartReply>, Status> {
    let Some(provider) = api.registry.provider(&object.type_name) else {
        return Err(refused(&object.resource, "this member lacks its type"));
    };
    let ctx = object.context(api, "restart", RESTART_TIME);
    let private = api.replica.rows().newest().private(object.instance);
    let private = private.map_err(storage)?.unwrap_or_default();
    let prior = Prior {
        properties: None,
        attributes: None,
        physical_id: None,
        private: &private,
    };
    match provider.restart(&ctx, prior).await {
        Ok(true) => Ok(Response::new(v1::RestartReply {})),
        Ok(false) => {
            let why = format!("nothing of type {} runs", object.type_name);
            Err(refused(&object.resource, &why))
        }
        Err(failure) => {
            let why = without_secrets(api, object, failure.message).map_err(storage)?;
            Err(refused(&object.resource, &why))
        }
    }
}

fn refused(resource: &str, why: &str) -> Status {
    let text = format!("resource {resource}: {why}");
    status(Code::FailedPrecondition, "not_restarted", &text)
}

fn unreachable(resource: &str, host: &str, why: &str) -> Status {
    unavailable(Unavailable {
        reason: "host_unreachable",
        message: format!("{resource} runs on host {host}, which can't be asked now: {why}"),
        ..Unavailable::default()
    })
}
