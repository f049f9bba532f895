//! Tests that the current build finishes the plans, reviews and held actions that an earlier
//! release left unfinished. `scripts/record-plans.sh` describes the stacks and their objects.

use std::{collections::BTreeMap, fs, path::Path};

use anneal_test_harness::{Anneal, CommandOutput, TEST_TIMEOUT, eventually};
use serde_json::Value;

use super::{OBJECTS_ROOT, ObjectDirectory, Recording, object_name};

const WAIT: &str = "--wait=120s";

/// The stacks that must end at version 2. Each name stands for a template, and with the prefix
/// `tf-` for a configuration.
const CHANGED_STACKS: [&str; 5] = ["killed", "paused", "saved", "pending", "approved"];

/// The objects of a stack at version 2, with their values.
const VERSION_2: [(&str, u64); 5] = [
    ("added", 2),
    ("first-2", 2),
    ("kept", 1),
    ("last-2", 2),
    ("updated", 2),
];

pub(super) fn finish(recording: &mut Recording, objects: &ObjectDirectory) {
    let before = objects.names();
    let anneal = recording.start_in_sources();
    let sources = Path::new(OBJECTS_ROOT).join("sources");

    for stack in ["killed", "tf-killed"] {
        eventually("the interrupted apply finishes", TEST_TIMEOUT, || {
            let shown = anneal.json(&["stack", "show", stack])?;
            let is_converged = shown["status"] == "converged";
            is_converged.then_some(()).ok_or(shown.to_string())
        });
    }
    let others = |names: &[String]| -> Vec<String> {
        let others = names.iter().filter(|name| !name.contains("killed-"));
        others.cloned().collect()
    };
    assert_eq!(
        others(&objects.names()),
        others(&before),
        "paused, held and unapplied changes must wait"
    );

    for stack in ["paused", "tf-paused"] {
        anneal.ok(&["stack", "resume", stack, WAIT]);
    }
    anneal.ok(&["stack", "resume", "tf-destroyed"]);
    eventually("the paused destroy finishes", TEST_TIMEOUT, || {
        let stacks = anneal.json(&["stack", "list"])?.to_string();
        let is_deleted = !stacks.contains("tf-destroyed");
        is_deleted.then_some(()).ok_or(stacks)
    });
    for plan in ["saved.plan", "tf-saved.plan"] {
        anneal.ok(&["apply", plan, "--yes", WAIT]);
    }
    anneal.ok(&["stack", "approve", "held", "--yes", WAIT]);
    apply_reviews(&anneal, &sources);
    assert_policy_and_secret_apply(&anneal);
    for stack in ["tf-converged", "tf-reader", "tf-killed", "tf-paused"] {
        anneal.ok(&["plan", stack, "--refresh", "--detailed-exitcode"]);
    }
    if recording.level < 3 {
        assert_stack_gains_an_identity(&anneal, &sources);
    }
    assert_final_objects(objects, &before);

    anneal.ok(&["destroy", "tf-converged", "--yes", WAIT]);
    let mut left = objects.names();
    left.retain(|name| name.starts_with("tf-converged-"));
    assert_eq!(left, [""; 0]);
    assert_prevent_destroy_stops_a_mark(&anneal, &sources);
    recording.stop();
}

fn assert_prevent_destroy_stops_a_mark(anneal: &Anneal, sources: &Path) {
    let block = "resource \"terraform_data\" \"a\" {\n lifecycle { prevent_destroy = true }\n}";
    fs::create_dir(sources.join("guarded")).expect("the sources are writable");
    fs::write(sources.join("guarded/main.tf"), block).expect("the sources are writable");
    anneal.ok(&["apply", "./guarded", "--yes", WAIT]);
    let refused = anneal.run(&["resource", "mark", "guarded", "terraform_data.a"]);
    assert!(refused.err.contains("is protected"), "{refused:?}");
}

/// A stack of 0.2.0 has no identity, and accepts one only from the backend that the stack last had.
fn assert_stack_gains_an_identity(anneal: &Anneal, sources: &Path) {
    let (apply, backend) = (
        ["apply", "tf-killed", "--yes", WAIT],
        sources.join("tf-killed/backend.tf"),
    );
    let block = "terraform {\n backend \"gcs\" { bucket = \"other\" }\n}";
    fs::write(&backend, block).expect("the sources are writable");
    let refused = anneal.run(&apply);
    assert!(refused.err.contains("--move-identity"), "{refused:?}");
    fs::remove_file(backend).expect("the file exists");
    anneal.ok(&apply);
    let shown = anneal.ok(&["stack", "show", "tf-killed"]);
    assert!(shown.out.contains("tf-identity="), "{shown:?}");
}

fn in_team(anneal: &Anneal, arguments: &[&str]) -> CommandOutput {
    anneal.run(&[arguments, &["--namespace", "team"]].concat())
}

/// Applies the approved reviews, and the pending reviews once a second person has approved them.
fn apply_reviews(anneal: &Anneal, sources: &Path) {
    for stack in ["approved", "tf-approved", "pending", "tf-pending"] {
        let id = fs::read_to_string(sources.join(format!("{stack}.review"))).expect("a review id");
        let review = |verb: &str, flag: &str, token: &str| {
            let arguments = ["review", verb, id.trim(), flag, "--token-file", token];
            in_team(anneal, &arguments)
        };
        if stack.ends_with("pending") {
            let unapproved = review("apply", WAIT, "author.token");
            assert_eq!(unapproved.code, 1, "{stack}: {unapproved:?}");
            let own = review("approve", "--yes", "author.token");
            assert_eq!(own.code, 1, "{stack}: {own:?}");
            let approved = review("approve", "--yes", "reviewer.token");
            assert_eq!(approved.code, 0, "{stack}: {approved:?}");
        }
        let applied = review("apply", WAIT, "author.token");
        assert_eq!(applied.code, 0, "{stack}: {applied:?}");
    }
}

fn assert_policy_and_secret_apply(anneal: &Anneal) {
    let up = ["up", "secret.yaml", WAIT];
    let rejected = in_team(anneal, &up);
    assert!(rejected.err.contains("--request-review"), "{rejected:?}");
    anneal.ok(&["namespace", "set", "team", "--require-approval", "none"]);
    let accepted = in_team(anneal, &up);
    assert_eq!(accepted.code, 0, "{accepted:?}");
    let secret = fs::read_to_string(Path::new(OBJECTS_ROOT).join("secret"));
    assert_eq!(secret.expect("the command ran"), "recorded-secret");
}

/// Asserts that each declared object exists exactly once with its declared value, and that nothing
/// else exists. Of the declared objects in `before`, only the held one may have been replaced.
fn assert_final_objects(objects: &ObjectDirectory, before: &[String]) {
    let stacks = CHANGED_STACKS
        .iter()
        .flat_map(|stack| [stack.to_string(), format!("tf-{stack}")])
        .chain(["applied", "tf-converged"].map(str::to_owned));
    let declared = stacks
        .flat_map(|stack| VERSION_2.map(|(name, value)| (format!("{stack}-{name}"), value)))
        .chain(["held-data", "held-port"].map(|name| (name.to_owned(), 1)));
    let expected: BTreeMap<String, Vec<Value>> = declared
        .map(|(name, value)| (name, vec![value.into()]))
        .collect();

    let after = objects.names();
    let mut actual: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for file in &after {
        let text = fs::read(objects.path().join(file)).expect("the object is readable");
        let object: Value = serde_json::from_slice(&text).expect(file);
        let values = actual.entry(object_name(file).to_owned()).or_default();
        values.push(object["value"].clone());
    }
    assert_eq!(actual, expected);

    let replaced: Vec<&str> = (before.iter())
        .filter(|file| !after.contains(file))
        .map(|file| object_name(file))
        .filter(|name| expected.contains_key(*name))
        .collect();
    assert_eq!(replaced, ["held-data"]);
}
