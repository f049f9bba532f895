//! Returns the output of command and process resources.
//!
//! Output is stored on the host where the resource ran, so the request is forwarded to a member on
//! that host. The member that reads the output masks secrets by searching for their values, as for
//! events.

use std::{
    collections::BTreeSet,
    io,
    time::{Duration, UNIX_EPOCH},
};

use anneal_changes::submission::{
    Unavailable, read_parameters,
    values::{SecretScope, StackValues},
};
use anneal_mask::SecretSet;
use anneal_proto::v1::{self, resources_client::ResourcesClient};
use anneal_provider_core::{Logs, LogsRequest, Values as Properties};
use anneal_resource::config::hidden_parameter_texts;
use anneal_resource::secrets::{texts_at, texts_of};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, ResourceId, StackId},
};
use anneal_store::replica::{Replica, Rows};
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{call_member, is_forwarded},
    object::{HostMember, ResourceObject},
    target::resource_not_found,
};
use crate::{
    access::disclosure::{Disclosure, authorize_read},
    status::{status, storage_error_status, unavailable},
};

/// Maximum size of the output in a single response.
const MAX_BYTES: usize = 256 * 1024;
/// Timeout for reading a log file.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of transitive dependencies to collect secrets from. Any dependency may have
/// passed a secret to the resource, so its secrets must be masked too.
const MAX_DEPENDENCIES: usize = 1_000;

/// A resource whose log is requested, with the data needed to mask secrets in the log.
struct LogSource {
    object: ResourceObject,
    parameters: Option<Digest>,
    /// The current instances of the resource and its transitive dependencies.
    dependencies: Vec<InstanceId>,
}

/// Handles a `Logs` request from this host's files, or by querying members on other hosts.
pub(super) async fn logs(
    api: &Api,
    request: Request<v1::LogsRequest>,
) -> Result<Response<v1::LogsReply>, Status> {
    let was_forwarded = is_forwarded(&api.replica, request.metadata())?;
    let (mut message, disclosure) = authorize_read(request)?;
    let stack = api.find_stack(message.stack.as_ref()).await?;
    let found = api
        .replica
        .read(|state| find_log_source(state, stack, &message.name));
    let log_source = found.ok_or_else(|| resource_not_found(&message.name))?;
    let Some(log_source) = log_source else {
        return Err(no_logs(
            &message.name,
            "no output, because the resource has not run yet",
        ));
    };
    let instance = log_source.object.instance;
    let redactor = api.redactor(stack, disclosure);
    if let Some(redactor) = &redactor {
        redactor.logs_request(instance, &mut message)?;
    }
    // Always redact here, even if the log is fetched from a peer. The peer sees a request from a
    // cluster member, so it cannot apply the original client's permissions.
    let mut reply = newest_logs(api, &log_source, &message, disclosure, was_forwarded).await?;
    if let Some(redactor) = &redactor {
        redactor.logs_reply(instance, &mut reply);
    }
    Ok(Response::new(reply))
}

/// Returns the most recent output that any host has for the resource.
async fn newest_logs(
    api: &Api,
    log_source: &LogSource,
    message: &v1::LogsRequest,
    disclosure: Disclosure,
    was_forwarded: bool,
) -> Result<v1::LogsReply, Status> {
    let local = read_local_logs(api, log_source, message, disclosure).await?;
    // Do not ask other members if this request came from a member, or if the output was found here
    // and the resource runs on a single host.
    if was_forwarded || (local.is_some() && log_source.object.host.is_some()) {
        let not_found = || no_logs(&message.name, "no output is stored on this host");
        return local.ok_or_else(not_found);
    }
    let mut newest = local;
    let mut errors = Vec::new();
    for other in api
        .replica
        .read(|state| log_source.object.other_members(api, state))
    {
        match fetch_remote_logs(&api.replica, &other, message).await {
            Ok(reply) => {
                let newer = newest
                    .as_ref()
                    .is_none_or(|it| it.changed_ms < reply.changed_ms);
                if newer {
                    newest = Some(reply);
                }
            }
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => errors.push(format!(
                "member {} on host {}: {}",
                other.member,
                other.host,
                status.message()
            )),
        }
    }
    if let Some(reply) = newest {
        return Ok(reply);
    }
    if !errors.is_empty() {
        return Err(unavailable(Unavailable {
            reason: "host_unreachable",
            message: format!(
                "cannot fetch the output of {}: {}",
                message.name,
                errors.join("; ")
            ),
            ..Unavailable::default()
        }));
    }
    let reason = "no output is stored; only commands and processes produce output";
    Err(no_logs(&message.name, reason))
}

fn no_logs(resource: &str, reason: &str) -> Status {
    let text = format!("resource {resource}: {reason}");
    status(Code::NotFound, "no_logs", &text)
}

/// Looks up the resource whose output is requested. Returns `None` if the resource does not exist,
/// and `Some(None)` if it has no instance.
fn find_log_source(state: &StateMachine, stack: StackId, name: &str) -> Option<Option<LogSource>> {
    let Some(object) = ResourceObject::find(state, stack, name)? else {
        return Some(None);
    };
    Some(Some(LogSource {
        object,
        parameters: state.stack(stack)?.row.parameters,
        dependencies: dependency_instances(state, state.resource_named(stack, name)?),
    }))
}

/// Returns the current instances of a resource and its transitive dependencies.
fn dependency_instances(state: &StateMachine, id: ResourceId) -> Vec<InstanceId> {
    let mut known = BTreeSet::from([id]);
    let mut next = vec![id];
    while let Some(id) = next.pop() {
        for required in state.requires(id) {
            if known.len() < MAX_DEPENDENCIES && known.insert(*required) {
                next.push(*required);
            }
        }
    }
    let current = |id| Some(state.resource(id)?.current?.id);
    known.into_iter().filter_map(current).collect()
}

async fn fetch_remote_logs(
    replica: &Replica,
    other: &HostMember,
    message: &v1::LogsRequest,
) -> Result<v1::LogsReply, Status> {
    let send = |channel, request| async move { ResourcesClient::new(channel).logs(request).await };
    let reply = call_member(
        replica,
        (other.member, &other.address),
        message.clone(),
        send,
    )
    .await?;
    Ok(reply.into_inner())
}

/// Reads the resource's output from this host's files.
async fn read_local_logs(
    api: &Api,
    log_source: &LogSource,
    message: &v1::LogsRequest,
    disclosure: Disclosure,
) -> Result<Option<v1::LogsReply>, Status> {
    let Some(provider) = api.registry.provider(&log_source.object.type_name) else {
        return Ok(None);
    };
    let max_bytes = usize::try_from(message.max_bytes).unwrap_or(MAX_BYTES);
    let request = LogsRequest {
        after: &message.after,
        max_bytes: match max_bytes {
            0 => MAX_BYTES,
            given => given.min(MAX_BYTES),
        },
        whole_lines: message.whole_lines,
    };
    let ctx = log_source.object.call_context(api, "logs", READ_TIMEOUT);
    let provider = log_source.object.sandbox.wrap(provider);
    let logs = provider.logs(&ctx, request).await;
    let Some(logs) = logs.map_err(|failure| storage_error_status(failure.message))? else {
        return Ok(None);
    };
    let Logs { text, end, changed } = logs;
    let text = if disclosure.shows_all() {
        Some(text)
    } else {
        // A line that is longer than a response is split, possibly inside a secret.
        let secrets = secrets_if_instance_exists(api, log_source).map_err(storage_error_status)?;
        secrets.map(|secrets| secrets.mask_piece(&text, message.after.is_empty()))
    };
    let Some(text) = text else {
        return Ok(None);
    };
    let changed = changed.duration_since(UNIX_EPOCH).unwrap_or_default();
    let member = api.replica.member_id();
    let host = |state: &StateMachine| Some(state.engine(member)?.row.host.to_string());
    Ok(Some(v1::LogsReply {
        text,
        end,
        changed_ms: u64::try_from(changed.as_millis()).unwrap_or(u64::MAX),
        member,
        host: api.replica.read(host).unwrap_or_default(),
    }))
}

/// Masks secrets in a message about an object's process. Such a message may quote the process's
/// output.
pub(super) fn mask_message(api: &Api, object: &ResourceObject, text: String) -> io::Result<String> {
    let found = api
        .replica
        .read(|state| find_log_source(state, object.stack, &object.resource));
    let secrets = found
        .flatten()
        .map(|source| secrets_if_instance_exists(api, &source));
    let masked_text = (secrets.transpose()?.flatten()).map(|secrets| secrets.mask(&text));
    Ok(masked_text.unwrap_or_else(|| "the resource has been deleted".to_owned()))
}

/// Returns `None` if the instance was deleted in the meantime, because its secrets are then unknown.
fn secrets_if_instance_exists(api: &Api, log_source: &LogSource) -> io::Result<Option<SecretSet>> {
    api.replica.read_then(
        |state| state.instance(log_source.object.instance).is_some(),
        |exists, rows| {
            if exists {
                Ok(Some(SecretSet::from_iter(secrets(api, rows, log_source)?)))
            } else {
                Ok(None)
            }
        },
    )
}

/// Returns the strings to mask in the resource's output.
fn secrets(api: &Api, rows: &Rows<'_>, log_source: &LogSource) -> io::Result<Vec<String>> {
    let values = StackValues {
        replica: &api.replica,
        registry: &api.registry,
        stack: log_source.object.stack,
        secret: SecretScope::Any,
    };
    let mut secrets = hidden_parameters(rows, log_source)?;
    secrets.extend(anneal_resource::quoted::load(
        rows,
        log_source.object.instance,
    )?);
    for source in &log_source.dependencies {
        secrets.extend(anneal_resource::quoted::load(rows, *source)?);
        let attributes = rows.attributes(*source)?.into_iter().map(|(_, row)| row);
        let reference = rows.attribute(*source, None)?;
        for row in attributes.chain(reference).filter(|row| row.sensitive) {
            secrets.extend(texts_of(
                &serde_json::from_slice(&row.bytes).unwrap_or_default(),
            ));
        }
    }
    let properties = rows
        .properties(log_source.object.instance)?
        .unwrap_or_default();
    let properties = serde_json::from_slice::<Properties>(&properties).unwrap_or_default();
    let definition = rows.definition(log_source.object.definition)?;
    let evaluated = definition.and_then(|it| api.frontend.evaluate_partial(&it.body, &values).ok());
    if let Some(evaluated) = evaluated {
        for inputs in [evaluated.properties, properties] {
            secrets.extend(texts_at(&inputs.into(), &evaluated.sensitive));
        }
    }
    Ok(secrets)
}

/// Returns the hidden parameter values to mask in a log. Covers all retained revisions, because old
/// log lines may contain earlier values.
fn hidden_parameters(rows: &Rows<'_>, log_source: &LogSource) -> io::Result<Vec<String>> {
    let earlier = rows.revisions(log_source.object.stack)?;
    let earlier = earlier.into_iter().filter_map(|(_, row)| row.parameters);
    let all: BTreeSet<Digest> = earlier.chain(log_source.parameters).collect();
    let mut secrets = Vec::new();
    for digest in all {
        let stored = rows.blob(digest)?.unwrap_or_default();
        // Ignore parameters that cannot be decoded. No resource can have used them, so their values
        // cannot appear in the log.
        let parameters = read_parameters(&stored).unwrap_or_default();
        secrets.extend(hidden_parameter_texts(&parameters));
    }
    Ok(secrets)
}
