//! Collects the logs of a stack's Terraform providers from all members, since any may run a plugin.

use anneal_proto::v1::{self, stacks_client::StacksClient};
use anneal_provider_core::provider_log;
use anneal_store::replica::Replica;
use tonic::{Request, Status};

use super::{forward::is_forwarded, other_members::ask_other_members};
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
    let send =
        |channel, request| async move { StacksClient::new(channel).provider_logs(request).await };
    let calls = ask_other_members(replica, was_forwarded, &message, send);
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
