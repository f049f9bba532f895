//! Tests for requests that the client repeats, or that the leader attempts again.

use std::sync::Arc;

use anneal_client::{Error, Goal, ResourceName, StackName};
use anneal_provider::{
    Applied, ApplyRequest, CallContext, Companion, ConstraintCheck, Failure, LookUpRequest,
    Observed, PlanRequest, PlanResponse, Provider, ReadRequest, Registry, TypeSchema,
};
use anneal_test_support::TEST_TIMEOUT;
use async_trait::async_trait;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use crate::service::{TestServer, id, template, up, values};

/// A provider whose constraint checks block until the test sends their result. A test can thus
/// pause a submission after it is compiled and before it is proposed to the Raft log.
struct Gate {
    schemas: [TypeSchema; 1],
    checks: mpsc::UnboundedSender<oneshot::Sender<ConstraintCheck>>,
}

#[async_trait]
impl Provider for Gate {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn constraints(&self) -> &[&'static str] {
        &["test.gate"]
    }

    async fn check_constraint(&self, _: &Value, _: &str, _: &Value) -> ConstraintCheck {
        let (sender, response) = oneshot::channel();
        self.checks.send(sender).unwrap();
        response.await.unwrap()
    }

    async fn plan(&self, _: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        unreachable!("no resource has this type")
    }

    async fn apply(&self, _: &CallContext, _: ApplyRequest<'_>) -> Result<Applied, Failure> {
        unreachable!("no resource has this type")
    }

    async fn read(&self, _: &CallContext, _: ReadRequest<'_>) -> Result<Observed, Failure> {
        unreachable!("no resource has this type")
    }

    async fn look_up(
        &self,
        _: &CallContext,
        _: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        unreachable!("no resource has this type")
    }
}

/// A template without resources, whose submission waits at the [`Gate`].
const GATED: &str = "parameters:
  word: {type: string, default: a, constraints: [{custom_constraint: test.gate}]}
resources: {}
";

async fn gated_server() -> (
    TestServer,
    mpsc::UnboundedReceiver<oneshot::Sender<ConstraintCheck>>,
) {
    let (checks, pending) = mpsc::unbounded_channel();
    let schemas = [TypeSchema::new("Test::Gate", "")];
    let mut registry = Registry::built_in(&Companion::this_program());
    registry.add(Arc::new(Gate { schemas, checks })).unwrap();
    (TestServer::with_registry(registry, |_| {}).await, pending)
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_change_is_not_merged_into_a_new_stack_of_the_same_name() {
    for base_revision in [None, Some(1)] {
        let (world, mut pending) = gated_server().await;
        world.up_and_converge("web", &values(1)).await;
        let mut submission = up("web", &template(GATED));
        submission.base_revision = base_revision;
        let client = world.client.clone();
        let slow = tokio::spawn(async move { client.submit(&submission).await });
        let check = pending.recv().await.unwrap();

        let web = StackName::new("web");
        let deleted = world.client.delete_stack(&id(), &web, None).await.unwrap();
        let mut follow = world.client.follow(&web, Goal::Deleted, deleted.index);
        follow.to_end(Some(TEST_TIMEOUT)).await.unwrap();
        assert_eq!(world.up_and_converge("web", &values(3)).await.revision, 1);

        check.send(ConstraintCheck::Fits).unwrap();
        tokio::spawn(async move {
            while let Some(check) = pending.recv().await {
                check.send(ConstraintCheck::Fits).unwrap();
            }
        });
        let result = slow.await.unwrap();
        if base_revision.is_some() {
            assert!(matches!(result, Err(Error::BaseMoved(_))), "{result:?}");
        } else {
            let stack = world.wait_converged("web", &result.unwrap()).await;
            assert_eq!(stack.counts.unwrap_or_default().total, 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_retry_returns_reply_of_original_that_was_committed_meanwhile() {
    let (world, mut pending) = gated_server().await;
    world.up_and_converge("web", &values(1)).await;
    let gated = template(GATED);
    let submission = up("web", &gated);
    let send = || {
        let (client, submission) = (world.client.clone(), submission.clone());
        tokio::spawn(async move { client.submit(&submission).await })
    };
    let violation = || ConstraintCheck::Refused("rejected by the test".to_owned());

    // Make the leader process this request twice. Pause the first attempt in its constraint check,
    // change the stack, and then fail the check. The leader notices that the stack has changed, and
    // tries again instead of returning the failure.
    let retry = send();
    let first_attempt = pending.recv().await.unwrap();
    world.up_and_converge("web", &values(2)).await;
    first_attempt.send(violation()).unwrap();
    let second_attempt = pending.recv().await.unwrap();

    let original = send();
    let check = pending.recv().await.unwrap();
    check.send(ConstraintCheck::Fits).unwrap();
    let committed = original.await.unwrap().unwrap();
    second_attempt.send(violation()).unwrap();

    let replayed = retry.await.unwrap().unwrap();
    assert_eq!((committed.revision, replayed.revision), (3, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_requests_receive_their_original_responses() {
    let world = TestServer::new().await;
    let client = &world.client;
    let stack = StackName::new("web");
    let text = template(
        "resources: {a: {type: OS::Heat::None}}
outputs: {broken: {value: {get_param: missing}}}
",
    );
    let submission = up("web", &text);
    let submitted = client.submit(&submission).await.unwrap();
    assert!(!submitted.warnings.is_empty());
    world.wait_for_outcome("web", &submitted).await;
    let resource = ResourceName::new(stack.clone(), "a");
    let ids: [_; 5] = std::array::from_fn(|_| id());
    let send = async || {
        [
            client.retry_resource(&ids[0], &resource).await,
            client
                .signal_stack(&ids[1], &stack, "go", &Value::Null)
                .await,
            client.pause(&ids[2], &stack).await,
            client.pause_cluster(&ids[3]).await,
            client.resume_cluster(&ids[4]).await,
        ]
        .map(Result::unwrap)
    };
    let original = send().await;

    // The stack moves on to another revision, which lacks the resource.
    world.up_and_converge("web", &values(1)).await;
    assert_eq!(send().await, original);
    assert_eq!(client.submit(&submission).await.unwrap(), submitted);
}
