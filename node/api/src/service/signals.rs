//! The `Signals` service: external systems send signals to resources, and agents read resource
//! metadata.

use anneal_changes::submission::{SubmitError, metadata, namespace, request_id};
use anneal_definition::nested::is_scaling_policy;
use anneal_proto::{
    SUSPENDED_SIGNAL_ID,
    v1::{self, signals_client::SignalsClient, signals_server::Signals},
};
use anneal_provider_core::{signalled_instance, token_digest};
use anneal_resource::values::canonical;
use anneal_statemachine::{
    StateMachine,
    command::{CommandKind, Hook},
    digest::value_digest,
    id::{InstanceId, RequestId, Revision, StackId, Text},
    row::Action,
    view::InstanceView,
};
use anneal_store::attribution::{self, Attribution};
use bytes::Bytes;
use serde_json::{Map, Value};
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    deployments::add_agent_metadata,
    forward::{CallRoute, on_leader, route_call},
    reads::{begin_read, retry_if_stack_changed},
    stack_gate::Restart,
    target::{parse_target, resource_not_found},
};
use crate::{
    access::{
        connection_info::ConnectionInfo,
        disclosure::{Disclosure, authorize_read},
        permit::{Permit, permission_denied as not_allowed},
    },
    status::{status, storage_error_status, to_status},
};

/// Maximum size of a signal body, in bytes.
const BODY_LIMIT: usize = 1024 * 1024;
/// Maximum length of a signal id, in characters.
const ID_CHARACTERS: usize = 255;
/// Body fields that can contain the signal id: `id` as in Heat, and `UniqueId` as sent by
/// `cfn-signal`.
const ID_KEYS: [&str; 2] = ["id", "UniqueId"];

/// The resource instance or stack inbox that receives a signal.
struct SignalTarget {
    stack: StackId,
    revision: Revision,
    resource: Text,
    instance: InstanceId,
    type_name: Text,
}

impl SignalTarget {
    fn for_instance(state: &StateMachine, instance: InstanceId) -> Option<Self> {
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

    fn for_inbox(state: &StateMachine, stack: StackId) -> Option<Self> {
        Some(Self {
            stack,
            revision: state.stack(stack)?.row.revision,
            resource: "".into(),
            instance: stack.inbox(),
            type_name: "".into(),
        })
    }

    /// Finds the instance that owns a signal token. The instance must expose the token, or the
    /// token's digest, as an attribute.
    fn by_token(state: &StateMachine, token: &str) -> Option<Self> {
        let instance = InstanceId(signalled_instance(token)?);
        let token_forms = [token.to_owned(), token_digest(token)];
        let digests = token_forms.map(|value| value_digest(&canonical(&value.into())));
        let offers = &state.instance(instance)?.row.outputs;
        offers
            .iter()
            .any(|output| digests.contains(&output.digest))
            .then(|| Self::for_instance(state, instance))?
    }
}

fn invalid_argument(text: impl Into<String>) -> Status {
    to_status(SubmitError::Argument(text.into()))
}

fn bad_token() -> Status {
    not_allowed("the signal token is invalid, or its resource no longer exists")
}

/// Derives a number below 4,096 from the random part of a request id.
fn random_signal_id(request: &RequestId) -> u16 {
    u16::from_be_bytes([request.0[14], request.0[15]]) % 4096
}

/// Validates a signal and returns its id and canonical JSON body.
fn parse_signal(message: &v1::SignalRequest) -> Result<(Option<Text>, Bytes), Status> {
    if message.json.len() > BODY_LIMIT {
        return Err(invalid_argument(format!(
            "the signal body must be at most {BODY_LIMIT} bytes"
        )));
    }
    let body = match message.json.trim() {
        "" => Value::Object(Map::new()),
        json => serde_json::from_str(json).map_err(|error| {
            invalid_argument(format!("the signal body is not valid JSON: {error}"))
        })?,
    };
    let body = match body {
        Value::Null => Map::new(),
        Value::Object(body) => body,
        _ => {
            return Err(invalid_argument(
                "the signal body must be a JSON object, such as {}",
            ));
        }
    };
    let id_in_body = ID_KEYS.iter().find_map(|key| match body.get(*key)? {
        Value::String(id) => Some(id.clone()),
        Value::Number(id) => Some(id.to_string()),
        _ => None,
    });
    let id = Some(message.id.clone()).filter(|id| !id.is_empty());
    let id = id.or(id_in_body).filter(|id| !id.is_empty());
    if id
        .as_ref()
        .is_some_and(|id| id.chars().count() > ID_CHARACTERS || id.contains(char::is_control))
    {
        return Err(invalid_argument(format!(
            "the signal id must be a single line of at most {ID_CHARACTERS} characters"
        )));
    }
    Ok((id.map(Into::into), canonical(&Value::Object(body))))
}

#[tonic::async_trait]
impl Signals for Api {
    async fn send(
        &self,
        request: Request<v1::SignalRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        if attribution::current_caller().is_some() {
            return self.signal(request).await;
        }
        // The caller is not signed in and has only a signal token. In the audit log, attribute the
        // signal to the token's holder and the remote address.
        let line = request.extensions().get::<ConnectionInfo>();
        let holder = Attribution::signal_token(line.and_then(|line| line.addresses.remote_addr()));
        attribution::with_attribution(holder, self.signal(request)).await
    }

    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataReply>, Status> {
        let stack = request.get_ref().stack.clone().unwrap_or_default();
        if request.get_ref().token.is_empty() {
            Permit::from_request(&request)?.check_role(&stack.namespace)?;
        }
        let (message, disclosure) = authorize_read(request)?;
        begin_read(&self.replica, stack.local).await?;
        let (stack, resource, instance) = match &*message.token {
            "" => {
                let stack = self.find_stack(Some(&stack)).await?;
                let instance = self.current_instance(stack, &message.name)?;
                (stack, message.name.as_str().into(), instance)
            }
            token => {
                let found = self
                    .replica
                    .read(|state| SignalTarget::by_token(state, token));
                let found = found.ok_or_else(bad_token)?;
                (found.stack, found.resource, Some(found.instance))
            }
        };
        // A resource's token entitles its holder to the secrets in that resource's metadata.
        let disclosure = if message.token.is_empty() {
            disclosure
        } else {
            Disclosure::Derived
        };
        let declared = retry_if_stack_changed(|| async {
            self.declared_metadata(stack, &resource, disclosure)
        });
        let mut fields = declared.await?;
        let Some(instance) = instance else {
            return Ok(Response::new(v1::MetadataReply {
                json: Value::Object(fields).to_string(),
                changed_ms: 0,
            }));
        };
        let reader = self.replica.rows();
        let signals = reader
            .newest()
            .signals(instance)
            .map_err(storage_error_status)?;
        let changed_ms = signals.iter().map(|(_, signal)| signal.wall_ms).max();
        let body = signals.into_iter().map(|(id, signal)| {
            // The body was validated as JSON when the signal was accepted.
            let body = serde_json::from_slice(&signal.body).unwrap_or_default();
            (id.to_string(), body)
        });
        fields.extend(body);
        add_agent_metadata(&self.replica, instance, &mut fields).map_err(storage_error_status)?;
        Ok(Response::new(v1::MetadataReply {
            json: Value::Object(fields).to_string(),
            changed_ms: changed_ms.unwrap_or_default(),
        }))
    }

    async fn clear_hook(
        &self,
        request: Request<v1::ClearHookRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        let message = on_leader!(self, request, SignalsClient, clear_hook);
        let (request, namespace) = (&message.request_id, &message.namespace);
        let target = parse_target(request, namespace, &message.stack, None)?;
        let hook = Hook::from_name(&message.hook).ok_or_else(|| {
            let known = Hook::ALL.map(Hook::as_str).join(", ");
            let given = &message.hook;
            invalid_argument(format!("unknown hook {given:?}: expected {known}"))
        })?;
        let resource = Text::from(message.name);
        let clear = |request, stack| CommandKind::ClearHook {
            request,
            stack,
            resource,
            hook,
        };
        self.unblock(&target, clear).await
    }
}

impl Api {
    /// Authorizes a signal by role or by token, and commits it.
    async fn signal(
        &self,
        request: Request<v1::SignalRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        if request.get_ref().token.is_empty() {
            Permit::from_request(&request)?.check_role(&request.get_ref().namespace)?;
        }
        let mut message = on_leader!(self, request, SignalsClient, send);
        // Servers that share a token send `TOKEN.ID`, where `ID` identifies the server.
        if let Some((token, id)) = message.token.split_once('.') {
            (message.token, message.id) = (token.to_owned(), id.to_owned());
        }
        let (id, body) = parse_signal(&message)?;
        let request = match &*message.request_id {
            "" => RequestId(*uuid::Uuid::now_v7().as_bytes()),
            given => request_id(given).map_err(to_status)?,
        };
        self.submitter.linearize().await.map_err(to_status)?;
        let found = self.find_signal_target(
            &message.token,
            &message.namespace,
            &message.stack,
            &message.name,
        );
        // The recipient may be gone by now. A token is authorized only by finding its recipient.
        if (found.is_ok() || message.token.is_empty())
            && let Some(outcome) = self.submitter.stack_command_result(request)
        {
            return self.start_work(Ok(outcome));
        }
        let found = found?;
        let schema = self.registry.schema(&found.type_name);
        let is_inbox = found.instance.inbox_owner().is_some();
        if !is_inbox && schema.is_some_and(|schema| !schema.takes_signals) {
            let (name, type_name) = (&found.resource, &found.type_name);
            return Err(status(
                Code::FailedPrecondition,
                "takes_no_signals",
                &format!("resource {name} has type {type_name}, which does not accept signals"),
            ));
        }
        let is_suspended = |state: &StateMachine| {
            let stack = state.stack(found.stack);
            stack.is_some_and(|it| it.row.options.suspended) || state.is_suspending(found.stack)
        };
        let id = match is_scaling_policy(&found.type_name) {
            true if self.replica.read(is_suspended) => Some(SUSPENDED_SIGNAL_ID.into()),
            // Use a unique id, so that repeated scaling signals are not discarded as duplicates.
            true => Some(Text::from(random_signal_id(&request).to_string())),
            false => id,
        };
        let stack = self.replica.read(|state| {
            let row = state.stack(found.stack)?.row;
            Some((row.namespace.clone(), row.name.clone()))
        });
        if let Some((namespace, name)) = stack {
            self.refuse_stopped_deletion(request, (&namespace, &name), Restart::Unblocks)?;
        }
        let signal = CommandKind::Signal {
            request,
            instance: found.instance,
            id,
            body,
        };
        let committed = self.submitter.commit_accepted(signal).await;
        let index = committed.map_err(to_status)?.index;
        if let Some(outcome) = self.submitter.stack_command_result(request) {
            return self.start_work(Ok(outcome));
        }
        self.open_gate(found.stack);
        Ok(Response::new(v1::ChangeReply {
            stack_id: found.stack.0,
            revision: found.revision.0,
            changed: true,
            index,
        }))
    }

    /// Returns the current instance of a resource, or `None` if the resource has not been created
    /// yet.
    fn current_instance(&self, stack: StackId, name: &str) -> Result<Option<InstanceId>, Status> {
        let found = self.replica.read(|state| {
            let resource = state.resource_named(stack, name);
            match resource.and_then(|id| state.resource(id)) {
                Some(resource) => Some(resource.current.map(|current| current.id)),
                None => state.declared(stack, name).map(|_| None),
            }
        });
        found.ok_or_else(|| resource_not_found(name))
    }

    /// Evaluates the metadata that the template declares for a resource. Secrets are masked
    /// according to `disclosure`.
    fn declared_metadata(
        &self,
        stack: StackId,
        resource: &Text,
        disclosure: Disclosure,
    ) -> Result<Map<String, Value>, Status> {
        let declared = metadata(&self.replica, stack, resource);
        let Some(output) = declared.map_err(to_status)? else {
            return Ok(Map::new());
        };
        let shown = self.output_renderer(stack, disclosure).outputs([&output]);
        let shown = shown.first().map(|shown| serde_json::from_str(&shown.json));
        Ok(shown.and_then(Result::ok).unwrap_or_default())
    }

    /// Resolves the target of a signal from the token or, without a token, from the stack and
    /// resource names.
    fn find_signal_target(
        &self,
        token: &str,
        given_namespace: &str,
        stack: &str,
        name: &str,
    ) -> Result<SignalTarget, Status> {
        if !token.is_empty() {
            let found = self
                .replica
                .read(|state| SignalTarget::by_token(state, token));
            return found.ok_or_else(bad_token);
        }
        let namespace = namespace(given_namespace).map_err(to_status)?;
        let found = self.replica.read(|state| {
            let stack = state.stack_named(namespace, stack)?;
            if name.is_empty() {
                return Some(Some(SignalTarget::for_inbox(state, stack)));
            }
            let resource = state
                .resource_named(stack, name)
                .and_then(|id| state.resource(id));
            Some(resource.map(|resource| {
                // Prefer an instance that is waiting for a signal, even a deposed instance. A
                // replaced software deployment can still be waiting for the result of its delete.
                let mut instances = resource
                    .current
                    .into_iter()
                    .chain(state.deposed(resource.id));
                let is_waiting = |it: &InstanceView<'_>| {
                    let awaits = it.row.signal_wait.as_deref();
                    awaits.is_some_and(|awaits| it.wanted || awaits.action == Action::Delete)
                };
                let instance = instances.find(is_waiting).or(resource.current)?;
                SignalTarget::for_instance(state, instance.id)
            }))
        });
        let found = found.ok_or_else(|| super::target::stack_not_found(stack))?;
        let found = found.ok_or_else(|| resource_not_found(name))?;
        found.ok_or_else(|| {
            let text = format!("cannot signal resource {name}: it has not been created yet");
            status(Code::FailedPrecondition, "not_there_yet", &text)
        })
    }
}
