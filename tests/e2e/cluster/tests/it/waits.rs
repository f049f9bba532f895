//! Tests for durable waits, polling steps and flow handles in the Rust client.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anneal_client::worker::{Context, Failed, Step, Worker};
use anneal_client::{
    Client, Error, FlowHandle, FlowOutcome, RequestId, StackName, Submission, Wait,
};
use anneal_test_harness::{Cluster, TEST_TIMEOUT};
use serde::Deserialize;
use serde_json::{Value, json};

const SHORT: Duration = Duration::from_millis(100);
const WEEK: Duration = Duration::from_secs(7 * 86_400);

fn with_client(test: impl AsyncFnOnce(&Client)) {
    let cluster = Cluster::start(1, &[]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let client = Client::connect(&cluster.endpoints()).expect("valid endpoints");
        let finished = tokio::time::timeout(TEST_TIMEOUT, test(&client)).await;
        finished.expect("the test finishes in time");
    });
}

/// Submits `resources` as a workflow stack and returns a handle to it. The stack's output is the
/// result of the resource `last`.
async fn start(client: &Client, resources: Value) -> FlowHandle {
    let template = json!({
        "heat_template_version": "2021-04-16",
        "resources": resources,
        "outputs": {"last": {"value": {"get_attr": ["last", "result"]}}},
    });
    let submission = Submission::up(StackName::new("flow"), "flow.json", template.to_string());
    client.submit(&submission).await.expect("a valid template");
    client
        .attach(submission.stack)
        .await
        .expect("the flow exists")
}

async fn result(flow: &FlowHandle) -> String {
    match flow.wait().await {
        Ok(FlowOutcome::Completed(stack)) => stack.outputs[0].json.clone(),
        other => panic!("the flow did not complete: {other:?}"),
    }
}

#[test]
fn signals_are_received_in_order() {
    with_client(async |client| {
        let resources = json!({
            "open": Wait::signal("open"),
            "nap": Wait::sleep(SHORT).after("open"),
            "first": Wait::signal("vote").after("nap"),
            "last": Wait::signal("vote").following("first").timeout(WEEK),
        });
        let flow = start(client, resources).await;
        for vote in 1..=3 {
            flow.signal("vote", vote).await.unwrap();
        }
        // All votes are stored before the flow waits for the first one.
        flow.signal("open", true).await.unwrap();
        assert_eq!(result(&flow).await, "2");
        assert!(!flow.cancel().await.unwrap());
    });
}

#[test]
fn timeout_fails_unless_the_wait_has_a_default() {
    with_client(async |client| {
        let wait = Wait::signal("vote").timeout(SHORT);
        let flow = start(client, json!({"last": wait})).await;
        assert!(matches!(flow.wait().await, Ok(FlowOutcome::Failed(_))));
        let flow = start(client, json!({"last": wait.or(7)})).await;
        assert_eq!(result(&flow).await, "7");
    });
}

#[test]
fn cancel_undoes_a_paused_flow() {
    with_client(async |client| {
        let name = StackName::new("flow");
        assert!(matches!(
            client.attach(name.clone()).await,
            Err(Error::NotFound(_))
        ));
        let flow = start(client, json!({"last": Wait::sleep(WEEK)})).await;
        client.pause(&RequestId::fresh(), &name).await.unwrap();
        assert_eq!(flow.wait().await.unwrap(), FlowOutcome::Paused);
        assert!(flow.cancel().await.unwrap());
        assert_eq!(flow.wait().await.unwrap(), FlowOutcome::Undone);
    });
}

#[test]
fn pending_step_uses_no_attempts() {
    #[derive(Deserialize)]
    struct Poll {
        times: u32,
    }
    static CALLS: AtomicU32 = AtomicU32::new(0);
    with_client(async |client| {
        let step = Step::new(|_: Context, poll: Poll| async move {
            match CALLS.fetch_add(1, Ordering::Relaxed) {
                calls if calls < poll.times => Err(Failed::pending("not yet", SHORT)),
                calls => Ok(calls),
            }
        });
        let worker = Worker::named("poller").step("shop::Poll", step);
        let worker = worker.serve(client).await.unwrap();
        let resources = json!({"last": {"type": "shop::Poll", "properties": {"times": 12}}});
        assert_eq!(result(&start(client, resources).await).await, "12");
        worker.leave().await;
    });
}

#[test]
fn cancel_interrupts_a_running_step() {
    #[derive(Deserialize)]
    struct NoArguments {}
    static STARTED: tokio::sync::Notify = tokio::sync::Notify::const_new();
    with_client(async |client| {
        let step = Step::new(|ctx: Context, _: NoArguments| async move {
            STARTED.notify_one();
            ctx.cancelled().await;
            Ok(0)
        });
        let worker = Worker::named("slow").step("shop::Slow", step);
        let _worker = worker.serve(client).await.unwrap();
        let flow = start(client, json!({"last": {"type": "shop::Slow"}})).await;
        STARTED.notified().await;
        // A concurrent wait must not take the pause that interrupts the step for the end.
        let (is_cancelled, outcome) = tokio::join!(flow.cancel(), flow.wait());
        assert!(is_cancelled.unwrap());
        assert_eq!(outcome.unwrap(), FlowOutcome::Undone);
    });
}
