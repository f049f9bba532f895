//! Collects the logs of a stack's Terraform providers from all members, since any may run a plugin.

use std::collections::BTreeMap;

use anneal_proto::v1::{self, stacks_client::StacksClient};
use anneal_provider_core::provider_log;
use anneal_statemachine::row::LeaseState;
use anneal_store::replica::Replica;
use tokio::task::JoinSet;
use tonic::{Request, Status};

use super::forward::{call_member, is_forwarded};
use crate::{access::permit::authorize, status::to_status};

/// Maximum length of a reader's id, in bytes.
const MAX_READER_BYTES: usize = 64;

pub(super) async fn read(
    replica: &Replica,
    request: Request<v1::ProviderLogsRequest>,
) -> Result<v1::ProviderLogsReply, Status> {
    let was_forwarded = is_forwarded(replica, request.metadata())?;
    let message = authorize(request)?;
    let namespace = anneal_changes::submission::namespace(&message.namespace).map_err(to_status)?;
    anneal_changes::submission::check_name("stack name", &message.name).map_err(to_status)?;
    let level = provider_log::Level::parse(&message.level);
    if (level.is_none() && !message.level.is_empty()) || message.reader.len() > MAX_READER_BYTES {
        return Err(Status::invalid_argument(
            "the log level is unknown, or the reader's id is too long",
        ));
    }
    let mut calls = JoinSet::new();
    for (member, address) in other_members(replica)
        .into_iter()
        .filter(|_| !was_forwarded)
    {
        let (replica, message) = (replica.clone(), message.clone());
        calls.spawn(async move {
            let send = |channel, request| async move {
                StacksClient::new(channel).provider_logs(request).await
            };
            let reply = call_member(&replica, (member, &address), message, send).await;
            reply.map(tonic::Response::into_inner).map_err(|_| member)
        });
    }
    let own = provider_log::read((namespace, &message.name), &message.reader, level).await;
    let own = own.map_err(|error| Status::resource_exhausted(error.to_string()))?;
    let mut reply = v1::ProviderLogsReply::default();
    reply.logs.extend(
        own.into_iter()
            .map(|(provider, text)| v1::ProviderLogLines { provider, text }),
    );
    for result in calls.join_all().await {
        match result {
            Ok(other) => reply.logs.extend(other.logs),
            Err(member) => reply.unreachable.push(member),
        }
    }
    Ok(reply)
}

/// Returns the addresses of the other members that may run a plugin: the engines, and the leader.
fn other_members(replica: &Replica) -> BTreeMap<u64, String> {
    let mut members: BTreeMap<_, _> = replica.read(|state| {
        let engines = state.engines();
        let live =
            engines.filter(|it| it.row.lease == LeaseState::Live && !it.row.address.is_empty());
        live.map(|it| (it.engine.member, it.row.address.to_string()))
            .collect()
    });
    members.extend(
        replica
            .leader()
            .map(|leader| (leader.member_id, leader.address)),
    );
    members.remove(&replica.member_id());
    members
}
