//! Members that lack a provider, and others that have it.

use std::fs;

use anneal_tests::{PATIENCE, eventually};

use super::stage::{Stage, install};

const THING: &str = "  it: { type: rehearsal_thing, properties: { name: it } }\n";

#[test]
fn whoever_lacks_a_provider_gets_it_from_a_member_that_has_it() {
    let stage = Stage::bare(3, &[]);
    install(&stage.plugins(1), "1.0.0");
    let anneal = stage.anneal();
    let listing = stage.cluster.listing().expect("a listing");
    let members: Vec<String> = listing.iter().map(|it| it["id"].to_string()).collect();
    // Whichever leads and checks the template, each engine in turn has to make something.
    for member in &members {
        for other in members.iter().filter(|other| *other != member) {
            anneal.ok(&["cluster", "drain", other]);
        }
        let stack = format!("of-{member}");
        stage.declare(&stack, THING);
        let file = format!("{stack}.yaml");
        anneal.ok(&["stack", "create", &stack, "-f", &file, "--wait"]);
        for other in members.iter().filter(|other| *other != member) {
            anneal.ok(&["cluster", "undrain", other]);
        }
    }
    assert_eq!(stage.made().len(), 3);
    for position in [0, 2] {
        let own = stage.host_dir(position).join("providers");
        let names = fs::read_dir(own).expect("a folder").flatten();
        let names: Vec<_> = names.map(|entry| entry.file_name()).collect();
        assert_eq!(names, ["registry.terraform.io"], "nothing is half written");
    }
}

#[test]
fn a_provider_that_nobody_has_is_named_with_what_to_type() {
    let mut stage = Stage::new(2, &[]);
    let anneal = stage.anneal();
    stage.declare("stack", THING);
    anneal.ok(&["stack", "create", "stack", "-f", "stack.yaml", "--wait"]);
    for position in 0..2 {
        stage.cluster.members[position].kill();
        fs::remove_dir_all(stage.plugins(position)).expect("a folder");
        // What came from another member is here, if any did.
        let _ = fs::remove_dir_all(stage.host_dir(position).join("providers"));
    }
    for member in &mut stage.cluster.members {
        member.restart();
    }
    stage.cluster.wait_for_voters(2);
    let words = "anneal provider install registry.terraform.io/anneal/rehearsal@1.0.0";
    eventually("it is told", PATIENCE, || {
        let refused = anneal.run(&["stack", "update", "stack", "-f", "stack.yaml"]);
        let is_told = refused.code != 0 && refused.err.contains(words);
        is_told.then_some(()).ok_or_else(|| format!("{refused:?}"))
    });
    // Once one member has it, all do.
    install(&stage.plugins(0), "1.0.0");
    stage.declare(
        "stack",
        "  it: { type: rehearsal_thing, properties: { name: it, value: 2 } }\n",
    );
    anneal.ok(&["stack", "update", "stack", "-f", "stack.yaml", "--wait"]);
}

#[test]
fn a_type_without_an_id_has_none_to_refer_to() {
    let stage = Stage::new(1, &[("REHEARSAL_TYPES", "1")]);
    let things = "  plain: { type: rehearsal_0 }
  user: { type: rehearsal_thing, properties: { name: user, place: { get_resource: plain } } }
";
    stage.declare("stack", things);
    let refused = stage.anneal().run(&["up", "stack.yaml"]);
    assert_eq!(refused.code, 1, "{}", refused.out);
    assert!(refused.err.contains("plain has no id"), "{}", refused.err);
}
