//! Tests provider calls that keep running after their engine dies. Only the host that started such
//! a call knows its result.

use std::fs;

use anneal_test_harness::{TEST_TIMEOUT, eventually};

use super::fixture::{MultiHostFixture, host};

const SLOW: &[&str] = &["resource", "explain", "stack", "slow"];

#[test]
fn lost_create_is_resumed_on_original_host() {
    let mut fixture = MultiHostFixture::new(3, &[]);
    let wait = fixture.path("wait");
    let lost = fixture.start_blocked_create(&wait);
    fixture.cluster.members[lost].kill();

    // Only the host that started the create knows its outcome. Until the takeover, the resource
    // waits for that host, even though the other two hosts can reach the cloud.
    fixture.wait_for_output(SLOW, &[&host(lost), "takes over"]);
    fs::remove_file(&wait).expect("failed to remove the wait file");
    fixture.cluster.members[lost].restart();
    fixture.wait_for_convergence("stack");
    assert_eq!(fixture.created().len(), 1);
}

/// Permanently removes a host while it is creating the stack's only resource. The create still
/// takes effect.
fn lose_host_during_create(fixture: &mut MultiHostFixture) {
    let wait = fixture.path("wait");
    let lost = fixture.start_blocked_create(&wait);
    fixture.cluster.members[lost].kill();
    fs::remove_file(&wait).expect("failed to remove the wait file");
    eventually("the object is created", TEST_TIMEOUT, || {
        let created = fixture.created().len();
        (created == 1)
            .then_some(())
            .ok_or_else(|| format!("{created} objects created"))
    });
    let host = host(lost);
    fixture.wait_for_output(SLOW, &[&host]);
    fixture.anneal().ok(&["engine", "forget", &host]);
}

#[test]
fn object_of_lost_host_is_replaced_by_the_next_submission() {
    let mut fixture = MultiHostFixture::new(3, &[]);
    lose_host_during_create(&mut fixture);
    fixture.wait_for_output(&["stack", "show", "stack"], &["failed: slow"]);
    let lost = fixture.created();
    fixture.wait_for_output(&["resource", "show", "stack", "slow"], &[&lost[0]]);
    assert_eq!((lost.len(), fixture.deleted().len()), (1, 0));

    fixture.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!((fixture.created().len(), fixture.deleted()), (2, lost));
}

#[test]
fn unidentifiable_object_waits_for_operator_to_resolve() {
    let mut fixture = MultiHostFixture::new(3, &[("REHEARSAL_IDENTITY", "listed")]);
    lose_host_during_create(&mut fixture);
    let advice = [
        "anneal resource resolve stack slow --absent",
        "anneal stack resolve stack",
    ];
    fixture.wait_for_output(SLOW, &advice);
    fixture.wait_for_output(&["stack", "explain", "stack"], &advice);
    let (anneal, created) = (fixture.anneal(), fixture.created());
    let held = anneal.json(&["stack", "resolve", "stack"]).unwrap();
    assert_eq!(held[0]["resource"], "slow");
    assert_eq!(held[0]["candidates"], serde_json::json!(created));

    let mistyped = anneal.run(&["stack", "resolve", "stack", "--present", "slow=other"]);
    assert!(
        mistyped.err.contains("nothing was resolved"),
        "{mistyped:?}"
    );
    let answer = format!("slow={}", created[0]);
    anneal.ok(&["stack", "resolve", "stack", "--present", &answer, "--wait"]);
    anneal.ok(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(fixture.created(), fixture.deleted());
}

#[test]
fn call_records_are_removed_once_results_are_committed() {
    let mut fixture = MultiHostFixture::new(1, &[]);
    let calls = fixture.host_dir(0).join("terraform/calls");
    let record_count = || fs::read_dir(&calls).map_or(0, Iterator::count);
    fixture.declare(
        "stack",
        "  one: { type: rehearsal_thing, properties: { name: one } }\n  two: { type: rehearsal_thing, properties: { name: two, fault: fail_after@create } }\n",
    );
    let anneal = fixture.anneal();
    anneal.submit(&["stack", "-f", "stack.yaml"]);
    fixture.wait_for_output(&["stack", "explain", "stack"], &["it was done"]);
    // Anneal records each provider call in a file, and the failed call's file is still present.
    // This test needs the file to be left over. Abandon the stack, because a retry would remove the
    // file.
    anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);
    fixture.cluster.members[0].kill();
    fixture.cluster.members[0].restart();
    eventually(
        "all call records are removed",
        TEST_TIMEOUT,
        || match record_count() {
            0 => Ok(()),
            record_count => Err(format!("{record_count} records remain")),
        },
    );
}

/// Checks that a refresh finds that the stack's only object must be replaced, and that the
/// replacement waits for approval. Then approves the replacement.
fn approve_move_to_new_region(fixture: &MultiHostFixture) {
    let anneal = fixture.anneal();
    let checked = anneal.run(&["stack", "check", "stack", "--wait"]);
    assert!(checked.err.contains("needs approval"), "{checked:?}");
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (1, 0));
    anneal.ok(&["stack", "approve", "stack", "--yes"]);
}

#[test]
fn hidden_region_cannot_change_until_a_lost_create_is_recovered() {
    let mut fixture = MultiHostFixture::new(1, &[]);
    let wait = fixture.path("wait");
    fs::write(&wait, "").expect("failed to create the wait file");
    fixture.declare_in_region(
        "stack",
        &format!(
            "  slow:\n    type: rehearsal_thing\n    properties: {{ name: slow, fault: wait@create, while_file: \"{}\" }}\n",
            wait.display()
        ),
    );
    let anneal = fixture.anneal();
    anneal.submit(&["stack.yaml", "-p", "where=west"]);
    fixture.wait_for_call_record();
    fixture.cluster.members[0].kill();
    fixture.cluster.members[0].restart();
    let update = ["up", "stack.yaml", "-p", "where=east", "--no-refresh"];
    let refused = anneal.run(&update);
    assert!(refused.err.contains("has not finished"), "{refused:?}");
    fs::remove_file(&wait).expect("failed to remove the wait file");
    fixture.wait_for_convergence("stack");
    anneal.ok(&update);
    approve_move_to_new_region(&fixture);
    eventually(
        "the object is replaced in the new region",
        TEST_TIMEOUT,
        || {
            let (created, deleted) = (fixture.created().len(), fixture.deleted().len());
            ((created, deleted) == (2, 1))
                .then_some(())
                .ok_or_else(|| format!("{created} objects created, {deleted} deleted"))
        },
    );
    fixture.wait_for_convergence("stack");
}

#[test]
fn changing_hidden_region_moves_objects_after_approval() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.declare_in_region(
        "stack",
        "  it: { type: rehearsal_thing, properties: { name: it } }\n",
    );
    let anneal = fixture.anneal();
    anneal.ok(&["up", "stack.yaml", "-p", "where=west"]);
    let update = ["up", "stack.yaml", "--no-refresh"];
    anneal.ok(&[&update[..], &["-p", "where=west"]].concat());
    anneal.ok(&["stack", "check", "stack", "--wait"]);
    assert_eq!(fixture.created().len(), 1);
    anneal.ok(&[&update[..], &["-p", "where=east"]].concat());
    approve_move_to_new_region(&fixture);
    eventually(
        "the object is created in the new region",
        TEST_TIMEOUT,
        || {
            let created = fixture.created().len();
            (created == 2)
                .then_some(())
                .ok_or_else(|| format!("{created} objects created"))
        },
    );
    fixture.wait_for_convergence("stack");
}
