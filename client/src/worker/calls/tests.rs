//! Tests of the answers with which a worker permits or prevents a retry, a success and an undo.

use std::{
    io::{self, ErrorKind},
    sync::atomic::{AtomicUsize, Ordering},
};

use anneal_proto::v1;
use tokio::sync::mpsc;

use super::*;
use crate::worker::{Step, history::History};

type TestStep = Step<Value, Value>;

fn executor(step: TestStep) -> Arc<CallExecutor> {
    executor_after(step, History::default())
}

/// Returns a new worker in a cluster that has recorded `history`.
fn executor_after(step: TestStep, history: History) -> Arc<CallExecutor> {
    let steps = BTreeMap::from([(String::new(), step.functions)]);
    let source: HistorySource =
        Box::new(move |_| Box::pin(std::future::ready(Ok(history.clone()))));
    let executor = CallExecutor::new(steps, source);
    executor.renew_lease(Instant::now() + Duration::from_secs(3_600));
    Arc::new(executor)
}

fn history_with(kind: &str, text: &str) -> History {
    let event = v1::Event {
        index: 9,
        kind: kind.to_owned(),
        text: text.to_owned(),
        ..Default::default()
    };
    History {
        events: vec![event],
        is_removed: false,
    }
}

/// Sends a call, and sends it again after an announcement, as the cluster does.
async fn send(executor: &Arc<CallExecutor>, call: proto::Call) -> Answer {
    match send_once(executor, call.clone()).await {
        Answer::Failure(failure) if failure.pending => send_once(executor, call).await,
        answer => answer,
    }
}

async fn send_once(executor: &Arc<CallExecutor>, call: proto::Call) -> Answer {
    let (outbound, _progress) = mpsc::unbounded_channel();
    Arc::clone(executor).start(call, outbound).1.await
}

fn create_call() -> proto::Call {
    proto::Call {
        action: Action::Create.into(),
        ..proto::Call::default()
    }
}

fn call_of(action: Action) -> proto::Call {
    proto::Call {
        action: action.into(),
        key: "c-1-create-5".to_owned(),
        properties_json: "{}".to_owned(),
        ..proto::Call::default()
    }
}

fn probe_of(lost: Action) -> proto::Call {
    proto::Call {
        lost: lost.into(),
        ..call_of(Action::Look)
    }
}

/// Returns a step whose result is its idempotency key.
fn echoing() -> TestStep {
    Step::new(|ctx: Context, _| async move { Ok(Value::from(ctx.key())) })
}

fn is_repeated(answer: &Answer) -> bool {
    matches!(answer, Answer::Made(made) if made.attributes_json.contains("c-1-create-5"))
}

fn is_never_retried(answer: &Answer) -> bool {
    matches!(answer, Answer::Failure(failure) if failure.needs_request)
}

fn lost_reply() -> Failed {
    io::Error::from(ErrorKind::TimedOut).into()
}

async fn failure_of(step: TestStep) -> (Class, Effect) {
    match send(&executor(step), create_call()).await {
        Answer::Failure(failure) => (failure.class(), failure.effect()),
        other => panic!("the create did not fail: {other:?}"),
    }
}

fn failing(kind: ErrorKind) -> TestStep {
    Step::new(move |_, _| async move { Err(Failed::from(io::Error::from(kind))) })
}

fn reading(step: TestStep, found: Result<Option<Value>, Failed>) -> TestStep {
    step.read(move |_, _, _| std::future::ready(found.clone()))
}

#[tokio::test]
async fn lost_reply_is_retried_only_on_a_fact_or_a_declaration() {
    let not_retried = (Class::Permanent, Effect::None);
    let retried = (Class::Transient, Effect::None);
    assert_eq!(failure_of(failing(ErrorKind::TimedOut)).await, not_retried);
    assert_eq!(
        failure_of(failing(ErrorKind::ConnectionRefused)).await,
        retried
    );
    let declared = Step::new(|_, _| async { Err(Failed::try_again("busy")) });
    assert_eq!(failure_of(declared).await, retried);
    let keyed = Step::new(|ctx: Context, _| async move {
        Err(Failed::from(io::Error::other(ctx.key().to_owned())))
    });
    assert_eq!(failure_of(keyed).await, retried);
}

#[tokio::test]
async fn failed_create_is_probed_only_if_its_object_was_absent() {
    let step = |found| reading(failing(ErrorKind::TimedOut), found);
    let probed = (Class::Transient, Effect::Unknown);
    assert_eq!(failure_of(step(Ok(None))).await, probed);
    for found in [Ok(Some(Value::Bool(true))), Err(Failed::try_again("busy"))] {
        let failed = (Class::Permanent, Effect::None);
        assert_eq!(failure_of(step(found)).await, failed);
    }
}

#[tokio::test]
async fn rollback_spares_an_object_that_may_be_older_than_its_step() {
    let step = |found| {
        let step: TestStep = Step::new(|_, _| async { Ok(Value::Null) });
        reading(step, found).undo(|_, _| async { Ok(()) })
    };
    for (step, is_spared) in [
        (step(Ok(None)), false),
        (step(Ok(Some(Value::Bool(true)))), true),
        (step(Err(Failed::try_again("busy"))), true),
        (step(Err(Failed::try_again("busy"))).undo_existing(), false),
    ] {
        let answer = send(&executor(step), create_call()).await;
        assert!(matches!(answer, Answer::Made(made) if made.may_be_adopted == is_spared));
    }
}

#[tokio::test]
async fn create_that_timed_out_is_not_reported_as_absent() {
    let executor = executor(Step::new(|_, _| {
        std::future::pending::<Result<Value, Failed>>()
    }));
    let create = proto::Call {
        ends_in_ms: 1,
        ..create_call()
    };
    send(&executor, create).await;
    let probe = proto::Call {
        action: Action::Look.into(),
        lost: Action::Create.into(),
        ..proto::Call::default()
    };
    let answer = send(&executor, probe).await;
    assert!(matches!(answer, Answer::Failure(failure) if failure.cannot_tell));
}

#[tokio::test]
async fn interrupted_create_is_repeated_with_its_key_only_on_a_declaration_or_a_request() {
    let requested = || history_with("unchanged", "");
    for (step, history, expected) in [
        (echoing(), History::default(), false),
        (echoing(), requested(), true),
        (echoing().repeat_when_lost(), History::default(), true),
        (echoing().hold_when_lost(), requested(), false),
    ] {
        let answer = send(&executor_after(step, history), probe_of(Action::Create)).await;
        assert_eq!(is_repeated(&answer), expected, "{answer:?}");
        assert!(!matches!(answer, Answer::Absent(_)));
    }
}

#[tokio::test]
async fn interrupted_create_of_a_removed_resource_is_repeated_only_for_a_safe_undo() {
    let probe = |step| async move {
        let history = History {
            is_removed: true,
            ..history_with("unchanged", "")
        };
        send(&executor_after(step, history), probe_of(Action::Create)).await
    };
    let undoing = || echoing().undo(|_, _| async { Ok(()) });
    assert!(matches!(probe(echoing()).await, Answer::Absent(_)));
    assert!(matches!(probe(undoing()).await, Answer::Failure(failure) if failure.cannot_tell));
    assert!(is_repeated(&probe(undoing().repeat_when_lost()).await));
}

#[tokio::test]
async fn older_object_does_not_complete_an_interrupted_create() {
    let step = || reading(echoing(), Ok(Some(Value::Bool(true)))).undo(|_, _| async { Ok(()) });
    let first = send_once(&executor(step()), call_of(Action::Create)).await;
    let Answer::Failure(announcement) = first else {
        panic!("the create ran before the cluster knew of the object: {first:?}");
    };
    assert!(announcement.pending);
    let announced = history_with("retrying", &announcement.message);
    let probe = |step, history| async move {
        send_once(&executor_after(step, history), probe_of(Action::Create)).await
    };

    let answer = probe(step(), announced.clone()).await;
    assert!(matches!(answer, Answer::Failure(_)), "{answer:?}");
    let answer = probe(step().repeat_when_lost(), announced).await;
    assert!(is_repeated(&answer), "{answer:?}");
    assert!(matches!(answer, Answer::Made(made) if made.may_be_adopted));

    // Without an announcement, the object was absent before the create.
    let mut complete = history_with("revised", "");
    complete.events[0].index = 4;
    let answer = probe(step(), complete).await;
    assert!(!is_repeated(&answer), "{answer:?}");
    assert!(matches!(answer, Answer::Made(made) if !made.may_be_adopted));
}

#[tokio::test]
async fn failed_call_is_retried_in_the_background_only_on_a_fact_or_a_declaration() {
    let found = || Ok(Some(Value::Bool(true)));
    let undoing =
        |failed: Failed| echoing().undo(move |_, _| std::future::ready(Err(failed.clone())));
    let keyed = echoing().undo(|ctx: Context, _| async move { Err(Failed::give_up(ctx.key())) });
    let changing = echoing().change(|_, _, _| async { Err(lost_reply()) });
    let creating = || failing(ErrorKind::TimedOut);
    for (step, action, is_retried) in [
        (undoing(lost_reply()), Action::Delete, false),
        (undoing(Failed::give_up("half done")), Action::Delete, false),
        (undoing(Failed::try_again("busy")), Action::Delete, true),
        (keyed, Action::Delete, true),
        (
            reading(undoing(lost_reply()), found()),
            Action::Delete,
            true,
        ),
        (reading(changing, found()), Action::Update, false),
        (reading(creating(), found()), Action::Create, false),
        (reading(creating(), Ok(None)), Action::Create, true),
    ] {
        let answer = send(&executor(step), call_of(action)).await;
        assert!(matches!(answer, Answer::Failure(_)), "{answer:?}");
        assert_eq!(is_never_retried(&answer), !is_retried, "{answer:?}");
    }
}

#[tokio::test]
async fn undo_that_timed_out_runs_again_only_after_its_failure_is_reported() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let executor = executor(echoing().undo(move |_, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        std::future::pending::<Result<(), Failed>>()
    }));
    let delete = |key: &str| proto::Call {
        key: key.to_owned(),
        ends_in_ms: 1,
        ..call_of(Action::Delete)
    };
    let probe = probe_of(Action::Delete);
    send(&executor, delete(&probe.key)).await;
    assert!(matches!(send(&executor, probe).await, Answer::Made(_)));
    assert!(is_never_retried(&send(&executor, delete("retry")).await));
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    send(&executor, delete("request")).await;
    assert_eq!(calls.load(Ordering::Relaxed), 2);
}
