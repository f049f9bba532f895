//! What a resource has printed. It is kept on the host where that ran, so a member there is asked for it.
//!
//! Secrets are masked by whoever reads it, as in events: by their texts.

use std::{
    collections::BTreeSet,
    io,
    time::{Duration, UNIX_EPOCH},
};

use anneal_planner::submit::{
    Unavailable, read_parameters,
    values::{Secret, StackValues},
};
use anneal_proto::v1::{self, resources_client::ResourcesClient};
use anneal_provider::{Logs, LogsRequest, Values as Properties};
use anneal_resource::secrets::{masked, texts_at, texts_of};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, ResourceId, StackId},
};
use anneal_store::replica::{Replica, Rows};
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    explain::no_resource,
    forward::{ask_member, came_from_member},
    object::{Object, Other},
};
use crate::{
    access::disclosure::{Disclosure, authorize_read},
    status::{status, storage, unavailable},
};

/// The most that one answer has.
const MAX_BYTES: usize = 256 * 1024;
/// Reading a file takes no longer.
const READ_TIME: Duration = Duration::from_secs(10);
/// Whatever a resource is made from, directly or not, may have told it a secret; so many are asked for theirs.
const SOURCES: usize = 1_000;

/// A shorter line of a secret is found in everything by chance.
const TELLING_LINE_CHARACTERS: usize = 6;

/// A resource that may have printed something.
struct Printer {
    object: Object,
    parameters: Option<Digest>,
    /// What it stands on.
    sources: Vec<InstanceId>,
}

/// Answers from this host's files, or asks the members of others.
pub(super) async fn logs(
    api: &Api,
    request: Request<v1::LogsRequest>,
) -> Result<Response<v1::LogsReply>, Status> {
    let was_forwarded = came_from_member(&api.replica, request.metadata())?;
    let (mut message, disclosure) = authorize_read(request)?;
    let stack = api.find(message.stack.as_ref()).await?;
    let found = api
        .replica
        .read(|state| printer(state, stack, &message.name));
    let printer = found.ok_or_else(|| no_resource(&message.name))?;
    let Some(printer) = printer else {
        return Err(nothing(&message.name, "nothing has run for it yet"));
    };
    let instance = printer.object.instance;
    let redactor = api.redactor(stack, disclosure);
    if let Some(redactor) = &redactor {
        redactor.logs_request(instance, &mut message)?;
    }
    // Another member sees this one as the caller, so its response is redacted here.
    let mut reply = newest(api, &printer, &message, disclosure, was_forwarded).await?;
    if let Some(redactor) = &redactor {
        redactor.logs_reply(instance, &mut reply);
    }
    Ok(Response::new(reply))
}

/// Returns the most recent output that any host has for the resource.
async fn newest(
    api: &Api,
    printer: &Printer,
    message: &v1::LogsRequest,
    disclosure: Disclosure,
    was_forwarded: bool,
) -> Result<v1::LogsReply, Status> {
    let here = here(api, printer, message, disclosure).await?;
    // What lives on one host is nowhere else.
    if was_forwarded || (here.is_some() && printer.object.host.is_some()) {
        let nothing = || nothing(&message.name, "nothing that it has printed is kept here");
        return here.ok_or_else(nothing);
    }
    let mut newest = here;
    let mut silent = Vec::new();
    for other in api
        .replica
        .read(|state| printer.object.other_members(api, state))
    {
        match there(&api.replica, &other, message).await {
            Ok(reply) => {
                let newer = newest
                    .as_ref()
                    .is_none_or(|it| it.changed_ms < reply.changed_ms);
                if newer {
                    newest = Some(reply);
                }
            }
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => silent.push(format!(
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
    if !silent.is_empty() {
        return Err(unavailable(Unavailable {
            reason: "host_unreachable",
            message: format!(
                "what {} has printed can't be asked for now: {}",
                message.name,
                silent.join("; ")
            ),
            ..Unavailable::default()
        }));
    }
    let why = "nothing that it has printed is kept; only commands and processes have output";
    Err(nothing(&message.name, why))
}

fn nothing(resource: &str, why: &str) -> Status {
    let text = format!("resource {resource}: {why}");
    status(Code::NotFound, "no_logs", &text)
}

/// The outer `None`: there is no such resource.
fn printer(state: &StateMachine, stack: StackId, name: &str) -> Option<Option<Printer>> {
    let Some(object) = Object::find(state, stack, name)? else {
        return Some(None);
    };
    Some(Some(Printer {
        object,
        parameters: state.stack(stack)?.row.parameters,
        sources: sources(state, state.resource_named(stack, name)?),
    }))
}

/// The instances that a resource stands on, directly or not.
fn sources(state: &StateMachine, id: ResourceId) -> Vec<InstanceId> {
    let mut known = BTreeSet::from([id]);
    let mut next = vec![id];
    while let Some(id) = next.pop() {
        for required in state.requires(id) {
            if known.len() < SOURCES && known.insert(*required) {
                next.push(*required);
            }
        }
    }
    let current = |id| Some(state.resource(id)?.current?.id);
    known.into_iter().filter_map(current).collect()
}

async fn there(
    replica: &Replica,
    other: &Other,
    message: &v1::LogsRequest,
) -> Result<v1::LogsReply, Status> {
    let ask = |channel, request| async move { ResourcesClient::new(channel).logs(request).await };
    let reply = ask_member(
        replica,
        (other.member, &other.address),
        message.clone(),
        ask,
    )
    .await?;
    Ok(reply.into_inner())
}

/// From this host's files.
async fn here(
    api: &Api,
    printer: &Printer,
    message: &v1::LogsRequest,
    disclosure: Disclosure,
) -> Result<Option<v1::LogsReply>, Status> {
    let Some(provider) = api.registry.provider(&printer.object.type_name) else {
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
    let ctx = printer.object.context(api, "logs", READ_TIME);
    let logs = provider.logs(&ctx, request).await;
    let Some(logs) = logs.map_err(|failure| storage(failure.message))? else {
        return Ok(None);
    };
    let Logs { text, end, changed } = logs;
    let text = match disclosure.shows_all() {
        true => Some(text),
        false => masked_if_there(api, printer, text).map_err(storage)?,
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

/// What is said of an object's process, with what it may have printed.
pub(super) fn without_secrets(api: &Api, object: &Object, text: String) -> io::Result<String> {
    let found = api
        .replica
        .read(|state| printer(state, object.stack, &object.resource));
    let shown = found.flatten().map(|it| masked_if_there(api, &it, text));
    let shown = shown.transpose()?.flatten();
    Ok(shown.unwrap_or_else(|| "it is gone".to_owned()))
}

/// `None`: the object has gone meanwhile, and with it the rows that say what is secret in the text.
fn masked_if_there(api: &Api, printer: &Printer, text: String) -> io::Result<Option<String>> {
    api.replica.read_then(
        |state| state.instance(printer.object.instance).is_some(),
        |is_there, rows| match is_there {
            true => Ok(Some(masked(text, &secrets(api, rows, printer)?))),
            false => Ok(None),
        },
    )
}

/// The texts that the stack hides from what its resource prints, longest first: one may be in another.
fn secrets(api: &Api, rows: &Rows<'_>, printer: &Printer) -> io::Result<Vec<String>> {
    let values = StackValues {
        replica: &api.replica,
        registry: &api.registry,
        stack: printer.object.stack,
        secret: Secret::Any,
    };
    let mut secrets = hidden_parameters(rows, printer)?;
    for source in &printer.sources {
        let attributes = rows.attributes(*source)?.into_iter().map(|(_, row)| row);
        let reference = rows.attribute(*source, None)?;
        for row in attributes.chain(reference).filter(|row| row.sensitive) {
            secrets.extend(texts_of(
                &serde_json::from_slice(&row.bytes).unwrap_or_default(),
            ));
        }
    }
    // Those of several lines, as keys are, may be printed line by line.
    let lines = secrets
        .iter()
        .flat_map(|secret| secret.lines().map(str::trim));
    let lines = lines.filter(|line| line.chars().count() >= TELLING_LINE_CHARACTERS);
    let lines: BTreeSet<String> = lines.map(str::to_owned).collect();
    secrets.extend(lines);
    let properties = rows
        .properties(printer.object.instance)?
        .unwrap_or_default();
    let properties = serde_json::from_slice::<Properties>(&properties).unwrap_or_default();
    let definition = rows.definition(printer.object.definition)?;
    let evaluated = definition.and_then(|it| api.frontend.evaluate_partial(&it.body, &values).ok());
    if let Some(evaluated) = evaluated {
        for made_from in [evaluated.properties, properties] {
            secrets.extend(texts_at(&made_from.into(), &evaluated.sensitive));
        }
    }
    secrets.retain(|secret| !secret.is_empty());
    secrets.sort_by(|one, other| (other.len(), other).cmp(&(one.len(), one)));
    secrets.dedup();
    Ok(secrets)
}

/// Those of now, and of the revisions that are remembered: it may have been printed long ago.
fn hidden_parameters(rows: &Rows<'_>, printer: &Printer) -> io::Result<Vec<String>> {
    let earlier = rows.revisions(printer.object.stack)?;
    let earlier = earlier.into_iter().filter_map(|(_, row)| row.parameters);
    let all: BTreeSet<Digest> = earlier.chain(printer.parameters).collect();
    let mut secrets = Vec::new();
    for digest in all {
        let stored = rows.blob(digest)?.unwrap_or_default();
        // Unreadable ones were never put into a definition.
        let parameters = read_parameters(&stored).unwrap_or_default();
        let hidden = parameters.values().filter(|parameter| parameter.hidden);
        secrets.extend(hidden.flat_map(|parameter| texts_of(&parameter.value)));
    }
    Ok(secrets)
}
