//! Tests that the current build continues with the stored files, sources, plans and reviews of an
//! earlier release, on a host that has lost its directory. `scripts/record-files.sh` describes the
//! stacks.

use std::fs;

use anneal_test_harness::Anneal;

use super::{
    ObjectDirectory, Recording, collect_differences, json, ok, read_json, refused, source, wait_for,
};

pub(super) fn finish(recording: &mut Recording, objects: &ObjectDirectory) {
    let before = objects.names();
    let anneal = recording.start_in_sources();
    assert_plans_are_shown_as_recorded(&anneal);
    assert_working_directory_is_rebuilt(&anneal);
    assert_readers_follow_without_a_checkout(&anneal, objects);
    assert_open_review_is_applied(&anneal);
    assert_incremental_plan_is_shown_and_applied(&anneal);
    assert_quoted_secret_is_masked(&anneal);
    assert_passed_credentials_are_still_needed(&anneal);
    assert_creates_are_held_until_resolved(&anneal, objects);
    assert_eq!(objects.deleted_since(&before), [""; 0]);
    assert_stopped_apply_continues(&anneal, objects);
    recording.stop();
}

fn read(name: &str) -> String {
    fs::read_to_string(source(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn review_id(stack: &str) -> String {
    read(&format!("{stack}.review")).trim().to_owned()
}

fn apply_review(anneal: &Anneal, stack: &str) {
    let id = review_id(stack);
    ok(
        anneal,
        &format!("review approve {id} --yes --token-file reviewer.token"),
    );
    ok(anneal, &format!("review apply {id} --wait=120s"));
}

fn assert_plans_are_shown_as_recorded(anneal: &Anneal) {
    let mut mismatches = Vec::new();
    for stack in ["history", "tf-history"] {
        for (kind, command) in [
            ("revision", format!("stack history {stack} --revision 2")),
            ("review", format!("review show {}", review_id(stack))),
        ] {
            let recorded = read_json(&source(&format!("{stack}.{kind}.json")));
            let shown = json(anneal, &format!("{command} -o json"));
            collect_differences(&command, &recorded, &shown, &mut mismatches);
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

/// Only the file store has the file that the first apply generated.
fn assert_working_directory_is_rebuilt(anneal: &Anneal) {
    ok(anneal, "apply tf-stored --yes --wait=120s --var run=2");
    assert_eq!(
        read("tf-stored.txt"),
        "1,generated,uploaded\n2,generated,uploaded\n"
    );
    ok(anneal, "destroy tf-stored --yes --wait=120s");
    assert!(read("destroyed.txt") == read("tf-stored/large.txt"));
}

/// A reader's value is the sum of the output, and of the lengths of its file and its variable.
fn assert_readers_follow_without_a_checkout(anneal: &Anneal, objects: &ObjectDirectory) {
    for stack in ["tf-billing", "tf-watcher"] {
        assert_eq!(objects.values(stack), ["data=113"]);
    }
    ok(
        anneal,
        "apply --stored --stack tf-billing --yes --wait=120s",
    );
    assert_eq!(objects.values("tf-billing"), ["data=213"]);
    ok(anneal, "apply --stored --stack dns --yes --wait=120s");
    wait_for(anneal, "dns", "/outputs/value", "200");
    // The earlier release requested this review by itself.
    apply_review(anneal, "tf-watcher");
    assert_eq!(objects.values("tf-watcher"), ["data=213"]);
}

fn assert_open_review_is_applied(anneal: &Anneal) {
    let id = review_id("tf-reviewed");
    let plan = json(anneal, &format!("review show {id} -o terraform-json"));
    assert_eq!(
        plan["resource_changes"][0]["address"],
        "terraform_data.reader"
    );
    apply_review(anneal, "tf-reviewed");
    assert_eq!(read("tf-reviewed.txt"), "reviewed,uploaded\n");
}

/// The saved plan holds only the changed module, so the cluster must plan the other 20 again.
fn assert_incremental_plan_is_shown_and_applied(anneal: &Anneal) {
    let plan = json(
        anneal,
        "tofu -chdir=tf-modules show -json ../incremental.plan",
    );
    let changes = plan["resource_changes"].as_array().expect("a list");
    let updates = changes
        .iter()
        .filter(|it| it["change"]["actions"][0] == "update");
    assert_eq!((updates.count(), changes.len()), (25, 21 * 25));
    ok(anneal, "tofu -chdir=tf-modules apply ../incremental.plan");
    wait_for(anneal, "tf-modules", "/outputs/text", "new,fixed");
}

fn assert_quoted_secret_is_masked(anneal: &Anneal) {
    let shown = ok(anneal, "resource show quoted database").out;
    assert!(shown.contains("https://app:******@db"), "{shown}");
}

fn assert_passed_credentials_are_still_needed(anneal: &Anneal) {
    let plan = "plan tf-job --refresh --detailed-exitcode";
    refused(anneal, plan, "--pass-env");
    ok(anneal, &format!("{plan} --cluster-credentials"));
}

fn assert_creates_are_held_until_resolved(anneal: &Anneal, objects: &ObjectDirectory) {
    let held = json(anneal, "stack resolve tf-held -o json");
    assert_eq!(held.as_array().map(Vec::len), Some(2), "{held}");
    assert_eq!(objects.values("tf-held"), ["created=1"]);
    let mut names = objects.names().into_iter();
    let id = names
        .find(|name| name.starts_with("tf-held-"))
        .expect("an object");
    let answers = format!("--present rehearsal_thing.created={id} --absent rehearsal_thing.absent");
    ok(anneal, &format!("stack resolve tf-held {answers}"));
    ok(anneal, "apply tf-held --yes --wait=120s");
    assert_eq!(
        objects.values("tf-held"),
        ["absent=1", "created=1", "dependent=1"]
    );
}

fn assert_stopped_apply_continues(anneal: &Anneal, objects: &ObjectDirectory) {
    wait_for(anneal, "tf-stopped", "/status", "paused");
    ok(anneal, "tofu -chdir=tf-stopped apply -auto-approve");
    assert_eq!(
        objects.values("tf-stopped"),
        ["added=2", "first-2=2", "kept=1", "last-2=2", "updated=2"]
    );
}
