//! Tests of the answers with which a worker permits or prevents a retry, a success and an undo.

use std::io::{self, ErrorKind};

use tokio::sync::mpsc;

use super::*;
use crate::worker::Step;

type TestStep = Step<Value, Value>;

fn executor(step: TestStep) -> Arc<CallExecutor> {
    let steps = BTreeMap::from([(String::new(), step.functions)]);
    let executor = CallExecutor::new(steps);
    executor.renew_lease(Instant::now() + Duration::from_secs(3_600));
    Arc::new(executor)
}

async fn send(executor: &Arc<CallExecutor>, call: proto::Call) -> Answer {
    let (outbound, _progress) = mpsc::unbounded_channel();
    Arc::clone(executor).start(call, outbound).1.await
}

fn create_call() -> proto::Call {
    proto::Call {
        action: Action::Create.into(),
        ..proto::Call::default()
    }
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
