//! Tests that applying a plan performs only the actions in that plan. Applying the plan must also
//! not approve any deletion or replacement that the plan does not list.

mod adoption;
mod cloud;
mod completeness;
mod consent;
mod credentials;
mod data_sources;
mod heat;
mod outputs;
mod protection;
mod random;
mod renames;
mod retries;
mod rolling;
mod undo;
mod unfinished;
mod verbs;
mod warnings;

use std::{collections::BTreeMap, sync::Arc};

use anneal_client::{Ended, Error, PlanOptions, StackName, Submission, v1};
use anneal_node::Config;
use anneal_provider::{Companion, Registry};
use serde_json::{Value, json};

use self::cloud::Cloud;
use crate::service::{TestServer, id, up};

const STACK: &str = "web";
/// A year, used as the drift check interval so that no periodic check runs during a test. An
/// interval of zero would disable drift detection entirely.
const YEAR_MS: u64 = 365 * 24 * 60 * 60 * 1000;

/// A member whose engine manages the fake cloud.
struct Fixture {
    server: TestServer,
    cloud: Arc<Cloud>,
}

/// A previewed change, with the request that applies it.
#[derive(Debug)]
struct PreviewedChange {
    summary: v1::PreviewSummary,
    resources: BTreeMap<String, v1::PreviewResource>,
    submission: Submission,
    options: PlanOptions,
}

impl PreviewedChange {
    /// Returns the messages of the warnings with the given code.
    fn warnings(&self, code: &str) -> Vec<&str> {
        let matching = self.summary.warnings.iter().filter(|it| it.code == code);
        matching.map(|it| &*it.message).collect()
    }

    /// Returns the planned action for each `Test::Object` resource as `ACTION NAME`, such as
    /// `update web`. Unchanged resources are omitted.
    fn actions(&self) -> Vec<String> {
        let objects = self
            .resources
            .values()
            .filter(|it| it.r#type == "Test::Object");
        let action = |it: &v1::PreviewResource| match &*it.action {
            _ if it.may_be_replaced => Some(format!("may_replace {}", it.name)),
            _ if it.may_be_deleted => Some(format!("may_delete {}", it.name)),
            "unchanged" => None,
            action => Some(format!("{action} {}", it.name)),
        };
        objects.filter_map(action).collect()
    }
}

impl Fixture {
    async fn new() -> Self {
        Self::with_registry(Registry::built_in(&Companion::this_program()), |_| {}).await
    }

    /// Starts a member with the types of `registry` and of the fake cloud.
    async fn with_registry(mut registry: Registry, settings: impl FnOnce(&mut Config)) -> Self {
        let cloud = Arc::new(Cloud::new());
        registry.add(cloud.clone()).unwrap();
        let server = TestServer::with_registry(registry, settings).await;
        Self { server, cloud }
    }

    /// Starts a member, creates a stack of `resources`, and waits until the stack converges. The
    /// fake cloud's record of operations is empty afterwards.
    async fn with(resources: &Value) -> Self {
        let fixture = Self::new().await;
        fixture.converge(&submission(resources)).await;
        fixture
    }

    /// Submits a change without previewing it, and waits until the stack converges. Then clears the
    /// fake cloud's record of operations.
    async fn converge(&self, submission: &Submission) {
        let reply = self.server.client.submit(submission).await.unwrap();
        let name = &submission.stack.name;
        self.server.wait_converged(name, &reply).await;
        self.cloud.take_effects();
    }

    /// Submits `resources` without previewing the change, and waits for the stack to fail. Then
    /// clears the fake cloud's record of operations.
    async fn fail(&self, resources: &Value) {
        let reply = self.server.client.submit(&submission(resources)).await;
        let ended = self.server.wait_for_outcome(STACK, &reply.unwrap()).await;
        assert!(matches!(ended, Ended::Failed(_)), "{ended:?}");
        self.cloud.take_effects();
    }

    async fn try_plan(
        &self,
        submission: Submission,
        options: PlanOptions,
    ) -> Result<PreviewedChange, Error> {
        let mut preview = self.server.client.plan(&submission, &options).await?;
        let mut resources = BTreeMap::new();
        while let Some(resource) = preview.next().await? {
            resources.insert(resource.name.clone(), resource);
        }
        Ok(PreviewedChange {
            summary: preview.summary,
            resources,
            submission,
            options,
        })
    }

    async fn plan(&self, resources: &Value) -> PreviewedChange {
        let plan = self.try_plan(submission(resources), PlanOptions::default());
        plan.await.unwrap()
    }

    async fn plan_refreshed(&self, resources: &Value) -> PreviewedChange {
        let options = options(|it| it.refresh = true);
        self.try_plan(submission(resources), options).await.unwrap()
    }

    async fn submit(&self, plan: &PreviewedChange) -> Result<v1::SubmitReply, Error> {
        let submission = Submission {
            plan_id: Some(plan.summary.plan_id.clone()),
            request_id: id(),
            ..plan.submission.clone()
        };
        self.server.client.apply(&submission, &plan.options).await
    }

    /// Applies the plan and asserts that the stack converges with no action waiting for approval.
    /// Returns the changes made in the fake cloud, such as `create web`.
    async fn apply(&self, plan: &PreviewedChange) -> Vec<String> {
        let reply = self.submit(plan).await.unwrap();
        let name = &plan.submission.stack.name;
        match self.server.wait_for_outcome(name, &reply).await {
            Ended::Reached(stack) => assert_eq!(stack.held, 0, "{plan:#?}"),
            other => panic!("{other:?}\n{:?}\n{plan:#?}", self.held(name).await),
        }
        self.cloud.take_effects()
    }

    /// Returns the stack's actions that are waiting for approval, each as `ACTION RESOURCE`, such
    /// as `replace web`.
    async fn held(&self, stack: &str) -> Vec<String> {
        let held = self.server.client.list_held(&StackName::new(stack)).await;
        let entry = |it: v1::HeldAction| format!("{} {}", it.action, it.resource);
        held.unwrap().into_iter().map(entry).collect()
    }
}

fn document(resources: &Value) -> Value {
    json!({"heat_template_version": "2021-04-16", "resources": resources})
}

fn submission(resources: &Value) -> Submission {
    let mut submission = up(STACK, &document(resources).to_string());
    submission.options.observe_interval_ms = Some(YEAR_MS);
    submission
}

fn options(edit: impl FnOnce(&mut PlanOptions)) -> PlanOptions {
    let mut options = PlanOptions::default();
    edit(&mut options);
    options
}

fn object(properties: Value) -> Value {
    json!({"type": "Test::Object", "properties": properties})
}

fn id_of(resource: &str) -> Value {
    json!({"get_resource": resource})
}

fn capacity_of(resource: &str) -> Value {
    json!({"get_attr": [resource, "capacity"]})
}

fn group(count: Value, member: Value) -> Value {
    json!({"type": "OS::Heat::ResourceGroup", "properties": {"count": count, "resource_def": member}})
}

/// Returns the reason code and message of a rejected request.
fn rejection<T: std::fmt::Debug>(result: Result<T, Error>) -> (String, String) {
    match result {
        Err(Error::Refused(refusal) | Error::Invalid(refusal) | Error::NotFound(refusal)) => {
            (refusal.reason, refusal.message)
        }
        other => panic!("the request should be rejected: {other:?}"),
    }
}
