//! Tests `Operator`, the simulated human operator of the chaos harness, against a real member. The
//! tests set up situations that random chaos runs rarely produce.

use std::{collections::BTreeSet, path::Path};

use anneal_client::{Client, Read, ResourceName, StackName, Submission, SubmitOptions, v1};
use anneal_test_chaos::{
    chaos::{
        Intervention, Operator, Situation,
        content::{CloudConfig, CloudProtocol, Content, Item, template},
    },
    checker::{audit_deletions, group_inventory},
};
use anneal_test_harness::{
    Cluster, TEST_TIMEOUT,
    cloud::{Behaviour, CloudProcess},
    eventually_async,
};
use serde_json::json;

const STACK: &str = "s";

/// Name of the resource under test.
///
/// A restored cluster can adopt the existing object only by looking it up by name. The template
/// generator enables that lookup only for names that end in an odd digit.
const RESOURCE: &str = "r1";

struct Fixture {
    cluster: Cluster,
    cloud: CloudProcess,
    client: Client,
}

impl Fixture {
    fn start() -> Self {
        let cluster = Cluster::start(1, &[]);
        let binary = Path::new(env!("CARGO_BIN_EXE_cloud"));
        Self {
            cloud: CloudProcess::start(binary, cluster.dir(), "127.0.0.1").unwrap(),
            client: cluster.connector().client(TEST_TIMEOUT).unwrap(),
            cluster,
        }
    }

    /// Submits a stack that contains only `RESOURCE`, with the given `value`. The object is
    /// immutable, so a new value requires a replacement.
    async fn submit(&self, value: u64, adopt: bool) {
        let item = Item {
            value,
            needs: BTreeSet::new(),
            mutable: false,
            dialect: CloudProtocol::Fenced,
        };
        let config = CloudConfig {
            url: self.cloud.url().to_owned(),
            has_provider: false,
        };
        let content = Content::from([(RESOURCE.to_owned(), item)]);
        let text = template(&content, STACK, &config);
        let mut submission = Submission::up(StackName::new(STACK), "chaos.json", text);
        submission.options.set_drift(v1::DriftPolicy::Heal);
        submission.options.observe_interval_ms = Some(0);
        let options = SubmitOptions {
            adopt,
            ..SubmitOptions::default()
        };
        let submitted = self.client.submit_with(&submission, &options).await;
        submitted.unwrap();
    }

    async fn await_resource(&self, condition: &str, holds: impl Fn(&v1::Resource) -> bool) {
        let name = ResourceName::new(StackName::new(STACK), RESOURCE.to_owned());
        eventually_async(condition, async || {
            let shown = self.client.show_resource(&name, Read::default()).await;
            match shown {
                Ok(resource) if holds(&resource) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    /// Lets the simulated operator unblock the stack until it converges. Returns the operator's
    /// requests, except for retries.
    async fn converge(&self, situation: Situation) -> Vec<Intervention> {
        let operator = Operator {
            client: &self.client,
            cloud: &self.cloud,
            situation,
        };
        let (name, mut interventions) = (StackName::new(STACK), Vec::new());
        eventually_async("the stack converges", async || {
            let stack = self.client.show_stack(&name, Read::default()).await;
            let stack = stack.map_err(|error| error.to_string())?;
            if stack.status == "converged" {
                return Ok(());
            }
            interventions.extend(operator.attend(&stack).await);
            Err(format!("{stack:?} after {interventions:?}"))
        })
        .await;
        interventions.retain(|intervention| intervention.kind != "retry");
        interventions
    }
}

fn kinds(interventions: &[Intervention]) -> Vec<&str> {
    let kinds = interventions.iter().map(|step| step.kind.as_str());
    kinds.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_object_that_needs_replacement_is_marked() {
    let mut fixture = Fixture::start();
    let anneal = fixture.cluster.anneal();

    // Take a backup after the instance is recorded but before its object exists, by making all
    // creates fail until then. The restored cluster later finds the object by its ownership tag and
    // adopts it, although the object no longer matches the template.
    let throttled = Behaviour {
        throttle: 1_000,
        ..Behaviour::reliable()
    };
    fixture.cloud.set_behaviour(&throttled).await.unwrap();
    fixture.submit(1, false).await;
    let has_failed = |resource: &v1::Resource| resource.attempts > 0;
    fixture.await_resource("a create fails", has_failed).await;
    anneal.ok(&["cluster", "pause"]);
    let is_idle = |resource: &v1::Resource| resource.observed == "absent" && resource.engine == 0;
    fixture.await_resource("no create runs", is_idle).await;
    anneal.ok(&["cluster", "backup", "state.backup"]);
    let reliable = Behaviour::reliable();
    fixture.cloud.set_behaviour(&reliable).await.unwrap();
    anneal.ok(&["cluster", "resume"]);
    fixture.converge(Situation::Routine).await;

    fixture.cluster.members[0].kill();
    anneal.ok(&["cluster", "restore", "state.backup", "--data-dir=restored"]);
    let restored = fixture.cluster.dir().join("restored");
    fixture.cluster.members[0].restart_with_data_dir(restored, Vec::new());
    fixture.cluster.wait_for_voters(1);
    fixture.submit(2, true).await;
    anneal.ok(&["cluster", "resume"]);
    let is_refused = |resource: &v1::Resource| {
        resource.phase == "failed" && resource.reason.contains("was left untouched")
    };
    let condition = "the engine refuses to replace the adopted object";
    fixture.await_resource(condition, is_refused).await;

    let interventions = fixture.converge(Situation::AfterDisaster).await;
    assert_eq!(kinds(&interventions), ["mark"]);
    let (stacks, violations) = group_inventory(&fixture.cloud.inventory().await.unwrap());
    assert_eq!(violations, [""; 0]);
    assert_eq!(stacks[STACK][RESOURCE].value, 2);
    let consents = Vec::from_iter(interventions[0].consent.clone());
    let audit = audit_deletions(&fixture.cloud.journal().unwrap(), &consents, []);
    assert_eq!(audit.violations, [""; 0]);
    assert_eq!(audit.justified, [("approved", 1)].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn ambiguous_adoption_is_resolved_by_importing_a_candidate() {
    let fixture = Fixture::start();
    let body = json!({ "stack": STACK, "name": RESOURCE, "value": 1 });
    for tag in ["first", "second"] {
        let request =
            anneal_test_harness::http_client().post(format!("{}/objects", fixture.cloud.url()));
        let request = request.header("x-instance", tag).body(body.to_string());
        request.send().await.unwrap().error_for_status().unwrap();
    }
    fixture.submit(1, true).await;

    let interventions = fixture.converge(Situation::AfterDisaster).await;
    assert_eq!(kinds(&interventions), ["import"]);
    assert_eq!(fixture.cloud.inventory().await.unwrap().len(), 2);
}
