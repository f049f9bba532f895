//! A call outlives its engine, and the host that it was made from knows how it ended.

use std::fs;

use anneal_tests::{PATIENCE, eventually};

use super::stage::{Stage, host};

const SLOW: &[&str] = &["resource", "explain", "stack", "slow"];

#[test]
fn a_create_that_outlives_its_engine_is_taken_up_on_its_own_host() {
    let mut stage = Stage::new(3, &[]);
    let wait = stage.path("wait");
    let lost = stage.begin_slowly(&wait);
    stage.cluster.members[lost].kill();

    // Two hosts are there that could ask the cloud, and neither does.
    let forget = format!("anneal engine forget {}", host(lost));
    stage.is_explained(SLOW, &["create", &host(lost), &forget]);
    fs::remove_file(&wait).expect("the file");
    stage.cluster.members[lost].restart();
    stage.converges("stack");
    assert_eq!(stage.made().len(), 1);
}

/// The machine that made the only thing is gone, and the thing is there.
fn lose_the_machine(stage: &mut Stage) {
    let wait = stage.path("wait");
    let lost = stage.begin_slowly(&wait);
    stage.cluster.members[lost].kill();
    fs::remove_file(&wait).expect("the file");
    eventually("it is made", PATIENCE, || {
        let made = stage.made().len();
        (made == 1)
            .then_some(())
            .ok_or_else(|| format!("{made} were"))
    });
    let host = host(lost);
    stage.is_explained(SLOW, &[&host]);
    stage.anneal().ok(&["engine", "forget", &host]);
}

#[test]
fn what_a_lost_machine_has_made_is_found_by_what_names_it() {
    is_found(Stage::new(3, &[]));
}

#[test]
fn without_an_identity_it_is_imported_by_its_name() {
    is_found(Stage::new(3, &[("REHEARSAL_IDENTITY", "name")]));
}

#[test]
fn where_the_cloud_chooses_ids_it_is_found_in_a_listing() {
    is_found(Stage::new(3, &[("REHEARSAL_IDENTITY", "listed")]));
}

fn is_found(mut stage: Stage) {
    lose_the_machine(&mut stage);
    stage.converges("stack");
    let shown = stage.anneal().json(&["resource", "show", "stack", "slow"]);
    let made = stage.made();
    assert_eq!(made.len(), 1);
    assert_eq!(shown.expect("a resource")["physical_id"], made[0].as_str());
}

#[test]
fn what_nothing_names_waits_for_a_person_who_is_told_what_to_type() {
    let mut stage = Stage::new(3, &[("REHEARSAL_IDENTITY", "none")]);
    lose_the_machine(&mut stage);
    let resolve = "anneal resource resolve stack slow --absent";
    stage.is_explained(SLOW, &[resolve]);
    stage.is_explained(&["stack", "explain", "stack"], &[resolve]);
    let made = stage.made();
    let present = format!("--present={}", made[0]);
    let anneal = stage.anneal();
    anneal.ok(&["resource", "resolve", "stack", "slow", &present]);
    stage.converges("stack");
    anneal.ok(&["stack", "delete", "stack", "--wait=90s"]);
    assert_eq!(stage.made().len(), 1);
}

#[test]
fn what_is_kept_of_calls_goes_once_the_log_has_their_results() {
    let mut stage = Stage::new(1, &[]);
    let calls = stage.host_dir(0).join("terraform/calls");
    let kept = || fs::read_dir(&calls).map_or(0, Iterator::count);
    stage.declare(
        "stack",
        "  one: { type: rehearsal_thing, properties: { name: one } }\n  two: { type: rehearsal_thing, properties: { name: two, fault: fail_after@create } }\n",
    );
    let anneal = stage.anneal();
    anneal.ok(&["stack", "create", "stack", "-f", "stack.yaml"]);
    stage.is_explained(&["stack", "explain", "stack"], &["it was done"]);
    // What nobody tries again any more would stay for ever.
    anneal.ok(&["stack", "abandon", "stack"]);
    stage.cluster.members[0].kill();
    stage.cluster.members[0].restart();
    eventually("nothing is kept", PATIENCE, || match kept() {
        0 => Ok(()),
        kept => Err(format!("{kept} are")),
    });
}

#[test]
fn what_a_lost_create_has_made_is_in_the_region_that_it_was_begun_in() {
    let mut stage = Stage::new(1, &[]);
    let wait = stage.path("wait");
    fs::write(&wait, "").expect("a file");
    stage.declare_in_region(
        "stack",
        &format!(
            "  slow:\n    type: rehearsal_thing\n    properties: {{ name: slow, fault: wait@create, while_file: \"{}\" }}\n",
            wait.display()
        ),
    );
    let anneal = stage.anneal();
    let file = ["-f", "stack.yaml"];
    let create = ["stack", "create", "stack", "-p", "where=west"];
    anneal.ok(&[&create[..], &file].concat());
    stage.has_begun();
    stage.cluster.members[0].kill();
    stage.cluster.members[0].restart();
    let update = ["stack", "update", "stack", "-p", "where=east"];
    anneal.ok(&[&update[..], &file].concat());
    fs::remove_file(&wait).expect("the file");
    // What was secret in the configuration leads elsewhere by now: that is found when the object is next looked at.
    stage.converges("stack");
    anneal.ok(&["stack", "check", "stack", "--wait"]);
    eventually(
        "it is replaced by one in the other region",
        PATIENCE,
        || {
            let (made, deleted) = (stage.made().len(), stage.deleted().len());
            ((made, deleted) == (2, 1))
                .then_some(())
                .ok_or_else(|| format!("{made} were made, {deleted} deleted"))
        },
    );
    stage.converges("stack");
}

#[test]
fn another_region_from_a_hidden_parameter_moves_objects_when_they_are_looked_at() {
    let stage = Stage::new(1, &[]);
    stage.declare_in_region(
        "stack",
        "  it: { type: rehearsal_thing, properties: { name: it } }\n",
    );
    let anneal = stage.anneal();
    let create = ["stack", "create", "stack", "-f", "stack.yaml", "--wait"];
    anneal.ok(&[&create[..], &["-p", "where=west"]].concat());
    let update = ["stack", "update", "stack", "-f", "stack.yaml", "--wait"];
    anneal.ok(&[&update[..], &["-p", "where=west"]].concat());
    anneal.ok(&["stack", "check", "stack", "--wait"]);
    assert_eq!(stage.made().len(), 1);
    anneal.ok(&[&update[..], &["-p", "where=east"]].concat());
    anneal.ok(&["stack", "check", "stack", "--wait"]);
    eventually("it is made in the other region", PATIENCE, || {
        let made = stage.made().len();
        (made == 2)
            .then_some(())
            .ok_or_else(|| format!("{made} were"))
    });
    stage.converges("stack");
}
