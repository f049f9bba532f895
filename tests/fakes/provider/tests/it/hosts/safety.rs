//! Tests that provider faults and configuration changes never cause an object to be deleted,
//! forgotten or duplicated.

use std::fs;

use serde_json::json;
use tempfile::NamedTempFile;

use super::fixture::MultiHostFixture;

const UP: &[&str] = &["up", "stack.yaml"];

const EVENTS: &[&str] = &["stack", "events", "stack"];

/// Creates a fixture whose provider reads its fault mode from the returned file.
fn fixture_with_mode(variables: &[(&str, &str)]) -> (MultiHostFixture, NamedTempFile) {
    let mode = NamedTempFile::new().unwrap();
    let own = [("REHEARSAL_MODE", mode.path().to_str().unwrap())];
    (
        MultiHostFixture::new(1, &[&own[..], variables].concat()),
        mode,
    )
}

fn declare(fixture: &MultiHostFixture, value: u32) {
    let properties = format!("{{ name: it, value: {value} }}");
    let resource = format!("  it: {{ type: rehearsal_thing, properties: {properties} }}\n");
    fixture.declare("stack", &resource);
}

fn assert_object_survived(fixture: &MultiHostFixture) {
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (1, 0));
}

/// Enables the provider fault `fault`, and checks that an update fails with `message` and leaves
/// the object unchanged. Then disables the fault and checks that the update succeeds.
fn update_fails_without_effect(fault: &str, message: &str) {
    let (fixture, mode) = fixture_with_mode(&[("REHEARSAL_LEGACY", "1")]);
    declare(&fixture, 1);
    fixture.anneal().ok(UP);
    fs::write(&mode, fault).unwrap();
    declare(&fixture, 2);
    fixture.anneal().submit(&["stack.yaml"]);
    fixture.wait_for_output(EVENTS, &[message]);
    assert!(fixture.updated().is_empty());

    fs::write(&mode, "").unwrap();
    fixture.anneal().ok(UP);
    assert_object_survived(&fixture);
    assert_eq!(fixture.updated().len(), 1);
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

/// Sets up an adoption that fails because the provider's credentials have expired.
///
/// Creates an object and abandons its stack, which leaves the object unmanaged. The stack `other`
/// then tries to adopt the object. Returns once the provider has rejected the import with
/// `ExpiredToken`.
fn adopt_with_rejected_credentials(
    variables: &[(&str, &str)],
) -> (MultiHostFixture, NamedTempFile) {
    let (fixture, mode) = fixture_with_mode(variables);
    let anneal = fixture.anneal();
    declare(&fixture, 1);
    anneal.ok(UP);
    anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);
    fs::write(&mode, "reject_import").unwrap();
    let plan = anneal
        .json(&["plan", "stack.yaml", "--stack", "other", "--adopt"])
        .unwrap();
    let id = plan["plan_id"].as_str().unwrap();
    anneal.submit(&["other", "-f", "stack.yaml", "--adopt", "--plan", id]);
    fixture.wait_for_output(&["stack", "events", "other"], &["ExpiredToken"]);
    (fixture, mode)
}

#[test]
fn adoption_by_identity_is_retried_after_rejected_credentials() {
    let (fixture, mode) = adopt_with_rejected_credentials(&[]);
    fs::write(&mode, "").unwrap();
    fixture.wait_for_convergence("other");
    assert_object_survived(&fixture);
}

#[test]
fn adoption_by_name_creates_no_duplicate_while_credentials_are_rejected() {
    let (fixture, _mode) = adopt_with_rejected_credentials(&[("REHEARSAL_IDENTITY", "name")]);
    assert_object_survived(&fixture);
}

#[test]
fn object_with_the_same_name_in_another_account_is_not_updated_or_deleted() {
    let (fixture, mode) = fixture_with_mode(&[]);
    let anneal = fixture.anneal();
    fs::write(&mode, "account=111").unwrap();
    // Anneal learns the object's account from its ARN, which the test provider returns only on a
    // refresh. A create does not refresh the object but an update does, so perform both.
    for value in [1, 2] {
        declare(&fixture, value);
        anneal.ok(UP);
    }
    fs::write(&mode, "account=222").unwrap();
    declare(&fixture, 3);
    anneal.submit(&["stack.yaml"]);
    fixture.wait_for_output(EVENTS, &["belongs to account 111"]);
    fs::write(&mode, "account=333").unwrap();
    anneal.ok(&["stack", "delete", "stack"]);
    fixture.wait_for_output(EVENTS, &["an object of account 333"]);
    assert_object_survived(&fixture);
    assert_eq!(fixture.updated().len(), 1);

    fs::write(&mode, "account=111").unwrap();
    anneal.ok(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(fixture.deleted().len(), 1);
}

#[test]
fn naming_the_region_of_a_drifted_object_does_not_replace_it() {
    let fixture = MultiHostFixture::new(1, &[]);
    declare(&fixture, 1);
    fixture.anneal().ok(UP);
    fixture.modify_out_of_band("change", &json!({ "id": fixture.created()[0], "value": 7 }));
    let file = fixture.cluster.dir().join("stack.yaml");
    let template = fs::read_to_string(&file).unwrap();
    fs::write(
        file,
        template.replace("config: {", "config: { region: west,"),
    )
    .unwrap();
    fixture.anneal().ok(UP);
    assert_object_survived(&fixture);
}

#[test]
fn mistyped_hidden_region_does_not_delete_the_object() {
    let fixture = MultiHostFixture::new(1, &[]);
    let anneal = fixture.anneal();
    let resource = "  it: { type: rehearsal_thing, properties: { name: it } }\n";
    fixture.declare_in_region("stack", resource);
    anneal.ok(&[UP, &["-p", "where=west"]].concat());
    anneal.ok(&[UP, &["-p", "where=nowhere", "--no-refresh"]].concat());
    anneal.ok(&["stack", "check", "stack"]);
    fixture.wait_for_output(EVENTS, &["unknown region"]);
    assert_object_survived(&fixture);
}
