//! Tests that a real member caches and prefetches the graph layouts of stack overviews. In these
//! tests, a stack with 200 or more resources counts as large.

use std::time::Duration;

use anneal_api::overview::{OverviewCache, inspect};
use anneal_client::{Client, Goal, RequestId, StackName, Submission};
use anneal_node::{Config, Member};
use anneal_provider::{Companion, Registry};
use anneal_statemachine::id::StackId;
use serde_json::{Map, Value, json};
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(60);

struct Fixture {
    member: Member,
    client: Client,
    overviews: OverviewCache,
    _directory: tempfile::TempDir,
}

impl Fixture {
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

    /// Deploys the stack `name` with one resource per number, and waits for convergence.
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
        follow.to_end(Some(TIMEOUT)).await.unwrap();
        let replica = self.member.replica();
        replica.read(|state| state.stack_named("default", name).unwrap())
    }

    /// Returns the revision of the cached layout, without triggering a rendering.
    async fn cached_revision(&self, stack: StackId) -> Option<u64> {
        inspect::cached_revision(&self.overviews, self.member.replica(), stack).await
    }

    async fn wait_until(&self, description: &str, condition: impl AsyncFn() -> bool) {
        let held = async {
            while !condition().await {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, held).await.expect(description);
    }

    /// Waits until the cached overview of `stack` expires, then requests the overview again.
    /// Returns its revision and resource count.
    async fn request_overview(&self, stack: StackId) -> (u64, u64) {
        let _pinned = inspect::pin(&self.overviews, stack);
        self.wait_until("layout should expire", async || {
            inspect::expire(&self.overviews, stack).await
        })
        .await;
        let rendered = self
            .overviews
            .get_or_render(self.member.replica(), stack)
            .await;
        let rendered = rendered.unwrap().expect("stack should exist");
        (rendered.overview.revision, rendered.resource_count())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_stack_is_prefetched_after_significant_growth() {
    let fixture = Fixture::new().await;
    let before = fixture.converge("before", 0..200).await;
    let replica = fixture.member.replica().clone();
    let prefetcher = tokio::spawn(fixture.overviews.clone().prefetch_layouts(replica));
    let wait_for_prefetch = async |stack, revision| {
        let is_cached = async || fixture.cached_revision(stack).await == Some(revision);
        fixture
            .wait_until("layout should be prefetched", is_cached)
            .await;
    };
    wait_for_prefetch(before, 1).await;

    let small = fixture.converge("small", 0..199).await;
    fixture.converge("before", 0..210).await;
    // Create a stack so large that its creation spans several log entries. Changes are processed in
    // order, so waiting for `large` also waits for the changes to `small` and `before`.
    let large = fixture.converge("large", 0..1200).await;
    wait_for_prefetch(large, 1).await;
    assert_eq!(fixture.request_overview(large).await, (1, 1200));
    assert_eq!(fixture.cached_revision(small).await, None);
    assert_eq!(fixture.cached_revision(before).await, Some(1));

    fixture.converge("before", 0..230).await;
    wait_for_prefetch(before, 3).await;

    // Overfill the cache with other stacks. The entry for the stack named `before` must stay cached
    // until that stack is deleted.
    for other in (1000..).take(2 * inspect::CAPACITY) {
        inspect::pin(&fixture.overviews, StackId(other));
    }
    assert_eq!(fixture.cached_revision(before).await, Some(3));
    let name = StackName::new("before");
    let id = RequestId::fresh();
    fixture.client.delete_stack(&id, &name, None).await.unwrap();
    let is_evicted = async || fixture.cached_revision(before).await.is_none();
    fixture
        .wait_until("layout should be evicted", is_evicted)
        .await;
    prefetcher.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_layout_is_served_once_if_large_and_nearly_complete() {
    let fixture = Fixture::new().await;
    let large = fixture.converge("large", 0..300).await;
    assert_eq!(fixture.request_overview(large).await, (1, 300));
    fixture.converge("large", 0..310).await;
    assert_eq!(fixture.request_overview(large).await, (1, 300));
    assert_eq!(fixture.request_overview(large).await, (2, 310));
    // Keep the resource count, but replace a third of the resources.
    fixture.converge("large", 100..410).await;
    assert_eq!(fixture.request_overview(large).await, (3, 310));

    let small = fixture.converge("small", 0..100).await;
    assert_eq!(fixture.request_overview(small).await, (1, 100));
    fixture.converge("small", 0..101).await;
    assert_eq!(fixture.request_overview(small).await, (2, 101));
}
