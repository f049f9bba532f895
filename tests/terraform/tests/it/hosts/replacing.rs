//! What is replaced, and in which order, is for the provider's plans to say.

use std::fs;

use anneal_tests::{PATIENCE, eventually};

use super::stage::Stage;

/// Another `place` means another object, other `refs` don't. The name of `net` stays.
fn declare(stage: &Stage, place: &str, of_box: &str) {
    let things = format!(
        "  net: {{ type: rehearsal_thing, properties: {{ name: net, place: {place} }} }}
  sub: {{ type: rehearsal_thing, properties: {{ name: sub, place: {{ get_resource: net }} }} }}
  box: {{ type: rehearsal_thing, {of_box} properties: {{ name: box, place: {{ get_resource: sub }} }} }}
  log: {{ type: rehearsal_thing, properties: {{ name: log, refs: [{{ get_resource: net }}] }} }}
  data: {{ type: rehearsal_thing, properties: {{ name: data, place: {{ get_attr: [net, name] }} }} }}
"
    );
    stage.declare("stack", &things);
}

/// Makes them; the ids of those that can't outlive `net`, from the top.
fn begin(stage: &Stage, of_box: &str) -> [String; 3] {
    declare(stage, "here", of_box);
    stage.anneal().ok(&["up", "stack.yaml"]);
    declare(stage, "there", of_box);
    ["box", "sub", "net"].map(|name| {
        let shown = stage.anneal().json(&["resource", "show", "stack", name]);
        let shown = shown.expect("a resource");
        shown["physical_id"].as_str().expect("an id").to_owned()
    })
}

#[test]
fn what_is_replaced_too_is_deleted_first_and_all_else_stays() {
    let stage = Stage::new(1, &[]);
    let from_the_top = begin(&stage, "");
    let shown = stage.anneal().ok(&["up", "stack.yaml", "--preview"]).out;
    assert!(shown.contains("3 to replace"), "{shown}");
    stage.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!(stage.deleted(), from_the_top);
    assert_eq!(stage.made().len(), 5 + 3);
}

#[test]
fn a_name_that_stays_replaces_nothing_while_its_object_is_away() {
    let stage = Stage::new(1, &[]);
    let wait = stage.path("wait");
    let update = |one: &str, two: &str| {
        let things = format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one, place: {one}, fault: wait@create, while_file: {wait:?} }} }}
  two: {{ type: rehearsal_thing, properties: {{ name: two, place: {two}, secret: hush-hush }} }}
  user: {{ type: rehearsal_thing, properties: {{ name: user, place: {{ get_attr: [one, name] }}, refs: [{{ get_resource: two }}] }} }}
  keeper: {{ type: rehearsal_thing, properties: {{ name: keeper, place: {{ get_attr: [two, secret] }} }} }}
"
        );
        stage.declare("stack", &things);
        let verb = if stage.made().is_empty() {
            "create"
        } else {
            "update"
        };
        stage
            .anneal()
            .ok(&["stack", verb, "stack", "-f", "stack.yaml"]);
    };
    update("here", "here");
    stage.converges("stack");
    fs::write(&wait, "").expect("a file");
    update("there", "here");
    stage.is_explained(&["resource", "explain", "stack", "one"], &["create runs"]);
    update("there", "there");
    eventually("both are deleted", PATIENCE, || {
        match stage.deleted().len() {
            2.. => Ok(()),
            deleted => Err(format!("{deleted} are")),
        }
    });
    fs::remove_file(&wait).expect("the file");
    stage.converges("stack");
    assert_eq!(stage.deleted().len(), 2);
}

#[test]
fn nothing_is_deleted_from_under_what_is_protected() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "protect: true,");
    assert_ne!(stage.anneal().run(&["up", "stack.yaml"]).code, 0);
    stage.is_explained(&["stack", "explain", "stack"], &["and with it box"]);
    assert_eq!(stage.deleted(), [""; 0]);
}

#[test]
fn what_is_created_first_keeps_all_that_it_stands_on_until_then() {
    let stage = Stage::new(1, &[]);
    let from_the_top = begin(&stage, "replacement_policy: create_first,");
    stage.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!(stage.deleted(), from_the_top);
    assert_eq!(stage.made_before_a_deletion(), 5 + 3);
}

#[test]
fn what_is_protected_stops_a_replacement_also_where_successors_come_first() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "protect: true, replacement_policy: create_first,");
    assert_ne!(stage.anneal().run(&["up", "stack.yaml"]).code, 0);
    stage.is_explained(&["stack", "explain", "stack"], &["and with it box"]);
    assert_eq!((stage.made().len(), stage.deleted().len()), (5, 0));
}

#[test]
fn nothing_is_deleted_first_from_under_what_is_created_first() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "replacement_policy: create_first,");
    edit(&stage, "net: {", "net: { replacement_policy: delete_first,");
    assert_ne!(stage.anneal().run(&["up", "stack.yaml"]).code, 0);
    let told = ["box stands on it", "replacement_policy"];
    stage.is_explained(&["stack", "explain", "stack"], &told);
    assert_eq!((stage.made().len(), stage.deleted().len()), (5, 0));
}

#[test]
fn a_value_that_a_built_in_successor_gives_again_replaces_nothing() {
    let stage = Stage::new(1, &[]);
    for generation in ["one", "two"] {
        let things = format!(
            "  site: {{ type: OS::Heat::TestResource, replacement_policy: delete_first, properties: {{ value: here, update_replace_value: {generation} }} }}
  data: {{ type: rehearsal_thing, properties: {{ name: data, place: {{ get_attr: [site, output] }} }} }}
"
        );
        stage.declare("stack", &things);
        stage.anneal().ok(&["up", "stack.yaml"]);
    }
    assert_eq!((stage.made().len(), stage.deleted().len()), (1, 0));
}

#[test]
fn a_protection_is_not_lifted_by_the_change_that_would_replace_its_object() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "protect: true,");
    declare(&stage, "there", "");
    let refused = stage.anneal().run(&["up", "stack.yaml"]);
    assert!(refused.err.contains("box is protected"), "{}", refused.err);
    assert_eq!(stage.deleted(), [""; 0]);
}

#[test]
fn a_preview_knows_of_a_protection_that_comes_with_the_change() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "");
    declare(&stage, "there", "protect: true,");
    let shown = stage.anneal().ok(&["up", "stack.yaml", "--preview"]).out;
    assert!(shown.contains("would be refused"), "{shown}");
}

#[test]
fn naming_the_region_that_an_object_is_in_replaces_nothing() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "");
    declare(&stage, "here", "");
    configure(&stage, "region: west");
    stage.anneal().ok(&["up", "stack.yaml"]);
    assert_eq!((stage.made().len(), stage.deleted().len()), (5, 0));
}

#[test]
fn a_preview_says_why_a_provider_has_no_plan() {
    let stage = Stage::new(1, &[]);
    begin(&stage, "");
    configure(&stage, "token: wrong");
    let shown = stage.anneal().ok(&["up", "stack.yaml", "--preview"]).out;
    assert!(shown.contains("can't plan it"), "{shown}");
    assert!(shown.contains("the token is"), "{shown}");

    let plan = stage.plan();
    let refused = stage.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
    assert!(refused.err.contains("can't be checked"), "{}", refused.err);
}

fn configure(stage: &Stage, more: &str) {
    edit(stage, "config: {", &format!("config: {{ {more},"));
}

fn edit(stage: &Stage, old: &str, new: &str) {
    let file = stage.cluster.dir().join("stack.yaml");
    let template = fs::read_to_string(&file).expect("a template");
    fs::write(file, template.replace(old, new)).expect("a template");
}
