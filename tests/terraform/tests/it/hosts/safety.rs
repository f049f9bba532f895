//! Provider faults and configuration changes that must not delete, forget or duplicate an object.

use std::fs;

use serde_json::json;
use tempfile::NamedTempFile;

use super::stage::Stage;

const UP: &[&str] = &["up", "stack.yaml"];
const UPDATE: &[&str] = &["stack", "update", "stack", "-f", "stack.yaml"];
const EVENTS: &[&str] = &["stack", "events", "stack"];

/// A stage whose provider behaves as the contents of the returned file say.
fn stage_with_mode(variables: &[(&str, &str)]) -> (Stage, NamedTempFile) {
    let mode = NamedTempFile::new().unwrap();
    let own = [("REHEARSAL_MODE", mode.path().to_str().unwrap())];
    (Stage::new(1, &[&own[..], variables].concat()), mode)
}

fn declare(stage: &Stage, value: u32) {
    let properties = format!("{{ name: it, value: {value} }}");
    let resource = format!("  it: {{ type: rehearsal_thing, properties: {properties} }}\n");
    stage.declare("stack", &resource);
}

fn assert_object_survived(stage: &Stage) {
    assert_eq!((stage.made().len(), stage.deleted().len()), (1, 0));
}

/// Updates an object while the provider is in `fault` mode, and again after it has recovered.
fn update_fails_without_effect(fault: &str, message: &str) {
    let (stage, mode) = stage_with_mode(&[("REHEARSAL_LEGACY", "1")]);
    declare(&stage, 1);
    stage.anneal().ok(UP);
    fs::write(&mode, fault).unwrap();
    declare(&stage, 2);
    stage.anneal().ok(UPDATE);
    stage.is_explained(EVENTS, &[message]);
    assert!(stage.updated().is_empty());

    fs::write(&mode, "").unwrap();
    stage.anneal().ok(UP);
    assert_object_survived(&stage);
    assert_eq!(stage.updated().len(), 1);
}

#[test]
fn null_plan_of_a_legacy_provider_does_not_delete_the_object() {
    update_fails_without_effect("null_plan", "returned no plan");
}

#[test]
fn deferred_read_does_not_mean_that_the_object_is_gone() {
    update_fails_without_effect("defer_read", "deferred the refresh");
}

#[test]
fn null_upgraded_state_does_not_mean_that_the_object_is_gone() {
    update_fails_without_effect("null_upgrade", "cannot upgrade the stored state");
}

/// Starts to adopt an abandoned object into the stack `other`, and waits until the import is rejected.
fn adopt_with_rejected_credentials(variables: &[(&str, &str)]) -> (Stage, NamedTempFile) {
    let (stage, mode) = stage_with_mode(variables);
    let anneal = stage.anneal();
    declare(&stage, 1);
    anneal.ok(UP);
    anneal.ok(&["stack", "abandon", "stack"]);
    fs::write(&mode, "reject_import").unwrap();
    anneal.ok(&["stack", "create", "other", "-f", "stack.yaml", "--adopt"]);
    stage.is_explained(&["stack", "events", "other"], &["ExpiredToken"]);
    (stage, mode)
}

#[test]
fn adoption_by_identity_is_retried_after_rejected_credentials() {
    let (stage, mode) = adopt_with_rejected_credentials(&[]);
    fs::write(&mode, "").unwrap();
    stage.converges("other");
    assert_object_survived(&stage);
}

#[test]
fn adoption_by_name_creates_no_duplicate_while_credentials_are_rejected() {
    let (stage, _mode) = adopt_with_rejected_credentials(&[("REHEARSAL_IDENTITY", "name")]);
    assert_object_survived(&stage);
}

#[test]
fn object_with_the_same_name_in_another_account_is_not_updated_or_deleted() {
    let (stage, mode) = stage_with_mode(&[]);
    let anneal = stage.anneal();
    fs::write(&mode, "account=111").unwrap();
    // The update stores the ARN, which this provider reports only in a refresh.
    for value in [1, 2] {
        declare(&stage, value);
        anneal.ok(UP);
    }
    fs::write(&mode, "account=222").unwrap();
    declare(&stage, 3);
    anneal.ok(UPDATE);
    stage.is_explained(EVENTS, &["belongs to account 111"]);
    fs::write(&mode, "account=333").unwrap();
    anneal.ok(&["stack", "delete", "stack"]);
    stage.is_explained(EVENTS, &["an object of account 333"]);
    assert_object_survived(&stage);
    assert_eq!(stage.updated().len(), 1);

    fs::write(&mode, "account=111").unwrap();
    anneal.ok(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(stage.deleted().len(), 1);
}

#[test]
fn naming_the_region_of_a_drifted_object_does_not_replace_it() {
    let stage = Stage::new(1, &[]);
    declare(&stage, 1);
    stage.anneal().ok(UP);
    stage.by_hand("change", &json!({ "id": stage.made()[0], "value": 7 }));
    let file = stage.cluster.dir().join("stack.yaml");
    let template = fs::read_to_string(&file).unwrap();
    fs::write(
        file,
        template.replace("config: {", "config: { region: west,"),
    )
    .unwrap();
    stage.anneal().ok(UP);
    assert_object_survived(&stage);
}

#[test]
fn mistyped_hidden_region_does_not_delete_the_object() {
    let stage = Stage::new(1, &[]);
    let anneal = stage.anneal();
    let resource = "  it: { type: rehearsal_thing, properties: { name: it } }\n";
    stage.declare_in_region("stack", resource);
    anneal.ok(&[UP, &["-p", "where=west"]].concat());
    anneal.ok(&[UPDATE, &["-p", "where=nowhere", "--wait"]].concat());
    anneal.ok(&["stack", "check", "stack"]);
    stage.is_explained(EVENTS, &["unknown region"]);
    assert_object_survived(&stage);
}
