//! Tests resources that adopt an existing object through a property, such as a file with
//! `overwrite: true`. An automatic rollback must never delete such an object.

use std::{fs, path::PathBuf};

use anneal_client::{Ended, PlanOptions, StackName, Submission, v1};
use serde_json::{Value, json};

use super::{Fixture, PreviewedChange, STACK, cloud::IMPOSSIBLE, object, submission};

fn with_rollback(resources: &Value) -> Submission {
    let mut submission = submission(resources);
    submission.options.on_failure = v1::OnFailure::Rollback.into();
    submission
}

fn directory(path: Value) -> Value {
    json!({"type": "Anneal::Directory", "properties": {"path": path, "adopt": true, "force": true}})
}

fn failing_after(resource: &str) -> Value {
    let mut failing = object(json!({"zone": IMPOSSIBLE}));
    failing["depends_on"] = json!(resource);
    failing
}

impl Fixture {
    /// Creates an unmanaged directory that contains the file `data`.
    fn existing_directory(&self) -> PathBuf {
        let path = self.server.path("existing");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("data"), "precious").unwrap();
        path
    }

    /// Plans and applies a failing change, and checks that the stack halts without a rollback.
    async fn assert_halts(&self, submission: Submission) -> PreviewedChange {
        let plan = self.try_plan(submission, PlanOptions::default());
        let plan = plan.await.unwrap();
        assert_eq!(plan.warnings("rollback_disabled").len(), 1, "{plan:#?}");
        let reply = self.submit(&plan).await.unwrap();
        let ended = self.server.wait_for_outcome(STACK, &reply).await;
        assert!(matches!(ended, Ended::Failed(_)), "{ended:?}");
        let stack = self.server.show(STACK).await;
        assert_eq!(stack.revision, reply.revision);
        assert_eq!(stack.options.unwrap().on_failure(), v1::OnFailure::Halt);
        plan
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_change_that_adopts_halts_even_if_resubmitted() {
    let fixture = Fixture::new().await;
    let path = fixture.existing_directory();
    let mut resources = json!({"home": directory(json!(path)), "bad": failing_after("home")});
    let plan = fixture.assert_halts(with_rollback(&resources)).await;
    assert!(plan.resources["home"].because.contains("may adopt"));

    // Submit a second failing change, which does not touch the adopted directory `home`. No
    // revision has succeeded yet, so a rollback would delete every resource, including `home`. To
    // protect the directory, the stack must again halt instead.
    resources["bad"]["properties"]["size"] = json!(2);
    fixture.assert_halts(with_rollback(&resources)).await;
    assert!(path.join("data").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_patch_that_overwrites_a_file_halts() {
    let fixture = Fixture::new().await;
    let first = with_rollback(&json!({"net": object(json!({}))}));
    fixture.converge(&first).await;
    let path = fixture.existing_directory().join("data");
    let properties = json!({"path": path, "content": "new", "overwrite": true});
    let patch = json!({"resources": {
        "file": {"type": "Anneal::File", "properties": properties},
        "bad": failing_after("file"),
    }});
    let patch = Submission::patch(StackName::new(STACK), "patch.json", patch.to_string());
    fixture.assert_halts(patch).await;
    assert!(path.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_change_halts_if_the_replacement_of_a_dependent_adopts() {
    let fixture = Fixture::new().await;
    let resources = |path: &PathBuf| {
        json!({
            "path": {"type": "OS::Heat::Value", "properties": {"value": path}},
            "home": directory(json!({"get_attr": ["path", "value"]})),
        })
    };
    let first = resources(&fixture.server.path("first"));
    fixture.converge(&submission(&first)).await;
    let path = fixture.existing_directory();
    let mut second = resources(&path);
    second["bad"] = failing_after("home");
    let plan = fixture.assert_halts(with_rollback(&second)).await;
    assert!(plan.resources["home"].because.contains("may adopt"));
    assert!(path.join("data").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn update_in_place_of_an_adopted_object_keeps_the_rollback() {
    let fixture = Fixture::new().await;
    let mut resources = json!({"home": directory(json!(fixture.existing_directory()))});
    fixture.converge(&submission(&resources)).await;
    resources["home"]["properties"]["force"] = json!(false);
    let plan = fixture.try_plan(with_rollback(&resources), PlanOptions::default());
    let plan = plan.await.unwrap();
    assert_eq!(plan.summary.warnings, []);
    fixture.apply(&plan).await;
    let options = fixture.server.show(STACK).await.options.unwrap();
    assert_eq!(options.on_failure(), v1::OnFailure::Rollback);
}
