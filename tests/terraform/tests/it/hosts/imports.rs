//! One object, and two stacks that want it.

use std::fs;

use super::stage::Stage;

#[test]
fn a_create_in_which_the_provider_dies_takes_no_object_of_another_stack() {
    let stage = Stage::new(1, &[]);
    let anneal = stage.anneal();
    let thing = |more: &str| {
        format!("  it: {{ type: rehearsal_thing, properties: {{ name: one{more} }} }}\n")
    };
    stage.declare("first", &thing(""));
    anneal.ok(&["stack", "create", "first", "-f", "first.yaml", "--wait"]);
    let made = stage.made();

    let dies = stage.path("dies");
    fs::write(&dies, "").expect("a file");
    let fault = format!(
        ", fault: crash_before@create, while_file: \"{}\"",
        dies.display()
    );
    stage.declare("second", &thing(&fault));
    anneal.ok(&["stack", "create", "second", "-f", "second.yaml"]);
    let held = format!("physical id {} is held by instance", made[0]);
    stage.is_explained(&["stack", "explain", "second"], &[&held]);
    anneal.ok(&["stack", "delete", "second", "--wait=90s"]);
    anneal.ok(&["stack", "check", "first", "--wait"]);
    stage.converges("first");
    assert_eq!(stage.made(), made, "it is there, and was not made again");
}

#[test]
fn an_object_of_one_stack_is_not_imported_by_another() {
    let stage = Stage::new(1, &[]);
    let anneal = stage.anneal();
    let thing = |more: &str| {
        format!("  it: {{ type: rehearsal_thing, properties: {{ name: one{more} }} }}\n")
    };
    stage.declare("first", &thing(""));
    anneal.ok(&["stack", "create", "first", "-f", "first.yaml", "--wait"]);
    let made = stage.made();

    // It has nothing of its own.
    stage.declare("second", &thing(", fault: fail_before@create"));
    anneal.ok(&["stack", "create", "second", "-f", "second.yaml"]);
    stage.is_explained(
        &["stack", "explain", "second"],
        &["rehearsed: nothing was done"],
    );
    let import = ["stack", "import", "second", "it", &made[0]];
    let refused = anneal.run(&import);
    let held = format!("physical id {} is held by another instance", made[0]);
    assert!(
        refused.code != 0 && refused.err.contains(&held),
        "{refused:?}"
    );

    // One that is let go can be had.
    anneal.ok(&["stack", "abandon", "first"]);
    anneal.ok(&import);
    stage.converges("second");
    assert_eq!(stage.made(), made);
}

#[test]
fn what_a_lost_cluster_has_made_is_adopted_by_its_identity_if_it_is_as_declared() {
    let stage = Stage::new(1, &[]);
    let declare = |value: u64| {
        let things = format!(
            "  same: {{ type: rehearsal_thing, properties: {{ name: same, value: 1 }} }}\n  other: {{ type: rehearsal_thing, properties: {{ name: other, value: {value} }} }}\n"
        );
        stage.declare("stack", &things);
    };
    let anneal = stage.anneal();
    let ids = || {
        ["same", "other"].map(|name| {
            let shown = anneal.json(&["resource", "show", "stack", name]);
            shown.expect("a resource")["physical_id"].clone()
        })
    };
    declare(1);
    anneal.ok(&["up", "stack.yaml"]);
    let [same, other] = ids();
    anneal.ok(&["stack", "abandon", "stack"]);

    declare(2);
    let preview = anneal
        .run(&["up", "stack.yaml", "--adopt", "--preview"])
        .out;
    assert!(preview.contains(same.as_str().expect("an id")), "{preview}");
    anneal.ok(&["up", "stack.yaml", "--adopt"]);
    let now = ids();
    assert_eq!(now[0], same);
    assert_ne!(now[1], other, "it may be somebody else's");
    assert_eq!((stage.made().len(), stage.deleted().len()), (3, 0));
}

#[test]
fn what_another_stack_has_is_not_adopted() {
    let stage = Stage::new(1, &[]);
    stage.declare(
        "stack",
        "  it: { type: rehearsal_thing, properties: { name: it } }\n",
    );
    let anneal = stage.anneal();
    anneal.ok(&["up", "stack.yaml"]);
    anneal.ok(&["stack", "create", "other", "-f", "stack.yaml", "--adopt"]);
    stage.is_explained(&["stack", "events", "other"], &["is held by"]);
    anneal.ok(&["stack", "delete", "other", "--wait=90s"]);
    assert_eq!(stage.deleted(), [""; 0]);
}
