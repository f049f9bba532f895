//! The provider whose types a worker has: each question goes to the worker, and its answer comes back.
//!
//! Knows nothing of streams beyond a place to put messages.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anneal_proto::worker::v1::{self as proto, call::Action, failure, to_worker::Message};
use anneal_provider::{
    ActionKind, Applied, ApplyRequest, BootTime, CallContext, Failure, FailureClass, Found,
    IdScope, IdScopeRequest, LookUpRequest, Made, Observed, OnChange, Plan, PlanRequest,
    PlannedAction, Prior, Progress, PropertyDifference, PropertyPath, Provider, ReadRequest,
    Recorded, TypeSchema, Values, Verdict,
};
use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::types::as_declared;

/// What is on its way to one worker, and what it has not answered yet.
pub struct Calls {
    outbound: mpsc::Sender<Message>,
    last: AtomicU64,
    waiting: Mutex<HashMap<u64, Waiting>>,
}

struct Waiting {
    answer: oneshot::Sender<proto::answer::Answer>,
    progress: Option<Arc<dyn Progress>>,
}

impl Calls {
    pub fn new(outbound: mpsc::Sender<Message>) -> Self {
        Self {
            outbound,
            last: AtomicU64::new(0),
            waiting: Mutex::default(),
        }
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, HashMap<u64, Waiting>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes an answer; one to a call that nobody waits for any more says nothing.
    pub fn answered(&self, answer: proto::Answer) {
        let waiting = self.waiting().remove(&answer.call);
        if let (Some(waiting), Some(answer)) = (waiting, answer.answer) {
            let _ = waiting.answer.send(answer);
        }
    }

    pub fn progressed(&self, said: &proto::Progress) {
        let waiting = self.waiting();
        let progress = waiting.get(&said.call);
        if let Some(progress) = progress.and_then(|waiting| waiting.progress.as_ref()) {
            if !said.id.is_empty() {
                progress.physical_id(&said.id);
            }
            if !said.text.is_empty() {
                progress.remark(&said.text);
            }
        }
    }

    /// The worker is gone: whoever waits hears that nobody knows.
    pub fn end(&self) {
        self.waiting().clear();
    }

    async fn ask(
        &self,
        ctx: &CallContext,
        call: proto::Call,
    ) -> Result<proto::answer::Answer, Failure> {
        let id = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, answered) = oneshot::channel();
        let progress = ctx.progress.clone();
        self.waiting().insert(id, Waiting { answer, progress });
        let mut under_way = UnderWay {
            calls: self,
            id,
            is_over: false,
        };
        let call = proto::Call { id, ..call };
        if self.outbound.send(Message::Call(call)).await.is_err() {
            let message = "the worker is gone";
            return Err(Failure::nothing_done(FailureClass::Transient, message));
        }
        tokio::pin!(answered);
        let answer = tokio::select! {
            biased;
            answer = &mut answered => answer,
            () = ctx.cancel.cancelled() => {
                // A worker that can, ends it. Otherwise it goes on, and has its effect.
                under_way.cancel("it is not wanted any more");
                answered.await
            }
        };
        under_way.is_over = true;
        answer.map_err(|_| {
            let message = "the worker was lost during the call";
            Failure::no_verdict(FailureClass::Transient, message)
        })
    }
}

/// Whoever gives a call up tells the worker so.
struct UnderWay<'a> {
    calls: &'a Calls,
    id: u64,
    is_over: bool,
}

impl UnderWay<'_> {
    fn cancel(&self, why: &str) {
        let cancel = proto::Cancel {
            call: self.id,
            why: why.to_owned(),
        };
        // A worker that reads nothing loses its lease.
        let _ = self.calls.outbound.try_send(Message::Cancel(cancel));
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        if self.is_over {
            return;
        }
        self.calls.waiting().remove(&self.id);
        self.cancel("its time, or the right to act, is over");
    }
}

/// The types of workers; `None`: to check templates only.
pub struct WorkerTypes {
    schemas: Vec<TypeSchema>,
    /// Names of those that can see what is there.
    read: Vec<String>,
    calls: Option<Arc<Calls>>,
}

impl WorkerTypes {
    /// As everybody knows them.
    pub fn known(schema: TypeSchema) -> Self {
        Self {
            schemas: vec![schema],
            read: Vec::new(),
            calls: None,
        }
    }

    pub fn of_worker(schemas: Vec<TypeSchema>, read: Vec<String>, calls: Arc<Calls>) -> Self {
        Self {
            schemas,
            read,
            calls: Some(calls),
        }
    }

    fn schema(&self, type_name: &str) -> Result<&TypeSchema, Failure> {
        let mut schemas = self.schemas.iter();
        let found = schemas.find(|schema| schema.name == type_name);
        found.ok_or_else(|| Failure::refused(format!("no worker here has the type {type_name}")))
    }

    async fn ask(
        &self,
        ctx: &CallContext,
        call: proto::Call,
    ) -> Result<proto::answer::Answer, Failure> {
        let calls = self.calls.as_ref();
        let calls = calls.ok_or_else(|| {
            let message = "no worker has this type now";
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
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
        calls.ask(ctx, call).await
    }

    async fn see(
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
            properties_json: properties(schema, wanted),
            known: Some(known(schema, request.prior)),
            lost: lost.into(),
            ..proto::Call::default()
        };
        match self.ask(ctx, call).await? {
            proto::answer::Answer::Made(found) => {
                let differences = found.differences.iter().map(difference);
                let differences: Vec<PropertyDifference> = differences.collect();
                Ok(Observed::Present(Box::new(Found {
                    made: made(ctx, found)?,
                    as_aimed: differences.is_empty(),
                    differences,
                })))
            }
            proto::answer::Answer::Absent(_) => Ok(Observed::absent()),
            proto::answer::Answer::Failure(failure) => Err(failed(ctx, failure)),
            proto::answer::Answer::Replace(_) => Err(misplaced(Action::Look)),
        }
    }
}

#[async_trait]
impl Provider for WorkerTypes {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    /// A worker chooses its ids freely, so only equal arguments suggest the same object.
    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        match request.instance.properties {
            Some(properties) => IdScope::Shared {
                location: request.type_name.to_owned(),
                account: json(properties),
            },
            None => IdScope::Instance,
        }
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let schema = self.schema(request.type_name)?;
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut changed = changed(schema, prior, request.properties);
        changed.retain(|path| !request.unknown.iter().any(|unknown| path.covers(unknown)));
        let because = replaced(schema, &changed);
        let unknown = request.unknown.iter().cloned();
        let changed: Vec<PropertyPath> = changed.into_iter().chain(unknown).collect();
        Ok(Plan {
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
                    let because = replaced(schema, &changed(schema, prior, properties));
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
            properties_json: properties(schema, wanted),
            known: prior.map(|prior| known(schema, prior)),
            ..proto::Call::default()
        };
        match (self.ask(ctx, call).await?, action) {
            (proto::answer::Answer::Made(answer), Action::Create | Action::Update) => {
                Ok(Applied::Done(made(ctx, answer)?))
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
            (proto::answer::Answer::Failure(failure), _) => Err(failed(ctx, failure)),
            (_, action) => Err(misplaced(action)),
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if !self.read.iter().any(|read| read == request.type_name) {
            // Nobody can see more than what is known.
            let prior = request.prior;
            let made = Made {
                physical_id: prior.physical_id.unwrap_or(&ctx.instance_id).to_owned(),
                attributes: prior.attributes.cloned().unwrap_or_default(),
                private: Bytes::copy_from_slice(prior.private),
                ..Made::default()
            };
            return Ok(Observed::present(made, Vec::new()));
        }
        self.see(ctx, request, Action::Unspecified).await
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        // It is looked at as a whole.
        Ok(None)
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let lost = match request.aim.map(|aim| aim.action) {
            Some(ActionKind::Create) => Action::Create,
            Some(ActionKind::Update) => Action::Update,
            Some(ActionKind::Delete) => Action::Delete,
            None => return self.read(ctx, request).await,
        };
        self.see(ctx, request, lost).await
    }
}

fn changed(schema: &TypeSchema, prior: Prior<'_>, now: &Values) -> Vec<PropertyPath> {
    let before = prior.properties.cloned().unwrap_or_default();
    let before = Recorded::of(&as_declared(schema, &before));
    before.changed(schema, &as_declared(schema, now))
}

fn replaced(schema: &TypeSchema, changed: &[PropertyPath]) -> Vec<PropertyPath> {
    let asks = |path: &&PropertyPath| {
        let property = schema.property(path.top().unwrap_or_default());
        property.is_none_or(|property| property.update == OnChange::Replace)
    };
    changed.iter().filter(asks).cloned().collect()
}

fn json(values: &Values) -> String {
    serde_json::to_string(values).expect("values have only text keys")
}

/// Empty: they are not known.
fn properties(schema: &TypeSchema, properties: Option<&Values>) -> String {
    let properties = properties.map(|it| json(&as_declared(schema, it)));
    properties.unwrap_or_default()
}

fn known(schema: &TypeSchema, prior: Prior<'_>) -> proto::Known {
    proto::Known {
        id: prior.physical_id.unwrap_or_default().to_owned(),
        attributes_json: prior.attributes.map(json).unwrap_or_default(),
        private: Bytes::copy_from_slice(prior.private),
        properties_json: properties(schema, prior.properties),
    }
}

fn made(ctx: &CallContext, made: proto::Made) -> Result<Made, Failure> {
    let attributes = match made.attributes_json.as_str() {
        "" => Values::new(),
        text => serde_json::from_str(text).map_err(|why| {
            let message = format!("the worker's answer can't be read: {why}");
            Failure::no_verdict(FailureClass::Permanent, message)
        })?,
    };
    Ok(Made {
        physical_id: match made.id.is_empty() {
            true => ctx.instance_id.clone(),
            false => made.id,
        },
        reference_id: None,
        attributes,
        secret_attributes: made.secret,
        private: made.private,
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

fn failed(ctx: &CallContext, failure: proto::Failure) -> Failure {
    let class = match failure.class() {
        failure::Class::Transient => FailureClass::Transient,
        failure::Class::Permanent => FailureClass::Permanent,
    };
    if failure.cannot_tell {
        return Failure::cannot_tell(failure.message);
    }
    let verdict = match (failure.effect(), failure.left) {
        (failure::Effect::None, _) => Verdict::NothingDone,
        (failure::Effect::Left, left) => {
            // What can't be read of it is looked at.
            let left = made(ctx, left.unwrap_or_default());
            left.map_or(Verdict::Unknown, |left| Verdict::LeftBehind(Box::new(left)))
        }
        (failure::Effect::Unknown, _) => Verdict::Unknown,
    };
    let wait = Duration::from_millis(failure.retry_after_ms);
    Failure {
        verdict,
        ..Failure::nothing_done(class, failure.message)
    }
    .after((!wait.is_zero()).then_some(wait))
}

fn misplaced(action: Action) -> Failure {
    let message = format!("the worker's answer is none to {}", action.as_str_name());
    Failure::no_verdict(FailureClass::Permanent, message)
}
