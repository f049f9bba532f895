//! Tests the steps of a move from Anneal to Heat.

use anneal_client::{StackName, Submission, SubmitOptions};
use serde_json::{Value, json};

use crate::fixture::{Fixture, outages, recorded};

const NAME: &str = "app";
const TEMPLATE: &str = "
heat_template_version: 2021-04-16
resources:
  secrets:
    type: OS::Heat::ResourceGroup
    properties: {count: 2, resource_def: {type: OS::Heat::RandomString}}
  config: {type: OS::Heat::SoftwareConfig, properties: {config: reboot}}
  setup:
    type: OS::Heat::SoftwareDeployment
    properties: {config: {get_resource: config}, server: s-1, signal_transport: NO_SIGNAL}
outputs:
  secrets: {value: {get_attr: [secrets, value]}}
";

/// Creates the stack in Anneal, and returns its outputs.
async fn create(fixture: &Fixture) -> Value {
    let up = Submission::up(StackName::new(NAME), "app.yaml", TEMPLATE);
    fixture.converge(&up, &SubmitOptions::default()).await;
    fixture.outputs(NAME).await
}

fn assert_adopted(fixture: &Fixture, outputs: &Value) {
    let heat = fixture.heat.state();
    let resources = &heat.stacks[NAME].export["resources"];
    let secret = &resources["secrets"]["resources"]["1"]["resource_data"];
    assert_eq!(secret["value"], outputs["secrets"][1]);
    let object = |collection: &str, id: &Value| {
        &heat.objects[&format!("{collection}/{}", id.as_str().unwrap())]
    };
    let config = object("software_configs", &resources["config"]["resource_id"]);
    assert_eq!(config["config"], "reboot");
    let deployment = object("software_deployments", &resources["setup"]["resource_id"]);
    assert_eq!(deployment["server_id"], "s-1");
    // The software deployment registered in Heat must refer to an empty config, not to the `reboot`
    // script. Otherwise, the agent on the server would run the script again.
    assert_eq!(
        object("software_configs", &deployment["config_id"])["config"],
        ""
    );
    assert!(!fixture.backup_file(NAME).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn second_run_finishes_an_export_that_was_interrupted_at_any_request() {
    let fixture = Fixture::start().await;
    for outage in outages() {
        let outputs = create(&fixture).await;
        fixture.heat.state().outage = Some(outage);
        let was_interrupted = fixture.export(NAME).await.is_err();
        fixture.assert_safe(NAME).await;
        fixture.heat.state().outage = None;
        fixture.export(NAME).await.unwrap();
        assert_adopted(&fixture, &outputs);
        if !was_interrupted {
            assert!(outage.after > 10);
            fixture.import(NAME).await.unwrap();
            assert_eq!(fixture.outputs(NAME).await, outputs);
            break;
        }
        fixture.heat.state().stacks.clear();
    }
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_returns_to_anneal_if_heat_fails_to_adopt_it() {
    let fixture = Fixture::start().await;
    let outputs = create(&fixture).await;
    fixture.heat.state().fails_adoption = true;
    let error = fixture.export(NAME).await.unwrap_err().to_string();
    assert!(
        error.contains("failed to adopt app: out of luck"),
        "{error}"
    );
    assert!(!fixture.heat.has(NAME) && !fixture.backup_file(NAME).exists());
    assert_eq!(fixture.outputs(NAME).await, outputs);
    assert_eq!(fixture.planned_changes(NAME).await, []);
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_export_does_not_reclaim_a_stack_that_heat_has_adopted_and_updated() {
    let fixture = Fixture::start().await;
    create(&fixture).await;
    fixture.heat.state().loses_adoption_response = true;
    fixture.export(NAME).await.unwrap_err();
    {
        let mut heat = fixture.heat.state();
        let stack = heat.stacks.get_mut(NAME).unwrap();
        stack.status = "UPDATE_COMPLETE";
        stack.export["template"]["description"] = "edited in Heat".into();
    }
    let error = fixture.export(NAME).await.unwrap_err().to_string();
    assert!(error.contains("may manage the same objects"), "{error}");
    assert!(fixture.heat.has(NAME) && !fixture.has(NAME).await);
    assert!(fixture.backup_file(NAME).exists());
    fixture.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_that_heat_cannot_adopt_block_the_export() {
    let fixture = Fixture::start().await;
    fixture.heat.add("secrets", &recorded("secrets").0);
    fixture.import("secrets").await.unwrap();
    let plan = fixture.migration().await.plan_export("secrets").await;
    let blockers = plan.unwrap().blockers.into_iter();
    let blocked: Value = blockers.map(|it| json!(it.split(':').next())).collect();
    assert_eq!(blocked, json!(["chain", "group", "scaled"]));
    fixture.export("secrets").await.unwrap_err();
    assert!(fixture.has("secrets").await && !fixture.heat.has("secrets"));
    fixture.stop().await;
}
