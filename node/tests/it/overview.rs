//! When shapes are found, and which of them is shown: on a real member, with stacks that count as large from 200 resources on.

use std::time::Duration;

use anneal_api::overview::{Overviews, inspect};
use anneal_client::{Client, Goal, RequestId, StackName, Submission};
use anneal_node::{Config, Member};
use anneal_provider::{Companion, Registry};
use anneal_statemachine::id::StackId;
use serde_json::{Map, Value, json};
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(60);

struct Stage {
    member: Member,
    client: Client,
    overviews: Overviews,
    _directory: tempfile::TempDir,
}

impl Stage {
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut config = Config::new(directory.path().join("member"));
        config.listen = Some("127.0.0.1:0".into());
        let registry = Registry::built_in(&Companion::this_program());
        let member = Member::start(config, registry).await.unwrap();
        Self {
            client: Client::connect(member.address()).unwrap(),
            member,
            overviews: inspect::with_large_threshold(200),
            _directory: directory,
        }
    }

    /// Makes a stack have the resources with these numbers.
    async fn converge(&self, name: &str, numbers: std::ops::Range<u32>) -> StackId {
        let resources = numbers.map(|it| (format!("r{it}"), json!({ "type": "OS::Heat::None" })));
        let resources: Map<String, Value> = resources.collect();
        let template = json!({ "heat_template_version": "2021-04-16", "resources": resources });
        let stack = StackName::new(name);
        let submission = Submission::up(stack.clone(), "stack.json", template.to_string());
        let reply = self.client.submit(&submission).await.unwrap();
        let revision = reply.revision;
        let goal = Goal::Converged { revision };
        let mut follow = self.client.follow(&stack, goal, reply.index);
        follow.to_end(Some(PATIENCE)).await.unwrap();
        let replica = self.member.replica();
        replica.read(|state| state.stack_named("default", name).unwrap())
    }

    /// The revision of the shape that is kept of a stack, without asking for one.
    async fn kept(&self, stack: StackId) -> Option<u64> {
        inspect::cached_revision(&self.overviews, self.member.replica(), stack).await
    }

    async fn until(&self, what: &str, holds: impl AsyncFn() -> bool) {
        let held = async {
            while !holds().await {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, held).await.expect(what);
    }

    /// Revision and resources of a picture that is drawn long after the last one.
    async fn look(&self, stack: StackId) -> (u64, u64) {
        let _pinned = inspect::pin(&self.overviews, stack);
        self.until("the shape grows old", async || {
            inspect::expire(&self.overviews, stack).await
        })
        .await;
        let drawn = self.overviews.of(self.member.replica(), stack).await;
        let drawn = drawn.unwrap().expect("the stack is there");
        (drawn.overview.revision, drawn.resources())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_stack_is_folded_unasked_whenever_it_has_grown_much() {
    let stage = Stage::new().await;
    let before = stage.converge("before", 0..200).await;
    let replica = stage.member.replica().clone();
    let ahead = tokio::spawn(stage.overviews.clone().fold_ahead(replica));
    let is_folded = async |stack, revision| {
        let is_kept = async || stage.kept(stack).await == Some(revision);
        stage.until("it is folded", is_kept).await;
    };
    is_folded(before, 1).await;

    let small = stage.converge("small", 0..199).await;
    stage.converge("before", 0..210).await;
    // More than one entry takes in. Changes are seen to in their order, so the other two have had their turn.
    let large = stage.converge("large", 0..1200).await;
    is_folded(large, 1).await;
    assert_eq!(stage.look(large).await, (1, 1200));
    assert_eq!(stage.kept(small).await, None);
    assert_eq!(stage.kept(before).await, Some(1));

    stage.converge("before", 0..230).await;
    is_folded(before, 3).await;

    // Pictures of other stacks do not displace it, as long as it is there.
    for other in (1000..).take(2 * inspect::CAPACITY) {
        inspect::pin(&stage.overviews, StackId(other));
    }
    assert_eq!(stage.kept(before).await, Some(3));
    let name = StackName::new("before");
    let id = RequestId::fresh();
    stage.client.delete_stack(&id, &name, None).await.unwrap();
    let is_forgotten = async || stage.kept(before).await.is_none();
    stage.until("it is forgotten", is_forgotten).await;
    ahead.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_shape_stands_in_once_and_only_for_nearly_all_of_a_large_stack() {
    let stage = Stage::new().await;
    let large = stage.converge("large", 0..300).await;
    assert_eq!(stage.look(large).await, (1, 300));
    stage.converge("large", 0..310).await;
    assert_eq!(stage.look(large).await, (1, 300));
    assert_eq!(stage.look(large).await, (2, 310));
    // As many as before, and a third of them others.
    stage.converge("large", 100..410).await;
    assert_eq!(stage.look(large).await, (3, 310));

    let small = stage.converge("small", 0..100).await;
    assert_eq!(stage.look(small).await, (1, 100));
    stage.converge("small", 0..101).await;
    assert_eq!(stage.look(small).await, (2, 101));
}
