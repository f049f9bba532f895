//! Tests for applies that fail or return inconsistent results, and for states written by newer
//! provider versions.

use std::fs;

use anneal_test_harness::{TEST_TIMEOUT, eventually};
use anneal_test_support::write_executable;

use super::fixture::{MultiHostFixture, install};

const LEGACY: &[(&str, &str)] = &[("REHEARSAL_LEGACY", "1")];
const UP: &[&str] = &["up", "stack.yaml"];
const INCONSISTENT: &str = "inconsistent result after apply for rehearsal_thing: ";

impl MultiHostFixture {
    /// Declares a stack with a single object whose operations fail with `fault`. The fault is
    /// inactive until the test calls `enable_fault`.
    ///
    /// `properties` holds additional properties. Note that a refresh cannot read the `comment`
    /// property back from the cloud.
    fn declare_faulty(&self, fault: &str, properties: &str) {
        let file = self.path("fault");
        let file = file.display();
        let properties = format!("name: it, fault: {fault}, while_file: \"{file}\", {properties}");
        let resource =
            format!("  it: {{ type: rehearsal_thing, properties: {{ {properties} }} }}\n");
        self.declare("stack", &resource);
    }

    fn enable_fault(&self) {
        fs::write(self.path("fault"), "").unwrap();
    }

    fn disable_fault(&self) {
        fs::remove_file(self.path("fault")).unwrap();
    }

    fn up_fails_with(&self, message: &str) {
        let up = self.anneal().run(UP);
        assert_eq!(up.code, 3, "{up:?}");
        assert!(up.err.contains(message), "{up:?}");
    }

    /// Returns how many objects were created and how many were deleted.
    fn created_and_deleted(&self) -> (usize, usize) {
        (self.created().len(), self.deleted().len())
    }

    /// Waits until `count` attempts on the resource have failed.
    fn wait_for_attempts(&self, count: usize) {
        eventually("attempts have failed", TEST_TIMEOUT, || {
            let events = self
                .anneal()
                .run(&["stack", "events", "stack", "-o", "json"])
                .out;
            let failed = events.matches("upload failed").count();
            (failed >= count).then_some(()).ok_or(events)
        });
    }
}

#[test]
fn failed_update_stays_failed_until_it_is_applied() {
    let mut fixture = MultiHostFixture::new(1, LEGACY);
    fixture.declare_faulty("fail_with_plan", "comment: old");
    fixture.anneal().ok(UP);
    fixture.enable_fault();
    fixture.declare_faulty("fail_with_plan", "comment: new");
    fixture.anneal().submit(&["stack.yaml"]);
    fixture.wait_for_attempts(2);
    let shown = fixture.anneal().json(&["resource", "show", "stack", "it"]);
    assert_eq!(shown.unwrap()["attributes"]["comment"], "old");

    fixture.cluster.members[0].kill();
    fixture.disable_fault();
    fixture.cluster.members[0].restart();
    fixture.wait_for_convergence("stack");
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 1));
}

#[test]
fn reverting_a_failed_update_writes_the_old_value_again() {
    let fixture = MultiHostFixture::new(1, LEGACY);
    fixture.declare_faulty("fail_with_plan", "comment: old");
    fixture.anneal().ok(UP);
    fixture.enable_fault();
    fixture.declare_faulty("fail_with_plan", "comment: new");
    fixture.anneal().submit(&["stack.yaml"]);
    fixture.wait_for_attempts(1);
    fixture.declare_faulty("fail_with_plan", "comment: old");
    fixture.anneal().submit(&["stack.yaml"]);
    fixture.wait_for_attempts(2);
    fixture.disable_fault();
    fixture.wait_for_convergence("stack");
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 1));
}

#[test]
fn failed_update_that_a_refresh_confirms_is_not_repeated() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.declare_faulty("fail_after", "value: 1");
    fixture.anneal().ok(UP);
    fixture.enable_fault();
    fixture.declare_faulty("fail_after", "value: 2");
    fixture.anneal().ok(UP);
    assert_eq!(fixture.updated().len(), 1);
}

#[test]
fn result_of_an_update_that_outlives_its_engine_is_kept() {
    let mut fixture = MultiHostFixture::new(1, &[]);
    fixture.declare_faulty("hang", "comment: old");
    fixture.anneal().ok(UP);
    fixture.enable_fault();
    fixture.declare_faulty("hang", "comment: new");
    fixture.anneal().submit(&["stack.yaml"]);
    eventually("the update takes effect", TEST_TIMEOUT, || {
        fixture
            .updated()
            .pop()
            .ok_or_else(|| "no update".to_owned())
    });
    fixture.cluster.members[0].kill();
    fixture.disable_fault();
    fixture.cluster.members[0].restart();
    fixture.wait_for_convergence("stack");
    assert_eq!(fixture.updated().len(), 1);
}

#[test]
fn update_that_cannot_be_repeated_fails_until_the_next_submission() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.declare_faulty("crash_after@update", "value: 1");
    fixture.anneal().ok(UP);
    fixture.enable_fault();
    fixture.declare_faulty("crash_after@update", "value: 2");
    fixture.up_fails_with("could not be repeated");
    let updates = fixture.updated().len();
    fixture.anneal().ok(UP);
    assert!(updates > 1 && fixture.updated().len() == updates);
}

#[test]
fn inconsistent_create_keeps_the_object_until_the_operator_marks_it() {
    for (variables, fault) in [(&[][..], "inconsistent"), (LEGACY, "leave_unknown")] {
        let fixture = MultiHostFixture::new(1, variables);
        fixture.enable_fault();
        fixture.declare_faulty(fault, "value: 1");
        fixture.up_fails_with(INCONSISTENT);
        fixture.anneal().ok(&["resource", "retry", "stack", "it"]);
        fixture.up_fails_with("anneal resource mark");
        assert_eq!(fixture.created_and_deleted(), (1, 0));

        fixture.disable_fault();
        for verb in ["mark", "retry"] {
            fixture.anneal().ok(&["resource", verb, "stack", "it"]);
        }
        fixture.wait_for_convergence("stack");
        assert_eq!(fixture.created_and_deleted(), (2, 1));
    }
}

#[test]
fn object_of_an_inconsistent_create_is_replaced_once_per_change_and_can_be_deleted() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.enable_fault();
    for value in [1, 2, 2] {
        fixture.declare_faulty("inconsistent", &format!("value: {value}"));
        fixture.up_fails_with(INCONSISTENT);
    }
    assert_eq!(fixture.created_and_deleted(), (2, 1));
    let delete = ["stack", "delete", "stack", "--wait=90s"];
    fixture.anneal().ok(&delete);
    assert_eq!(fixture.created_and_deleted(), (2, 2));
}

#[test]
fn inconsistent_successor_does_not_delete_its_predecessor() {
    let fixture = MultiHostFixture::new(1, &[]);
    let declare = |properties: &str| {
        let policy = "replacement_policy: create_first";
        let properties = format!("properties: {{ name: it, {properties} }}");
        let resource = format!("  it: {{ type: rehearsal_thing, {policy}, {properties} }}\n");
        fixture.declare("stack", &resource);
    };
    declare("place: here");
    fixture.anneal().ok(UP);
    declare("place: there, fault: inconsistent");
    fixture.up_fails_with(INCONSISTENT);
    assert_eq!(fixture.created_and_deleted(), (2, 0));
}

#[test]
fn retry_of_a_failed_update_does_not_replace_the_object() {
    let fixture = MultiHostFixture::new(1, &[]);
    let fault = "fail_with_partial_state@update";
    fixture.declare_faulty(fault, "secret: hush-hush, value: 1");
    fixture.anneal().ok(UP);
    fixture.enable_fault();
    fixture.declare_faulty(fault, "secret: hush-hush, value: 2");
    fixture.up_fails_with("the provider now plans a replacement");
    assert_eq!(fixture.created_and_deleted(), (1, 0));
}

#[test]
fn create_without_a_state_is_not_repeated_when_no_object_is_found() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.enable_fault();
    fixture.declare_faulty("ignore@create", "value: 1");
    let anneal = fixture.anneal();
    anneal.submit(&["stack", "-f", "stack.yaml"]);
    fixture.wait_for_output(&["stack", "explain", "stack"], &["resource resolve"]);
    fixture.disable_fault();
    anneal.ok(&["resource", "resolve", "stack", "it", "--absent"]);
    fixture.wait_for_convergence("stack");
    assert_eq!(fixture.created_and_deleted(), (1, 0));
}

#[test]
fn inconsistent_update_fails_and_keeps_the_object() {
    for (variables, fault, message) in [
        (&[][..], "inconsistent", "\"another\""),
        (LEGACY, "leave_unknown", "comment is still unknown"),
        (LEGACY, "return_null", "returned no state"),
    ] {
        let fixture = MultiHostFixture::new(1, variables);
        fixture.declare_faulty(fault, "value: 1");
        fixture.anneal().ok(UP);
        fixture.enable_fault();
        fixture.declare_faulty(fault, "value: 2");
        fixture.up_fails_with(message);
        fixture.disable_fault();
        fixture.anneal().ok(UP);
        assert_eq!((fixture.created().len(), fixture.deleted().len()), (1, 0));
    }
}

#[test]
fn legacy_sdk_may_deviate_from_its_plan() {
    let fixture = MultiHostFixture::new(1, LEGACY);
    fixture.enable_fault();
    fixture.declare_faulty("inconsistent", "value: 1");
    fixture.anneal().ok(UP);
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (1, 0));
}

#[test]
fn object_of_a_create_without_a_state_is_held_and_can_be_resolved_as_tainted() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.enable_fault();
    fixture.declare_faulty("return_null@create", "value: 1");
    fixture.up_fails_with("anneal stack resolve stack");
    let (anneal, id) = (fixture.anneal(), fixture.created().remove(0));
    let held = anneal.ok(&["stack", "resolve", "stack"]).out;
    assert!(held.contains(&format!("candidate: {id}")), "{held}");

    fixture.disable_fault();
    let answer = format!("it={id}");
    let resolved = anneal.run(&["stack", "resolve", "stack", "--tainted", &answer, "--wait"]);
    assert_eq!(resolved.code, 3, "{resolved:?}");
    assert_eq!(fixture.created_and_deleted(), (1, 0));
    anneal.ok(&["apply", "stack.yaml", "--yes"]);
    assert_eq!(fixture.created_and_deleted(), (2, 1));
}

#[test]
fn delete_that_returns_a_state_does_not_forget_the_object() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.enable_fault();
    fixture.declare_faulty("ignore@delete", "value: 1");
    fixture.anneal().ok(UP);
    fixture.anneal().ok(&["stack", "delete", "stack"]);
    fixture.wait_for_output(
        &["stack", "events", "stack"],
        &["deleted object still exists"],
    );
    fixture.disable_fault();
    eventually("the object is deleted", TEST_TIMEOUT, || {
        fixture
            .deleted()
            .pop()
            .ok_or_else(|| "no delete".to_owned())
    });
}

#[test]
fn rejected_delete_fails_the_stack_and_can_be_retried() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.enable_fault();
    fixture.declare_faulty("fail_before@delete", "value: 1");
    let anneal = fixture.anneal();
    anneal.ok(UP);
    let delete = anneal.run(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(delete.code, 3, "{delete:?}");
    assert!(delete.err.contains("nothing was done"), "{delete:?}");
    assert_eq!(fixture.created_and_deleted(), (1, 0));

    fixture.disable_fault();
    anneal.ok(&["resource", "retry", "stack", "it"]);
    eventually("the object is deleted", TEST_TIMEOUT, || {
        let deleted = fixture.deleted().pop();
        deleted.ok_or_else(|| "no delete".to_owned())
    });
}

#[test]
fn object_is_not_deleted_for_a_successor_that_cannot_be_planned() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.declare_faulty("none", "place: here");
    fixture.anneal().ok(UP);
    fixture.declare_faulty("reject_create", "place: there");
    fixture.anneal().submit(&["stack.yaml"]);
    fixture.wait_for_output(
        &["stack", "explain", "stack"],
        &["cannot plan a new object"],
    );
    assert!(fixture.deleted().is_empty());
}

#[test]
fn older_provider_never_gets_the_state_of_a_newer_schema() {
    let fixture = MultiHostFixture::new(1, &[]);
    let newer = install(&fixture.plugins(0), "1.1.0");
    let provider = fs::read_link(&newer).unwrap();
    fs::remove_file(&newer).unwrap();
    let script = format!(
        "#!/bin/sh\nREHEARSAL_SCHEMA_VERSION=2 exec '{}'\n",
        provider.display()
    );
    write_executable(&newer, script.as_bytes());
    let declare = |version: &str, value: u32| {
        fixture.declare_faulty("none", &format!("value: {value}"));
        let file = fixture.cluster.dir().join("stack.yaml");
        let template = fs::read_to_string(&file).unwrap();
        fs::write(file, template.replace("~> 1.0", version)).unwrap();
    };
    declare("1.1.0", 1);
    fixture.anneal().ok(UP);
    declare("1.0.0", 2);
    fixture.up_fails_with("written by a newer provider version");
    assert!(fixture.updated().is_empty());
    declare("1.1.0", 2);
    fixture.anneal().ok(UP);
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 1));
}
