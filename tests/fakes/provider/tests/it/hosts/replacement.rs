//! Tests that provider plans determine which objects are replaced, and in which order.

use std::fs;

use anneal_test_harness::{TEST_TIMEOUT, eventually};

use super::fixture::MultiHostFixture;

/// Declares `net` and four dependents that react differently when a new `place` replaces `net`.
///
/// `sub` is replaced, because its immutable `place` holds the id of `net`. `box` holds the id of
/// `sub`, so it is replaced too. `log` holds the id in the mutable `refs`, so it is updated in
/// place. `data` uses only the name of `net`, so it does not change.
fn declare(fixture: &MultiHostFixture, place: &str, box_options: &str) {
    let things = format!(
        "  net: {{ type: rehearsal_thing, properties: {{ name: net, place: {place} }} }}
  sub: {{ type: rehearsal_thing, properties: {{ name: sub, place: {{ get_resource: net }} }} }}
  box: {{ type: rehearsal_thing, {box_options} properties: {{ name: box, place: {{ get_resource: sub }} }} }}
  log: {{ type: rehearsal_thing, properties: {{ name: log, refs: [{{ get_resource: net }}] }} }}
  data: {{ type: rehearsal_thing, properties: {{ name: data, place: {{ get_attr: [net, name] }} }} }}
"
    );
    fixture.declare("stack", &things);
}

/// Creates the stack, then writes a template that replaces `net`. Returns the IDs of `box`, `sub`
/// and `net`, in deletion order.
fn prepare_replacement(fixture: &MultiHostFixture, box_options: &str) -> [String; 3] {
    declare(fixture, "here", box_options);
    fixture.anneal().ok(&["up", "stack.yaml"]);
    declare(fixture, "there", box_options);
    ["box", "sub", "net"].map(|name| {
        let shown = fixture.anneal().json(&["resource", "show", "stack", name]);
        let shown = shown.expect("failed to show the resource");
        shown["physical_id"]
            .as_str()
            .expect("missing physical ID")
            .to_owned()
    })
}

#[test]
fn replaced_dependents_are_deleted_first_and_others_are_kept() {
    let fixture = MultiHostFixture::new(1, &[]);
    let deletion_order = prepare_replacement(&fixture, "");
    let shown = fixture.anneal().ok(&["up", "stack.yaml", "--preview"]).out;
    assert!(shown.contains("3 will be replaced"), "{shown}");
    fixture.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!(fixture.deleted(), deletion_order);
    assert_eq!(fixture.created().len(), 5 + 3);
}

#[test]
fn unchanged_attribute_does_not_replace_dependents_during_replacement() {
    let fixture = MultiHostFixture::new(1, &[]);
    let wait = fixture.path("wait");
    let update = |one: &str, two: &str| {
        let things = format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one, place: {one}, fault: wait@create, while_file: {wait:?} }} }}
  two: {{ type: rehearsal_thing, properties: {{ name: two, place: {two}, secret: hush-hush }} }}
  user: {{ type: rehearsal_thing, properties: {{ name: user, place: {{ get_attr: [one, name] }}, refs: [{{ get_resource: two }}] }} }}
  keeper: {{ type: rehearsal_thing, properties: {{ name: keeper, place: {{ get_attr: [two, secret] }} }} }}
"
        );
        fixture.declare("stack", &things);
        fixture.anneal().submit(&["stack.yaml"]);
    };
    update("here", "here");
    fixture.wait_for_convergence("stack");
    fs::write(&wait, "").expect("failed to create the wait file");
    update("there", "here");
    fixture.wait_for_output(
        &["resource", "explain", "stack", "one"],
        &["create in progress"],
    );
    update("there", "there");
    eventually("both objects are deleted", TEST_TIMEOUT, || {
        match fixture.deleted().len() {
            2.. => Ok(()),
            deleted => Err(format!("{deleted} objects deleted")),
        }
    });
    fs::remove_file(&wait).expect("failed to remove the wait file");
    fixture.wait_for_convergence("stack");
    assert_eq!(fixture.deleted().len(), 2);
}

#[test]
fn protected_dependent_blocks_deletion_of_dependencies() {
    let fixture = MultiHostFixture::new(1, &[]);
    // Add `protect: true` to `box` in the same change that forces its replacement.
    prepare_replacement(&fixture, "");
    declare(&fixture, "there", "protect: true,");
    let rejected = fixture.anneal().run(&["up", "stack.yaml"]).err;
    assert!(rejected.contains("resource box is protected"), "{rejected}");
    assert_eq!(fixture.deleted(), [""; 0]);
}

#[test]
fn replacement_of_a_protected_dependent_is_rejected_at_submission() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "protect: true,");
    let rejected = fixture.anneal().run(&["up", "stack.yaml"]).err;
    assert!(rejected.contains("resource box is protected"), "{rejected}");
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (5, 0));
}

#[test]
fn create_first_dependent_delays_deletion_of_dependencies() {
    let fixture = MultiHostFixture::new(1, &[]);
    let deletion_order = prepare_replacement(&fixture, "replacement_policy: create_first,");
    fixture.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!(fixture.deleted(), deletion_order);
    assert_eq!(fixture.created_before_first_deletion(), 5 + 3);
}

#[test]
fn protected_dependent_blocks_create_first_replacement() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "replacement_policy: create_first,");
    let options = "protect: true, replacement_policy: create_first,";
    declare(&fixture, "there", options);
    let rejected = fixture.anneal().run(&["up", "stack.yaml"]).err;
    assert!(rejected.contains("resource box is protected"), "{rejected}");
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (5, 0));
}

#[test]
fn delete_first_is_blocked_by_create_first_dependent() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "replacement_policy: create_first,");
    edit(
        &fixture,
        "net: {",
        "net: { replacement_policy: delete_first,",
    );
    assert_ne!(fixture.anneal().run(&["up", "stack.yaml"]).code, 0);
    let expected = ["its dependent box", "replacement_policy"];
    fixture.wait_for_output(&["stack", "explain", "stack"], &expected);
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (5, 0));
}

#[test]
fn unchanged_output_of_replaced_builtin_does_not_replace_dependents() {
    let fixture = MultiHostFixture::new(1, &[]);
    for generation in ["one", "two"] {
        let things = format!(
            "  site: {{ type: OS::Heat::TestResource, replacement_policy: delete_first, properties: {{ value: here, update_replace_value: {generation} }} }}
  data: {{ type: rehearsal_thing, properties: {{ name: data, place: {{ get_attr: [site, output] }} }} }}
"
        );
        fixture.declare("stack", &things);
        fixture.anneal().ok(&["up", "stack.yaml"]);
    }
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (1, 0));
}

#[test]
fn change_cannot_both_unprotect_and_replace_resource() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "protect: true,");
    declare(&fixture, "there", "");
    let rejected = fixture.anneal().run(&["up", "stack.yaml"]);
    assert!(
        rejected.err.contains("box is protected"),
        "{}",
        rejected.err
    );
    assert_eq!(fixture.deleted(), [""; 0]);
}

#[test]
fn preview_honors_protection_added_by_same_change() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "");
    declare(&fixture, "there", "protect: true,");
    let shown = fixture.anneal().ok(&["up", "stack.yaml", "--preview"]).out;
    assert!(shown.contains("would be rejected"), "{shown}");
}

#[test]
fn specifying_current_region_does_not_replace_objects() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "");
    declare(&fixture, "here", "");
    configure(&fixture, "region: west");
    fixture.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (5, 0));
}

#[test]
fn preview_reports_why_provider_cannot_plan() {
    let fixture = MultiHostFixture::new(1, &[]);
    prepare_replacement(&fixture, "");
    configure(&fixture, "token: wrong");
    let shown = fixture.anneal().ok(&["up", "stack.yaml", "--preview"]).out;
    assert!(shown.contains("failed to plan the change"), "{shown}");
    assert!(shown.contains("the token is"), "{shown}");

    let plan = fixture.plan();
    let rejected = fixture.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
    assert!(
        rejected.err.contains("cannot verify the plan"),
        "{}",
        rejected.err
    );
}

fn configure(fixture: &MultiHostFixture, setting: &str) {
    edit(fixture, "config: {", &format!("config: {{ {setting},"));
}

fn edit(fixture: &MultiHostFixture, old: &str, new: &str) {
    let file = fixture.cluster.dir().join("stack.yaml");
    let template = fs::read_to_string(&file).expect("failed to read the template");
    fs::write(file, template.replace(old, new)).expect("failed to write the template");
}
