//! Executes the calls that the cluster sends to a worker, deduplicating them by idempotency key.
//!
//! This module does not manage the gRPC stream to the cluster, and writes only a step's progress
//! messages to that stream.

mod probe;

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    fmt,
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anneal_proto::worker::v1::{
    self as proto,
    answer::Answer,
    call::Action,
    failure::{Class, Effect},
};
use futures_util::{FutureExt, future::BoxFuture};
use serde_json::{Map, Value};
use tokio::{sync::watch, time::Instant};

use super::{
    Context, Failed,
    history::{Finding, HistorySource},
    session::OutboundSender,
    step::{StepFunctions, StepInput},
};

/// Maximum number of calls whose results are cached for deduplication.
const MAX_CACHED_CALLS: usize = 10_000;
/// Duration of the temporary lease that a worker grants itself.
///
/// A worker may run calls only while it holds a lease from the cluster. The first call can arrive
/// just before the message that grants the lease. The temporary lease bridges that gap.
const PROVISIONAL_LEASE: Duration = Duration::from_secs(2);
/// Name of the resource attribute through which a template reads a step's whole return value. Each
/// field of that value is also available as an attribute of its own.
const RESULT_ATTRIBUTE: &str = "result";
/// Delay between announcing a finding and running the create. The cluster accepts no shorter delay.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_millis(100);

/// Runs a worker's steps and caches the results of their calls.
pub(super) struct CallExecutor {
    steps: BTreeMap<String, StepFunctions>,
    /// Expiry time of the worker's lease. Running calls are aborted when the lease expires.
    lease: watch::Sender<Instant>,
    cache: Mutex<CallCache>,
    history: HistorySource,
}

/// Recent calls that change an object, indexed by idempotency key. A repeated request reuses the
/// cached call's result instead of running the step again.
#[derive(Default)]
struct CallCache {
    by_key: HashMap<String, CachedCall>,
    /// The keys of `by_key` in insertion order, so that a full cache can evict its oldest call.
    keys: VecDeque<String>,
    /// Failures that came too late for their calls, oldest first.
    late_failures: VecDeque<LateFailure>,
}

/// The failure of an update or a delete that must not be repeated, and for which the cluster had
/// stopped waiting. The cluster retries such a call with a new key, and then receives this failure.
struct LateFailure {
    instance: String,
    action: Action,
    failure: proto::Failure,
}

#[derive(Clone)]
struct CachedCall {
    ctx: Context,
    result: watch::Receiver<Option<Answer>>,
    /// Whether this or an earlier attempt has got a finding from the `read` before the create.
    has_finding: bool,
}

/// The reason why a step's function did not return.
#[derive(Debug, thiserror::Error)]
enum Abort {
    #[error("the step panicked: {0}")]
    Panicked(String),
    #[error("the worker's lease expired")]
    LeaseExpired,
    #[error("the call timed out")]
    TimedOut,
}

impl CachedCall {
    /// Returns whether the cached call ended in a failure. A failure is not reused: if the cluster
    /// repeats the request, the step runs again.
    fn has_failed(&self) -> bool {
        matches!(*self.result.borrow(), Some(Answer::Failure(_)))
    }

    async fn wait(mut self) -> Answer {
        let result = self.result.wait_for(Option::is_some).await;
        let result = result.ok().and_then(|result| result.clone());
        result
            .unwrap_or_else(|| unknown_outcome("the step was aborted before it returned a result"))
    }
}

impl CallExecutor {
    pub(super) fn new(steps: BTreeMap<String, StepFunctions>, history: HistorySource) -> Self {
        Self {
            steps,
            lease: watch::Sender::new(Instant::now()),
            cache: Mutex::default(),
            history,
        }
    }

    fn cache(&self) -> MutexGuard<'_, CallCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn renew_lease(&self, expiry: Instant) {
        self.lease.send_replace(expiry);
    }

    /// Starts executing a request from the cluster. If an earlier call had the same idempotency
    /// key, waits for that call's result instead.
    ///
    /// Returns a context that can cancel the call, and a future for the result.
    pub(super) fn start(
        self: Arc<Self>,
        call: proto::Call,
        outbound: OutboundSender,
    ) -> (Context, BoxFuture<'static, Answer>) {
        let provisional_expiry = Instant::now() + PROVISIONAL_LEASE;
        self.lease.send_if_modified(|expiry| {
            let is_expired = *expiry <= Instant::now();
            *expiry = if is_expired {
                provisional_expiry
            } else {
                *expiry
            };
            is_expired
        });
        let ctx = Context::new(call.clone(), outbound);
        if call.action() == Action::Look {
            let previous = self.cache().by_key.get(&call.key).cloned();
            let previous = previous.filter(|_| call.lost() != Action::Unspecified);
            let read_ctx = ctx.clone();
            return (ctx, Box::pin(self.read(call, read_ctx, previous)));
        }
        self.run_once(call, ctx)
    }

    /// Starts a create, an update or a delete, unless a call with the same key has succeeded or is
    /// still running.
    fn run_once(
        self: Arc<Self>,
        call: proto::Call,
        ctx: Context,
    ) -> (Context, BoxFuture<'static, Answer>) {
        let mut cache = self.cache();
        if let Some(late) = cache.take_late_failure(&call) {
            return (ctx, Box::pin(std::future::ready(Answer::Failure(late))));
        }
        let previous = cache.by_key.get(&call.key).cloned();
        let has_finding = previous.as_ref().is_some_and(|it| it.has_finding);
        if let Some(previous) = previous.filter(|previous| !previous.has_failed()) {
            return (previous.ctx.clone(), Box::pin(previous.wait()));
        }
        let (result_sender, result) = watch::channel(None);
        let cached = CachedCall {
            ctx: ctx.clone(),
            result,
            has_finding,
        };
        cache.insert(call.key.clone(), cached);
        drop(cache);
        let apply_ctx = ctx.clone();
        let answer = async move {
            let answer = self.apply(call, apply_ctx).await;
            result_sender.send_replace(Some(answer.clone()));
            answer
        };
        (ctx, Box::pin(answer))
    }

    fn step(&self, call: &proto::Call) -> Result<&StepFunctions, Failed> {
        let step = self.steps.get(&call.r#type);
        step.ok_or_else(|| {
            Failed::give_up("this worker does not implement the requested resource type")
        })
    }

    async fn apply(&self, call: proto::Call, ctx: Context) -> Answer {
        let step = match self.step(&call) {
            Ok(step) => step,
            Err(unknown) => return failure(unknown, Effect::None),
        };
        let given = step_input(&call);
        let deadline = deadline_of(&call);
        let has_read = step.read.is_some();
        // Whether the cluster should call `read` after a failure. An object that was there before a
        // create, or may have been, shows nothing.
        let mut is_probed = has_read;
        let mut may_be_adopted = false;
        if let (Some(read), Action::Create) = (&step.read, call.action()) {
            let before = async { read(ctx.clone(), given.clone()).await };
            let finding = match self.run_with_deadline(deadline, before).await {
                Ok(Ok(None)) => Finding::Absent,
                Ok(Ok(Some(_))) => Finding::Present,
                // `read` may depend on the step, for example on a service that the step starts.
                Ok(Err(_)) | Err(Abort::Panicked(_)) => Finding::Unreadable,
                Err(abort) => return failure(Failed::try_again(abort), Effect::None),
            };
            // The cluster stores this answer as an event, which outlives a crash during the create.
            // A probe that repeats the create has already read that event.
            let is_first = self.cache().note_finding(&call.key);
            if let Some(announcement) = finding.announcement(&call.key)
                && is_first
                && call.lost() == Action::Unspecified
            {
                return failure(
                    Failed::pending(announcement, ANNOUNCEMENT_DELAY),
                    Effect::None,
                );
            }
            is_probed = finding == Finding::Absent;
            may_be_adopted = step.spares_existing() && !is_probed;
        }
        // Only the use of the key by the step's own function makes that function safe to repeat.
        ctx.forget_key_use();
        let future = async {
            Ok(match call.action() {
                Action::Delete => {
                    if let Some(undo) = &step.undo {
                        undo(ctx.clone(), given).await?;
                    }
                    Answer::Absent(proto::Absent {})
                }
                Action::Update if step.update.is_some() => {
                    let change = step.update.as_ref().expect("checked by the match guard");
                    Answer::Made(success(step, change(ctx.clone(), given).await?))
                }
                _ => Answer::Made(proto::Made {
                    may_be_adopted,
                    ..success(step, (step.create)(ctx.clone(), given).await?)
                }),
            })
        };
        let ended = self.run_with_deadline(deadline, future).await;
        // `read` shows whether an object exists, but not how far an update has got.
        let is_verifiable = is_probed && call.action() != Action::Update;
        // An update or a delete gets a new key after a probe, which also follows a timeout.
        let is_timed_out = matches!(ended, Err(Abort::TimedOut));
        let keeps_key = call.action() == Action::Create || !(is_probed || is_timed_out);
        let is_repeatable = is_verifiable || (keeps_key && ctx.has_used_key());
        let mut failed = match ended {
            Ok(Ok(answer)) => return answer,
            Ok(Err(failed)) => failed,
            // An expired lease is recovered like a crash.
            Err(abort @ Abort::LeaseExpired) => return unknown_outcome(abort),
            Err(abort) if is_verifiable => return unknown_outcome(abort),
            Err(abort) if is_repeatable && call.action() == Action::Create && !has_read => {
                return unknown_outcome(abort);
            }
            Err(abort) => Failed::in_doubt(abort),
        };
        if !is_repeatable {
            failed = failed.without_blind_retry();
            // Without `read`, the type's policy already ends the retries of a create or an update.
            if !failed.is_transient && (has_read || call.action() == Action::Delete) {
                failed = failed.until_requested();
            }
        }
        let partial_result = ctx.take_partial_result();
        if let (Some(left), Action::Create) = (partial_result, call.action()) {
            let Answer::Failure(failure) = failure(failed, Effect::Left) else {
                unreachable!("`failure` always returns `Answer::Failure`");
            };
            return Answer::Failure(proto::Failure {
                left: Some(proto::Made {
                    may_be_adopted,
                    ..success(step, left)
                }),
                ..failure
            });
        }
        // The call failed, but may already have changed the object. `Effect::Unknown` makes the
        // cluster check by calling the step's `read` function. If no check is possible, report
        // `Effect::None`.
        if is_probed {
            failure(failed, Effect::Unknown)
        } else {
            failure(failed, Effect::None)
        }
    }

    /// Runs a step's `future`. Returns an error if the step panics, the call times out, or
    /// the worker's lease from the cluster expires.
    async fn run_with_deadline<T>(
        &self,
        deadline: Option<Instant>,
        future: impl Future<Output = T>,
    ) -> Result<T, Abort> {
        tokio::select! {
            // Prefer a finished result over a timeout that fires at the same time.
            biased;
            answer = AssertUnwindSafe(future).catch_unwind() => answer.map_err(|panic| {
                let message = panic.downcast_ref::<String>().map(String::as_str);
                let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
                Abort::Panicked(message.unwrap_or("no panic message").to_owned())
            }),
            () = lease_expired(self.lease.subscribe()) => Err(Abort::LeaseExpired),
            () = sleep_until_deadline(deadline) => Err(Abort::TimedOut),
        }
    }
}

impl CallCache {
    /// Returns whether this is the first finding for the create with this key.
    fn note_finding(&mut self, key: &str) -> bool {
        let cached = self.by_key.get_mut(key);
        cached.is_some_and(|cached| !std::mem::replace(&mut cached.has_finding, true))
    }

    fn keep_late_failure(&mut self, probe: &proto::Call, failure: proto::Failure) {
        self.late_failures
            .retain(|late| late.instance != probe.instance);
        if self.late_failures.len() == MAX_CACHED_CALLS {
            self.late_failures.pop_front();
        }
        self.late_failures.push_back(LateFailure {
            instance: probe.instance.clone(),
            action: probe.lost(),
            failure,
        });
    }

    /// Returns the late failure that answers `call`. Any other call on the object discards it.
    fn take_late_failure(&mut self, call: &proto::Call) -> Option<proto::Failure> {
        let mut failures = self.late_failures.iter();
        let position = failures.position(|late| late.instance == call.instance)?;
        let late = self.late_failures.remove(position)?;
        (late.action == call.action()).then_some(late.failure)
    }

    fn insert(&mut self, key: String, call: CachedCall) {
        if self.by_key.insert(key.clone(), call).is_none() {
            self.keys.push_back(key);
        }
        while self.keys.len() > MAX_CACHED_CALLS
            && let Some(oldest) = self.keys.pop_front()
        {
            self.by_key.remove(&oldest);
        }
    }
}

async fn lease_expired(mut lease: watch::Receiver<Instant>) {
    loop {
        let expiry = *lease.borrow_and_update();
        tokio::select! {
            () = tokio::time::sleep_until(expiry) => return,
            changed = lease.changed() => if changed.is_err() { return },
        }
    }
}

fn deadline_of(call: &proto::Call) -> Option<Instant> {
    let ends_in = Duration::from_millis(call.ends_in_ms);
    (call.ends_in_ms > 0).then(|| Instant::now() + ends_in)
}

async fn sleep_until_deadline(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

fn step_input(call: &proto::Call) -> StepInput {
    let read = |text: &str| serde_json::from_str(text).unwrap_or(Value::Null);
    let known = call.known.clone().unwrap_or_default();
    let arguments = match call.properties_json.as_str() {
        "" => &known.properties_json,
        desired => desired,
    };
    StepInput {
        arguments: read(arguments),
        result: read(&known.attributes_json)[RESULT_ATTRIBUTE].take(),
    }
}

fn success(step: &StepFunctions, result: Value) -> proto::Made {
    let mut attributes = match &result {
        Value::Object(fields) => fields.clone(),
        _ => Map::new(),
    };
    let is_secret = |name: &&String| attributes.contains_key(*name);
    let mut secret: Vec<String> = step.secret.iter().filter(is_secret).cloned().collect();
    if !secret.is_empty() {
        secret.push(RESULT_ATTRIBUTE.to_owned());
    }
    attributes.insert(RESULT_ATTRIBUTE.to_owned(), result);
    proto::Made {
        attributes_json: Value::Object(attributes).to_string(),
        secret,
        ..proto::Made::default()
    }
}

fn failure(failed: Failed, effect: Effect) -> Answer {
    let class = if failed.is_transient {
        Class::Transient
    } else {
        Class::Permanent
    };
    let effect = match effect {
        Effect::Unknown if failed.is_pending => Effect::None,
        effect => effect,
    };
    Answer::Failure(proto::Failure {
        pending: failed.is_pending,
        needs_request: failed.needs_request,
        message: failed.message,
        class: class.into(),
        effect: effect.into(),
        retry_after_ms: u64::try_from(failed.after.as_millis()).unwrap_or(u64::MAX),
        ..proto::Failure::default()
    })
}

/// Returns a retryable failure for a call whose effect is unknown.
fn unknown_outcome(reason: impl fmt::Display) -> Answer {
    failure(Failed::try_again(reason), Effect::Unknown)
}

#[cfg(test)]
mod tests;
