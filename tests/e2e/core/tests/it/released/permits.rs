//! Tests that the current build performs the actions that an earlier release permitted, and keeps
//! holding the rest. `scripts/record-permits.sh` describes the stacks and their objects.

use std::fs;

use anneal_statemachine::level::Feature;
use anneal_test_harness::Anneal;

use super::{ObjectDirectory, Recording, ok, refused, source, wait_for};

pub(super) fn finish(recording: &mut Recording, objects: &ObjectDirectory) {
    let before = objects.names();
    let anneal = recording.start_in_sources();
    assert_settings_apply(&anneal, recording.level);
    assert_eq!(objects.names(), before, "paused and held actions must wait");
    use_permits(&anneal, objects);
    approve_held_actions(&anneal, objects, recording.level);
    replace_tainted_objects(&anneal, objects);
    assert_paged_dependencies_order_deletions(&anneal, objects);

    wait_for(&anneal, "unreadable", "/unreadable", 1);
    fs::remove_file(source("outage")).expect("the file was recorded");
    ok(&anneal, "stack check unreadable");
    wait_for(&anneal, "unreadable", "/unreadable", 0);
    recording.stop();
}

fn assert_settings_apply(anneal: &Anneal, level: u32) {
    // Earlier levels stored a chosen `heal` like the default, so the safer policy applies.
    let expected = if level < Feature::ChosenRecreation.since() {
        "heat-drift: repair\n"
    } else {
        "heat-drift: heal\n"
    };
    assert_eq!(ok(anneal, "cluster settings").out, expected);
    let text = "x".repeat(2 << 20);
    let large = format!("heat_template_version: 2021-04-16\ndescription: {text}\n");
    fs::write(source("large.yaml"), large).expect("the sources are writable");
    refused(
        anneal,
        "apply large.yaml --yes --namespace limited",
        "max-storage",
    );
    refused(
        anneal,
        "apply secrets.yaml --yes --namespace secrets",
        "OS::Heat::RandomString",
    );
    ok(anneal, "namespace unset --default");
    ok(
        anneal,
        "apply secrets.yaml --yes --namespace secrets --wait=120s",
    );
    let secrets = fs::read_to_string(source("secrets.txt")).expect("the command ran");
    assert_eq!(secrets, "recorded-first recorded-second\n");
}

/// Resuming a stack grants no permit, so these actions run only if the stored permits are valid.
fn use_permits(anneal: &Anneal, objects: &ObjectDirectory) {
    let before = objects.names();
    ok(anneal, "stack resume submitted --wait=120s");
    assert_eq!(
        objects.values("submitted"),
        ["added=2", "first-2=2", "kept=1", "last-2=2", "updated=2"]
    );
    assert_eq!(
        objects.deleted_since(&before),
        ["submitted-first-1", "submitted-last-1", "submitted-removed"]
    );

    assert!(objects.values("repaired").is_empty());
    ok(anneal, "stack resume repaired --wait=120s");
    assert_eq!(objects.values("repaired"), ["data=1"]);
}

fn approve_held_actions(anneal: &Anneal, objects: &ObjectDirectory, level: u32) {
    wait_for(anneal, "protected", "/held", 1);
    assert!(objects.values("protected").is_empty());
    ok(anneal, "stack approve protected --yes --wait=120s");
    assert_eq!(objects.values("protected"), ["data=1"]);

    wait_for(anneal, "undone", "/held", 1);
    // The recording of 0.3.0 holds a deletion. Later releases hold only a replacement.
    if level == 3 {
        assert_eq!(objects.values("undone"), ["new=2", "old=1"]);
    } else {
        assert_eq!(objects.values("undone"), ["new=2"]);
    }
    ok(anneal, "stack approve undone --yes");
    wait_for(anneal, "undone", "/status", "converged");
    assert_eq!(objects.values("undone"), ["old=1"]);
}

/// The moved and the imported object of `tf-edited` must survive.
fn replace_tainted_objects(anneal: &Anneal, objects: &ObjectDirectory) {
    let before = objects.names();
    ok(anneal, "apply tf-failed --yes --wait=120s");
    ok(anneal, "tofu -chdir=tf-edited apply -auto-approve");
    assert_eq!(
        objects.deleted_since(&before),
        ["tf-edited-tainted", "tf-failed-data"]
    );
    assert_eq!(objects.values("tf-failed"), ["data=1"]);
    assert_eq!(
        objects.values("tf-edited"),
        ["before=2", "forgotten=1", "tainted=1"]
    );
}

fn assert_paged_dependencies_order_deletions(anneal: &Anneal, objects: &ObjectDirectory) {
    ok(anneal, "plan paged.yaml --detailed-exitcode");
    let empty = "heat_template_version: 2021-04-16\nresources: {}\n";
    fs::write(source("paged.yaml"), empty).expect("the sources are writable");
    ok(anneal, "apply paged.yaml --yes --wait=120s");
    let events = anneal
        .json(&["stack", "events", "paged"])
        .expect("the events");
    let events = events.as_array().expect("a list of events");
    let deleted: Vec<&str> = events
        .iter()
        .filter(|event| event["kind"] == "instance_deleted")
        .filter_map(|event| event["resource"].as_str())
        .collect();
    assert_eq!((deleted.len(), deleted[0]), (511, "sink"));
    assert!(objects.values("paged").is_empty());
}
