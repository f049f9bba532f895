//! Tests import and adoption when two stacks claim the same object.

use std::fs;

use anneal_test_harness::{TEST_TIMEOUT, eventually};

use super::fixture::MultiHostFixture;

#[test]
fn crashed_create_does_not_adopt_object_of_another_stack() {
    let fixture = MultiHostFixture::new(1, &[]);
    let anneal = fixture.anneal();
    let thing = |extra: &str| {
        format!("  it: {{ type: rehearsal_thing, properties: {{ name: one{extra} }} }}\n")
    };
    fixture.declare("first", &thing(""));
    anneal.ok(&["up", "first", "-f", "first.yaml"]);
    let created = fixture.created();

    let crash_file = fixture.path("dies");
    fs::write(&crash_file, "").expect("failed to create the fault file");
    let fault = format!(
        ", fault: crash_before@create, while_file: \"{}\"",
        crash_file.display()
    );
    fixture.declare("second", &thing(&fault));
    anneal.submit(&["second", "-f", "second.yaml"]);
    let held = [created[0].as_str(), "may have existed before"];
    fixture.wait_for_output(&["stack", "events", "second"], &held);
    // The pause keeps the create from crashing again.
    anneal.ok(&["stack", "pause", "second"]);
    anneal.ok(&["resource", "resolve", "second", "it", "--absent"]);
    anneal.ok(&["stack", "delete", "second", "--wait=90s"]);
    anneal.ok(&["stack", "check", "first", "--wait"]);
    fixture.wait_for_convergence("first");
    assert_eq!(
        fixture.created(),
        created,
        "the object should still exist without being recreated"
    );
}

#[test]
fn import_rejects_object_owned_by_another_stack() {
    let fixture = MultiHostFixture::new(1, &[]);
    let anneal = fixture.anneal();
    let thing = |extra: &str| {
        format!("  it: {{ type: rehearsal_thing, properties: {{ name: one{extra} }} }}\n")
    };
    fixture.declare("first", &thing(""));
    anneal.ok(&["up", "first", "-f", "first.yaml"]);
    let created = fixture.created();

    // The create fails, so the second stack has no object of its own.
    fixture.declare("second", &thing(", fault: fail_before@create"));
    anneal.submit(&["second", "-f", "second.yaml"]);
    fixture.wait_for_output(
        &["stack", "explain", "second"],
        &["rehearsed: nothing was done"],
    );
    let import = format!("it={}", created[0]);

    // The failed create is retried in the background, and an import is refused during an attempt.
    let import_between_attempts = || {
        eventually("no attempt is in progress", TEST_TIMEOUT, || {
            match anneal.try_submit(&["second.yaml", "--import", &import]) {
                Err(error) if error.contains("is in progress") => Err(error),
                result => Ok(result),
            }
        })
    };
    let rejected = import_between_attempts().expect_err("the object has an owner");
    let held = format!("physical id {} is held by another instance", created[0]);
    assert!(rejected.contains(&held), "{rejected}");

    // An abandoned object can be imported.
    anneal.ok(&["stack", "abandon", "first", "--wait=60s"]);
    import_between_attempts().expect("the object has no owner");
    fixture.wait_for_convergence("second");
    assert_eq!(fixture.created(), created);
}

#[test]
fn orphaned_object_is_adopted_only_if_it_matches_template() {
    let fixture = MultiHostFixture::new(1, &[]);
    let declare = |value: u64| {
        let things = format!(
            "  same: {{ type: rehearsal_thing, properties: {{ name: same, value: 1 }} }}\n  other: {{ type: rehearsal_thing, properties: {{ name: other, value: {value} }} }}\n"
        );
        fixture.declare("stack", &things);
    };
    let anneal = fixture.anneal();
    let ids = || {
        ["same", "other"].map(|name| {
            let shown = anneal.json(&["resource", "show", "stack", name]);
            shown.expect("failed to show the resource")["physical_id"].clone()
        })
    };
    declare(1);
    anneal.ok(&["up", "stack.yaml"]);
    let [same, other] = ids();
    anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);

    declare(2);
    let preview = anneal
        .run(&["up", "stack.yaml", "--adopt", "--preview"])
        .out;
    assert!(
        preview.contains(same.as_str().expect("missing physical ID")),
        "{preview}"
    );
    let refused = anneal.run(&["up", "stack.yaml", "--adopt"]);
    assert!(refused.err.contains("exist for other, so"), "{refused:?}");
    anneal.ok(&["plan", "stack.yaml", "--adopt", "--out", "saved"]);
    anneal.ok(&["apply", "saved", "--yes"]);
    let now = ids();
    assert_eq!(now[0], same);
    assert_ne!(
        now[1], other,
        "an object that differs from the template should not be adopted"
    );
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (3, 0));
}

#[test]
fn object_owned_by_another_stack_is_not_adopted() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.declare(
        "stack",
        "  it: { type: rehearsal_thing, properties: { name: it } }\n",
    );
    let anneal = fixture.anneal();
    anneal.ok(&["up", "stack.yaml"]);
    anneal.submit(&["other", "-f", "stack.yaml", "--adopt"]);
    fixture.wait_for_output(&["stack", "events", "other"], &["is held by"]);
    anneal.ok(&["stack", "delete", "other", "--wait=90s"]);
    assert_eq!(fixture.deleted(), [""; 0]);
}
