//! The `Signals` service: the outside tells resources something, and agents read what was told.

use anneal_definition::nested::SCALING_POLICY;
use anneal_heat::deployments_on;
use anneal_planner::submit::{Refused, metadata, namespace, request_id};
use anneal_proto::v1::{self, signals_client::SignalsClient, signals_server::Signals};
use anneal_provider::{signalled_instance, token_digest};
use anneal_resource::values::canonical;
use anneal_statemachine::{
    StateMachine,
    command::{CommandKind, Hook},
    digest::value_digest,
    id::{InstanceId, RequestId, Revision, StackId, Text},
    row::Role,
};
use anneal_store::asked::{self, Asking};
use bytes::Bytes;
use serde_json::{Map, Value};
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    explain::no_resource,
    forward::{Place, place},
    reads::{again_if_changed, begin},
    stacks::{asked, on_leader},
    submissions::changed,
};
use crate::{
    access::{
        disclosure::{Disclosure, authorize_read},
        line::Line,
        permit::{Permit, refused as not_allowed},
    },
    status::{refused, status, storage},
};

/// What one signal says, at most.
const BODY_LIMIT: usize = 1024 * 1024;
/// Its name, at most.
const ID_CHARACTERS: usize = 255;
/// Where what is told says how the signal is called: as `cfn-signal` does, and as Heat's users do.
const ID_KEYS: [&str; 2] = ["id", "UniqueId"];
/// The attribute of deployments that says what there is to do, by the ids of servers.
const DEPLOYMENTS: &str = "deployments";

/// Who is signalled.
struct Signalled {
    stack: StackId,
    revision: Revision,
    resource: Text,
    instance: InstanceId,
    type_name: Text,
}

impl Signalled {
    fn of(state: &StateMachine, instance: InstanceId) -> Option<Self> {
        let row = state.instance(instance)?.row;
        let resource = state.resource(row.resource)?;
        Some(Self {
            stack: resource.stack,
            revision: state.stack(resource.stack)?.row.revision,
            resource: resource.name.clone(),
            instance,
            type_name: state.definition(row.definition)?.0.clone(),
        })
    }

    /// Whose token this is: that instance offers it as a value, or a digest of it.
    fn by_token(state: &StateMachine, token: &str) -> Option<Self> {
        let instance = InstanceId(signalled_instance(token)?);
        let known_by = [token.to_owned(), token_digest(token)];
        let digests = known_by.map(|value| value_digest(&canonical(&value.into())));
        let offers = &state.instance(instance)?.row.outputs;
        offers
            .iter()
            .any(|output| digests.contains(&output.digest))
            .then(|| Self::of(state, instance))?
    }
}

fn wrong(text: impl Into<String>) -> Status {
    refused(Refused::Argument(text.into()))
}

fn bad_token() -> Status {
    not_allowed("this token is of no resource, or of one that is no more")
}

/// A number below 4,096, of a request's random part.
fn drawn(request: &RequestId) -> u16 {
    u16::from_be_bytes([request.0[14], request.0[15]]) % 4096
}

/// What is told, and under which name.
fn read(message: &v1::SignalRequest) -> Result<(Option<Text>, Bytes), Status> {
    if message.json.len() > BODY_LIMIT {
        return Err(wrong(format!("a signal has at most {BODY_LIMIT} bytes")));
    }
    let said = match message.json.trim() {
        "" => Value::Object(Map::new()),
        json => serde_json::from_str(json)
            .map_err(|error| wrong(format!("what a signal says is JSON: {error}")))?,
    };
    let said = match said {
        Value::Null => Map::new(),
        Value::Object(said) => said,
        _ => return Err(wrong("what a signal says is a JSON object, such as {}")),
    };
    let within = ID_KEYS.iter().find_map(|key| match said.get(*key)? {
        Value::String(id) => Some(id.clone()),
        Value::Number(id) => Some(id.to_string()),
        _ => None,
    });
    let id = Some(message.id.clone()).filter(|id| !id.is_empty());
    let id = id.or(within).filter(|id| !id.is_empty());
    if id
        .as_ref()
        .is_some_and(|id| id.chars().count() > ID_CHARACTERS || id.contains(char::is_control))
    {
        return Err(wrong(format!(
            "the id of a signal is one line of at most {ID_CHARACTERS} characters"
        )));
    }
    Ok((id.map(Into::into), canonical(&Value::Object(said))))
}

/// What Heat's clients deploy on a server without a stack around both.
fn deployed_alone(state: &StateMachine, server: InstanceId, id: &str) -> Vec<InstanceId> {
    let begin = deployments_on(id);
    let found = Signalled::of(state, server).and_then(|server| state.stack(server.stack));
    let namespace = found.map(|stack| &stack.row.namespace).into_iter();
    let stacks = namespace.flat_map(|namespace| state.stacks_after(namespace, &begin));
    let own = stacks.take_while(|id| {
        let stack = state.stack(*id);
        stack.is_some_and(|stack| stack.row.name.starts_with(&begin))
    });
    let resources = own.flat_map(|stack| state.resources_after(stack, None));
    let current = |id| Some(state.resource(id)?.current?.id);
    resources.filter_map(current).collect()
}

#[tonic::async_trait]
impl Signals for Api {
    async fn send(
        &self,
        request: Request<v1::SignalRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        if asked::by().is_some() {
            return self.signal(request).await;
        }
        // The caller has no identity for the audit log other than the token that it presents.
        let line = request.extensions().get::<Line>();
        let holder = Asking::signal_token(line.and_then(|line| line.ends.remote_addr()));
        asked::answer(holder, self.signal(request)).await
    }

    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataReply>, Status> {
        let stack = request.get_ref().stack.clone().unwrap_or_default();
        if request.get_ref().token.is_empty() {
            Permit::of(&request)?.check_role(&stack.namespace)?;
        }
        let (message, disclosure) = authorize_read(request)?;
        begin(&self.replica, stack.local).await?;
        let (stack, resource, instance) = match &*message.token {
            "" => {
                let stack = self.find(Some(&stack)).await?;
                let instance = self.current(stack, &message.name)?;
                (stack, message.name.as_str().into(), instance)
            }
            token => {
                let found = self.replica.read(|state| Signalled::by_token(state, token));
                let found = found.ok_or_else(bad_token)?;
                (found.stack, found.resource, Some(found.instance))
            }
        };
        // A resource's token entitles its holder to the secrets in that resource's metadata.
        let disclosure = match message.token.is_empty() {
            true => disclosure,
            false => Disclosure::Derived,
        };
        let declared = again_if_changed(|| async { self.declared(stack, &resource, disclosure) });
        let mut told = declared.await?;
        let Some(instance) = instance else {
            return Ok(Response::new(v1::MetadataReply {
                json: Value::Object(told).to_string(),
                changed_ms: 0,
            }));
        };
        let reader = self.replica.rows();
        let signals = reader.newest().signals(instance).map_err(storage)?;
        let changed_ms = signals.iter().map(|(_, signal)| signal.wall_ms).max();
        let said = signals.into_iter().map(|(id, signal)| {
            // Whoever took it has seen that it is JSON.
            let said = serde_json::from_slice(&signal.body).unwrap_or_default();
            (id.to_string(), said)
        });
        told.extend(said);
        let deployments = self.deployments(instance).map_err(storage)?;
        if !deployments.is_empty() {
            told.insert(DEPLOYMENTS.to_owned(), deployments.into());
        }
        Ok(Response::new(v1::MetadataReply {
            json: Value::Object(told).to_string(),
            changed_ms: changed_ms.unwrap_or_default(),
        }))
    }

    async fn clear_hook(
        &self,
        request: Request<v1::ClearHookRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, SignalsClient, clear_hook);
        let (request, namespace) = (&message.request_id, &message.namespace);
        let asked = asked(request, namespace, &message.stack, None)?;
        let hook = Hook::of(&message.hook).ok_or_else(|| {
            let known = Hook::ALL.map(Hook::word).join(", ");
            let given = &message.hook;
            wrong(format!("there is no hook {given:?}: expected {known}"))
        })?;
        let resource = Text::from(message.name);
        let clear = |request, stack| CommandKind::ClearHook {
            request,
            stack,
            resource,
            hook,
        };
        let answer = self.submitter.about(&asked, clear).await;
        answer.map(changed).map_err(refused)
    }
}

impl Api {
    /// Authorizes a signal by role or by token, and commits it.
    async fn signal(
        &self,
        request: Request<v1::SignalRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        if request.get_ref().token.is_empty() {
            Permit::of(&request)?.check_role(&request.get_ref().namespace)?;
        }
        let mut message = on_leader!(self, request, SignalsClient, send);
        // Where several servers have one token, what follows it says which one signals.
        if let Some((token, id)) = message.token.split_once('.') {
            (message.token, message.id) = (token.to_owned(), id.to_owned());
        }
        let (id, body) = read(&message)?;
        let request = match &*message.request_id {
            "" => RequestId(*uuid::Uuid::now_v7().as_bytes()),
            given => request_id(given).map_err(refused)?,
        };
        self.submitter.make_sure().await.map_err(refused)?;
        let found = self.signalled(
            &message.token,
            &message.namespace,
            &message.stack,
            &message.name,
        )?;
        let schema = self.registry.schema(&found.type_name);
        if schema.is_some_and(|schema| !schema.takes_signals) {
            let (name, type_name) = (&found.resource, &found.type_name);
            return Err(status(
                Code::FailedPrecondition,
                "takes_no_signals",
                &format!("resource {name} is of type {type_name}, which takes no signals"),
            ));
        }
        // Each signal to a scaling policy counts separately, so each gets a unique id.
        let id = match *found.type_name == *SCALING_POLICY {
            true => Some(Text::from(drawn(&request).to_string())),
            false => id,
        };
        let signal = CommandKind::Signal {
            request,
            instance: found.instance,
            id,
            body,
        };
        let committed = self.submitter.commit_accepted(signal).await;
        Ok(Response::new(v1::ChangeReply {
            stack_id: found.stack.0,
            revision: found.revision.0,
            changed: true,
            index: committed.map_err(refused)?.index,
        }))
    }

    /// The instance of a resource, if there is one yet.
    fn current(&self, stack: StackId, name: &str) -> Result<Option<InstanceId>, Status> {
        let found = self.replica.read(|state| {
            let resource = state.resource_named(stack, name);
            match resource.and_then(|id| state.resource(id)) {
                Some(resource) => Some(resource.current.map(|current| current.id)),
                None => state.declared(stack, name).map(|_| None),
            }
        });
        found.ok_or_else(|| no_resource(name))
    }

    /// What the template says as the metadata of a resource. Only whoever has the token sees what is secret.
    fn declared(
        &self,
        stack: StackId,
        resource: &Text,
        disclosure: Disclosure,
    ) -> Result<Map<String, Value>, Status> {
        let declared = metadata(&self.replica, stack, resource);
        let Some(output) = declared.map_err(refused)? else {
            return Ok(Map::new());
        };
        let shown = self.showing(stack, disclosure).outputs([&output]);
        let shown = shown.first().map(|shown| serde_json::from_str(&shown.json));
        Ok(shown.and_then(Result::ok).unwrap_or_default())
    }

    /// What the agent on a server has to do there: whatever is built on the server says so, by the server's id.
    fn deployments(&self, server: InstanceId) -> std::io::Result<Vec<Value>> {
        let attribute = Text::from(DEPLOYMENTS);
        let (id, deployments) = self
            .replica
            .read(|state| {
                let id = state.instance(server)?.row.physical_id.clone()?;
                let says = |other: &InstanceId| {
                    let row = state.instance(*other).map(|other| other.row);
                    row.is_some_and(|row| {
                        let mut offers = row.outputs.iter();
                        row.role == Role::Current
                            && offers.any(|offer| offer.name.as_ref() == Some(&attribute))
                    })
                };
                let others = deployed_alone(state, server, &id).into_iter();
                let deployments = state.built_upon(server).chain(others).filter(says);
                Some((id, deployments.collect::<Vec<InstanceId>>()))
            })
            .unwrap_or_default();
        let reader = self.replica.rows();
        let rows = reader.newest();
        let mut to_do = Vec::new();
        for deployment in deployments {
            let Some(row) = rows.attribute(deployment, Some(&attribute))? else {
                continue;
            };
            let by_server: Map<String, Value> =
                serde_json::from_slice(&row.bytes).unwrap_or_default();
            to_do.extend(by_server.get(&*id).cloned());
        }
        to_do.sort_by_key(|config| config["name"].as_str().unwrap_or_default().to_owned());
        Ok(to_do)
    }

    /// Whom a token is of, or whom somebody names.
    fn signalled(
        &self,
        token: &str,
        given_namespace: &str,
        stack: &str,
        name: &str,
    ) -> Result<Signalled, Status> {
        if !token.is_empty() {
            let found = self.replica.read(|state| Signalled::by_token(state, token));
            return found.ok_or_else(bad_token);
        }
        let namespace = namespace(given_namespace).map_err(refused)?;
        let found = self.replica.read(|state| {
            let stack = state.stack_named(namespace, stack)?;
            let resource = state
                .resource_named(stack, name)
                .and_then(|id| state.resource(id));
            Some(resource.map(|resource| {
                let current = resource.current?;
                Signalled::of(state, current.id)
            }))
        });
        let found = found.ok_or_else(|| super::stacks::no_stack(stack))?;
        let found = found.ok_or_else(|| no_resource(name))?;
        found.ok_or_else(|| {
            let text = format!("resource {name} is not there yet: nothing can be told to it");
            status(Code::FailedPrecondition, "not_there_yet", &text)
        })
    }
}
