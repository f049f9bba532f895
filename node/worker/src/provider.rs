//! A provider that forwards each request to a worker and returns the worker's response.
//!
//! This module only uses a message channel, and knows nothing about the underlying stream.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anneal_proto::worker::v1::{self as proto, call::Action, failure, to_worker::Message};
use anneal_provider_core::{
    ActionKind, Applied, ApplyRequest, BootTime, CallContext, Failure, FailureClass, FailureEffect,
    Found, IdScope, IdScopeRequest, LookUpRequest, ObjectState, Observed, OnChange, PlanRequest,
    PlanResponse, PlannedAction, Prior, Progress, PropertyDifference, PropertyDigests,
    PropertyPath, Provider, ReadRequest, TypeSchema, Values,
};
use anneal_statemachine::row::scoped_type;
use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::Instant,
};

use super::{scope::WorkerScope, types::coerce_properties};

/// Delay before a call is repeated if the worker reports that the step is still pending, and does
/// not specify a delay.
const DEFAULT_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// A worker that has been silent for this long must answer a ping before it receives a call. A busy
/// worker therefore pays for at most one round trip in this time.
const MAX_SILENCE: Duration = Duration::from_millis(50);
const DISCONNECTED: &str = "the worker disconnected before the call was sent";

/// The latest evidence of whether a worker is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contact {
    LastMessage(Instant),
    Pinged,
    Disconnected,
}

/// The outgoing messages and pending calls of one worker.
pub struct WorkerCalls {
    outbound: mpsc::Sender<proto::ToWorker>,
    answers_pings: bool,
    contact: watch::Sender<Contact>,
    last_id: AtomicU64,
    pending: Mutex<HashMap<u64, PendingCall>>,
}

struct PendingCall {
    response: oneshot::Sender<proto::answer::Answer>,
    progress: Option<Arc<dyn Progress>>,
}

impl WorkerCalls {
    pub fn new(outbound: mpsc::Sender<proto::ToWorker>, hello: &proto::Hello) -> Self {
        Self {
            outbound,
            answers_pings: hello.answers_pings,
            contact: watch::Sender::new(Contact::LastMessage(Instant::now())),
            last_id: AtomicU64::new(0),
            pending: Mutex::default(),
        }
    }

    fn pending(&self) -> std::sync::MutexGuard<'_, HashMap<u64, PendingCall>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the worker has sent a message of any kind.
    pub fn on_message(&self) {
        self.contact
            .send_replace(Contact::LastMessage(Instant::now()));
    }

    /// Declines every call that has not been sent yet. Returns the number of calls that the worker
    /// may have started, and has not answered. No message may follow.
    pub fn disconnect(&self) -> usize {
        let pending = self.pending();
        self.contact.send_replace(Contact::Disconnected);
        pending.len()
    }

    /// Waits until the worker has shown that it is alive, or has disconnected. The death of a host
    /// takes seconds to notice, and a call that is sent in that time has an unknown outcome.
    async fn wait_for_contact(&self) {
        if let Ok(permit) = self.outbound.reserve().await {
            let needs_ping = self.contact.send_if_modified(|contact| {
                let needs_ping = self.answers_pings
                    && matches!(*contact, Contact::LastMessage(at) if at.elapsed() > MAX_SILENCE);
                if needs_ping {
                    *contact = Contact::Pinged;
                }
                needs_ping
            });
            if needs_ping {
                permit.send(proto::ToWorker::default());
            }
        }
        let mut contact = self.contact.subscribe();
        // `wait_for` fails only if the sender is dropped, and `self` keeps the sender alive.
        let _ = contact.wait_for(|it| *it != Contact::Pinged).await;
    }

    /// Adds a pending call, unless `disconnect` has already counted the pending calls.
    fn register(&self, id: u64, call: PendingCall) -> Result<(), Failure> {
        let mut pending = self.pending();
        if *self.contact.borrow() == Contact::Disconnected {
            return Err(not_sent(DISCONNECTED));
        }
        pending.insert(id, call);
        Ok(())
    }

    /// Delivers a response to its caller. Responses to abandoned calls are ignored.
    pub fn on_response(&self, answer: proto::Answer) {
        let pending = self.pending().remove(&answer.call);
        if let (Some(pending), Some(answer)) = (pending, answer.answer) {
            let _ = pending.response.send(answer);
        }
    }

    pub fn on_progress(&self, update: &proto::Progress) {
        let pending = self.pending();
        let progress = pending.get(&update.call);
        if let Some(progress) = progress.and_then(|pending| pending.progress.as_ref()) {
            if !update.id.is_empty() {
                progress.physical_id(&update.id);
            }
            if !update.text.is_empty() {
                progress.remark(&update.text);
            }
        }
    }

    /// Fails all pending calls with an unknown outcome, after the worker has disconnected.
    pub fn fail_all(&self) {
        self.pending().clear();
    }

    async fn send_call(
        &self,
        ctx: &CallContext,
        call: proto::Call,
    ) -> Result<proto::answer::Answer, Failure> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, answered) = oneshot::channel();
        let progress = ctx.progress.clone();
        self.register(
            id,
            PendingCall {
                response: answer,
                progress,
            },
        )?;
        let mut guard = CancelOnDrop {
            calls: self,
            id,
            completed: false,
        };
        let message = Some(Message::Call(proto::Call { id, ..call }));
        if self
            .outbound
            .send(proto::ToWorker { message })
            .await
            .is_err()
        {
            return Err(not_sent(DISCONNECTED));
        }
        tokio::pin!(answered);
        let answer = tokio::select! {
            biased;
            answer = &mut answered => answer,
            () = ctx.cancel.cancelled() => {
                // Cancellation is best effort. The call may still take effect, so wait for the
                // response.
                guard.cancel("the call is no longer needed");
                answered.await
            }
        };
        guard.completed = true;
        answer.map_err(|_| {
            let message = "the worker disconnected during the call";
            Failure::unknown_outcome(FailureClass::Transient, message)
        })
    }
}

/// Returns the failure of a call that the worker has never received. The cluster assigns such a call
/// again without using an attempt.
fn not_sent(reason: &str) -> Failure {
    Failure::nothing_done(FailureClass::Aborted, reason)
}

/// Guard that sends a cancellation to the worker if a call is dropped before its response arrives.
struct CancelOnDrop<'a> {
    calls: &'a WorkerCalls,
    id: u64,
    completed: bool,
}

impl CancelOnDrop<'_> {
    fn cancel(&self, reason: &str) {
        let cancel = proto::Cancel {
            call: self.id,
            why: reason.to_owned(),
        };
        // Drop the cancellation if the outbound queue is full. A full queue means that the worker
        // has stopped reading messages, so its lease will expire anyway.
        let message = Some(Message::Cancel(cancel));
        let _ = self.calls.outbound.try_send(proto::ToWorker { message });
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if self.completed {
            return;
        }
        self.calls.pending().remove(&self.id);
        self.cancel("the call timed out or the lease expired");
    }
}

/// Forwards provider calls to the external worker process that implements a resource type. If no
/// worker is connected (`calls` is `None`), this provider can only validate templates.
pub struct WorkerProvider {
    schemas: Vec<TypeSchema>,
    /// Names of the resource types for which the worker can read an object's current state.
    read: Vec<String>,
    calls: Option<Arc<WorkerCalls>>,
    /// The namespace to which the worker is limited.
    namespace: Option<String>,
}

impl WorkerProvider {
    /// Creates a provider that has only the schema of a declared type, without a connected worker.
    pub fn schema_only(schema: TypeSchema) -> Self {
        Self {
            schemas: vec![schema],
            read: Vec::new(),
            calls: None,
            namespace: None,
        }
    }

    pub fn connected(
        schemas: Vec<TypeSchema>,
        read: Vec<String>,
        calls: Arc<WorkerCalls>,
        scope: &WorkerScope,
    ) -> Self {
        Self {
            schemas,
            read,
            calls: Some(calls),
            namespace: scope.limit().map(str::to_owned),
        }
    }

    fn schema(&self, type_name: &str) -> Result<&TypeSchema, Failure> {
        let mut schemas = self.schemas.iter();
        let found = schemas.find(|schema| schema.name == type_name);
        found.ok_or_else(|| {
            Failure::refused(format!("the worker does not implement type {type_name}"))
        })
    }

    async fn send_call(
        &self,
        ctx: &CallContext,
        call: proto::Call,
    ) -> Result<proto::answer::Answer, Failure> {
        let calls = self.calls.as_ref();
        let calls = calls.ok_or_else(|| {
            let message = "no worker for this type is connected";
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
        tokio::select! {
            biased;
            () = calls.wait_for_contact() => {}
            () = ctx.cancel.cancelled() => return Err(not_sent("the call is no longer needed")),
        }
        let ends_in = match ctx.not_after {
            BootTime::NEVER => Duration::ZERO,
            at => at.remaining().max(Duration::from_millis(1)),
        };
        let call = proto::Call {
            stack: ctx.stack.to_string(),
            resource: ctx.resource.to_string(),
            instance: ctx.instance_id.clone(),
            key: ctx.idempotency_key.clone(),
            token: ctx.fencing_token,
            ends_in_ms: u64::try_from(ends_in.as_millis()).unwrap_or(0),
            ..call
        };
        calls.send_call(ctx, call).await
    }

    async fn read_object(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
        lost: Action,
    ) -> Result<Observed, Failure> {
        let schema = self.schema(request.type_name)?;
        let wanted = match request.aim {
            Some(aim) => aim.properties,
            None => request.prior.properties,
        };
        let call = proto::Call {
            action: Action::Look.into(),
            r#type: request.type_name.to_owned(),
            properties_json: properties_json(schema, wanted),
            known: Some(encode_prior(schema, request.prior)),
            lost: lost.into(),
            ..proto::Call::default()
        };
        match self.send_call(ctx, call).await? {
            proto::answer::Answer::Made(found) => {
                let differences = found.differences.iter().map(difference);
                let differences: Vec<PropertyDifference> = differences.collect();
                Ok(Observed::Present(Box::new(Found {
                    made: decode_object(ctx, found)?,
                    as_aimed: differences.is_empty(),
                    differences,
                })))
            }
            proto::answer::Answer::Absent(_) => Ok(Observed::absent()),
            proto::answer::Answer::Failure(failure) => Err(decode_failure(ctx, failure)),
            proto::answer::Answer::Replace(_) => Err(unexpected_response(Action::Look)),
        }
    }
}

#[async_trait]
impl Provider for WorkerProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    /// Returns the scope within which a physical id is unique. Workers choose their own ids, so
    /// unrelated objects may share an id. Equal ids therefore identify the same object only if the
    /// resource type and properties are also equal.
    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        match request.instance.properties {
            Some(properties) => IdScope::Shared {
                location: match &self.namespace {
                    Some(namespace) => scoped_type(namespace, request.type_name),
                    None => request.type_name.to_owned(),
                },
                account: json(properties),
            },
            None => IdScope::Instance,
        }
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let schema = self.schema(request.type_name)?;
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let mut changed = changed_properties(schema, prior, request.properties);
        changed.retain(|path| !request.unknown.iter().any(|unknown| path.covers(unknown)));
        let because = forcing_replacement(schema, &changed);
        let unknown = request.unknown.iter().cloned();
        let changed: Vec<PropertyPath> = changed.into_iter().chain(unknown).collect();
        Ok(PlanResponse {
            action: match (because.is_empty(), changed.is_empty()) {
                (false, _) => PlannedAction::Replace { because },
                (true, false) => PlannedAction::Update { changed },
                (true, true) => PlannedAction::Nothing,
            },
            attributes: Values::new(),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let schema = self.schema(request.type_name())?;
        let (action, wanted, prior) = match request {
            ApplyRequest::Create { properties, .. } => (Action::Create, Some(properties), None),
            ApplyRequest::Update {
                properties, prior, ..
            } => {
                if prior.properties.is_some() {
                    let because =
                        forcing_replacement(schema, &changed_properties(schema, prior, properties));
                    if !because.is_empty() {
                        return Ok(Applied::NeedsReplace { because });
                    }
                }
                (Action::Update, Some(properties), Some(prior))
            }
            ApplyRequest::Delete { prior, .. } => (Action::Delete, None, Some(prior)),
        };
        let call = proto::Call {
            action: action.into(),
            r#type: request.type_name().to_owned(),
            properties_json: properties_json(schema, wanted),
            known: prior.map(|prior| encode_prior(schema, prior)),
            ..proto::Call::default()
        };
        match (self.send_call(ctx, call).await?, action) {
            (proto::answer::Answer::Made(answer), Action::Create | Action::Update) => {
                Ok(Applied::Done(decode_object(ctx, answer)?))
            }
            (proto::answer::Answer::Absent(_), Action::Delete) => Ok(Applied::Deleted),
            (proto::answer::Answer::Absent(_), Action::Update) => Ok(Applied::Gone),
            (proto::answer::Answer::Replace(replace), Action::Update) => {
                let because = replace.properties.iter();
                let because = because.map(|name| PropertyPath::property(name));
                Ok(Applied::NeedsReplace {
                    because: because.collect(),
                })
            }
            (proto::answer::Answer::Failure(failure), _) => Err(decode_failure(ctx, failure)),
            (_, action) => Err(unexpected_response(action)),
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if !self.read.iter().any(|read| read == request.type_name) {
            // The worker cannot read objects of this resource type. Assume that the object is
            // unchanged, and return its last stored state.
            let prior = request.prior;
            let object = ObjectState {
                physical_id: prior.physical_id.unwrap_or(&ctx.instance_id).to_owned(),
                attributes: prior.attributes.cloned().unwrap_or_default(),
                private: Bytes::copy_from_slice(prior.private),
                ..ObjectState::default()
            };
            return Ok(Observed::present(object, Vec::new()));
        }
        self.read_object(ctx, request, Action::Unspecified).await
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        // Never called. The default `look` uses `look_up` to find an object after an interrupted
        // call, but this provider overrides `look` to ask the worker instead.
        Ok(None)
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let lost = match request.aim.map(|aim| aim.action) {
            Some(ActionKind::Create) => Action::Create,
            Some(ActionKind::Update) => Action::Update,
            Some(ActionKind::Delete) => Action::Delete,
            None => return self.read(ctx, request).await,
        };
        self.read_object(ctx, request, lost).await
    }
}

fn changed_properties(schema: &TypeSchema, prior: Prior<'_>, now: &Values) -> Vec<PropertyPath> {
    let before = prior.properties.cloned().unwrap_or_default();
    let before = PropertyDigests::of(&coerce_properties(schema, &before));
    before.changed(schema, &coerce_properties(schema, now))
}

fn forcing_replacement(schema: &TypeSchema, changed: &[PropertyPath]) -> Vec<PropertyPath> {
    let forces_replacement = |path: &&PropertyPath| {
        let property = schema.property(path.top().unwrap_or_default());
        property.is_none_or(|property| property.update == OnChange::Replace)
    };
    changed.iter().filter(forces_replacement).cloned().collect()
}

fn json(values: &Values) -> String {
    serde_json::to_string(values).expect("JSON objects have string keys")
}

/// Serializes properties for the worker. An empty string means that the properties are unknown.
fn properties_json(schema: &TypeSchema, properties: Option<&Values>) -> String {
    let properties = properties.map(|it| json(&coerce_properties(schema, it)));
    properties.unwrap_or_default()
}

fn encode_prior(schema: &TypeSchema, prior: Prior<'_>) -> proto::Known {
    proto::Known {
        id: prior.physical_id.unwrap_or_default().to_owned(),
        attributes_json: prior.attributes.map(json).unwrap_or_default(),
        private: Bytes::copy_from_slice(prior.private),
        properties_json: properties_json(schema, prior.properties),
    }
}

fn decode_object(ctx: &CallContext, object: proto::Made) -> Result<ObjectState, Failure> {
    let attributes = match object.attributes_json.as_str() {
        "" => Values::new(),
        text => serde_json::from_str(text).map_err(|error| {
            let message = format!("the worker's response contains invalid attributes: {error}");
            Failure::unknown_outcome(FailureClass::Permanent, message)
        })?,
    };
    if let Some(progress) = ctx.progress.as_ref().filter(|_| object.may_be_adopted) {
        progress.may_be_adopted();
    }
    Ok(ObjectState {
        physical_id: if object.id.is_empty() {
            ctx.instance_id.clone()
        } else {
            object.id
        },
        reference_id: None,
        attributes,
        secret_attributes: object.secret,
        private: object.private,
    })
}

fn difference(difference: &proto::Difference) -> PropertyDifference {
    let value = |text: &str| serde_json::from_str(text).unwrap_or(Value::Null);
    PropertyDifference {
        path: PropertyPath::property(&difference.property),
        desired: value(&difference.desired_json),
        found: value(&difference.found_json),
    }
}

fn decode_failure(ctx: &CallContext, failure: proto::Failure) -> Failure {
    let class = match failure.class() {
        failure::Class::Transient => FailureClass::Transient,
        failure::Class::Permanent => FailureClass::Permanent,
    };
    if failure.cannot_tell {
        return Failure::cannot_tell(failure.message);
    }
    if failure.pending && failure.effect() == failure::Effect::None {
        let interval = match failure.retry_after_ms {
            0 => DEFAULT_POLL_INTERVAL,
            ms => Duration::from_millis(ms),
        };
        return Failure::pending(failure.message, interval);
    }
    let verdict = match (failure.effect(), failure.left) {
        (failure::Effect::None, _) => FailureEffect::NothingDone,
        (failure::Effect::Left, left) => {
            // The failed call left a partially created object, which the worker describes in
            // `left`. If that description is invalid, report an unknown outcome, so that Anneal
            // checks the object's actual state.
            let left = decode_object(ctx, left.unwrap_or_default());
            left.map_or(FailureEffect::Unknown, |left| {
                FailureEffect::LeftBehind(Box::new(left))
            })
        }
        (failure::Effect::Unknown, _) => FailureEffect::Unknown,
    };
    let decoded = Failure {
        verdict,
        ..Failure::nothing_done(class, failure.message)
    };
    if class == FailureClass::Permanent && failure.needs_request {
        return decoded.without_retry();
    }
    let wait = Duration::from_millis(failure.retry_after_ms);
    decoded.after((!wait.is_zero()).then_some(wait))
}

fn unexpected_response(action: Action) -> Failure {
    let message = format!(
        "the worker's response is not valid for {}",
        action.as_str_name()
    );
    Failure::unknown_outcome(FailureClass::Permanent, message)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    fn silent_worker(answers_pings: bool) -> (WorkerCalls, mpsc::Receiver<proto::ToWorker>) {
        let (outbound, sent) = mpsc::channel(8);
        let hello = proto::Hello {
            answers_pings,
            ..proto::Hello::default()
        };
        let calls = WorkerCalls::new(outbound, &hello);
        let received = Instant::now() - 2 * MAX_SILENCE;
        calls.contact.send_replace(Contact::LastMessage(received));
        (calls, sent)
    }

    fn pending_call() -> PendingCall {
        PendingCall {
            response: oneshot::channel().0,
            progress: None,
        }
    }

    #[tokio::test]
    async fn calls_wait_until_a_silent_worker_answers_one_ping() {
        let (calls, mut sent) = silent_worker(true);
        let mut first = pin!(calls.wait_for_contact());
        let mut second = pin!(calls.wait_for_contact());
        assert!(timeout(Duration::ZERO, &mut first).await.is_err());
        assert!(timeout(Duration::ZERO, &mut second).await.is_err());
        assert_eq!(sent.try_recv(), Ok(proto::ToWorker::default()));
        assert!(sent.try_recv().is_err());
        calls.on_message();
        first.await;
        second.await;
        assert!(calls.register(1, pending_call()).is_ok());
    }

    #[tokio::test]
    async fn released_worker_receives_no_ping() {
        let (calls, mut sent) = silent_worker(false);
        calls.wait_for_contact().await;
        assert!(sent.try_recv().is_err());
    }

    #[tokio::test]
    async fn disconnection_declines_only_the_calls_that_were_not_sent() {
        let (calls, _sent) = silent_worker(true);
        assert!(calls.register(1, pending_call()).is_ok());
        let mut waiting = pin!(calls.wait_for_contact());
        assert!(timeout(Duration::ZERO, &mut waiting).await.is_err());
        assert_eq!(calls.disconnect(), 1);
        waiting.await;
        let declined = calls.register(2, pending_call()).unwrap_err();
        assert_eq!(declined.class, FailureClass::Aborted);
        assert_eq!(declined.verdict, FailureEffect::NothingDone);
    }
}
