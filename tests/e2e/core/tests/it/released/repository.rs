//! Tests that the current build continues with the issuer, the records of `apply --all`, the
//! reviews of a key, a backup and the local state of an earlier release.
//! `scripts/record-repository.sh` describes the stacks.

use std::{fs, process::Command};

use anneal_test_harness::Anneal;
use serde_json::Value;

use super::{
    ObjectDirectory, Recording, collect_differences, json, ok, read_json, refused, releases,
    source, wait_for,
};

pub(super) fn finish(recording: &mut Recording, objects: &ObjectDirectory) {
    let before = objects.names();
    let anneal = recording.start_in_sources();
    let in_checkout = Anneal::against(&recording.listen, &source("repo"))
        .with_variables(recording.variables.clone());
    assert_killed_apply_finishes(&anneal, objects);
    assert_settings_are_shown_as_recorded(&anneal);
    assert_recorded_keys_sign(&anneal);
    assert_roots_are_planned_with_their_recorded_inputs(&in_checkout);
    assert_approved_review_is_applied(&in_checkout, objects);
    assert_pending_review_keeps_its_key(&in_checkout, objects);
    assert_roots_are_skipped_after_an_apply(&in_checkout, objects);
    assert_eq!(
        objects.deleted_since(&before),
        ["tf-killed-first-1", "tf-killed-removed"]
    );
    recording.stop();
}

/// Only the unapplied tail of the log has this stack.
fn assert_killed_apply_finishes(anneal: &Anneal, objects: &ObjectDirectory) {
    wait_for(anneal, "tf-killed", "/status", "converged");
    assert_eq!(
        objects.values("tf-killed"),
        ["added=2", "first-2=2", "kept=1", "last-2=2", "updated=2"]
    );
}

/// `namespace show` lists the standing read of the stack `tf-follower`.
fn assert_settings_are_shown_as_recorded(anneal: &Anneal) {
    let mut mismatches = Vec::new();
    for (file, command, pointer) in [
        ("issuer.json", "cluster issuer show", ""),
        ("rules.json", "namespace credentials list issued", ""),
        ("namespace.json", "namespace show default", "/readers"),
    ] {
        let recorded = read_json(&source(file));
        let recorded = recorded.pointer(pointer).expect(file);
        let shown = json(anneal, &format!("{command} -o json"));
        let shown = shown.pointer(pointer).expect(command);
        collect_differences(command, recorded, shown, &mut mismatches);
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

/// Applies `tf-issued` again, and returns the header and the claims of the token that its
/// provisioner has received. The keys that the release exported must verify that token.
fn issue_token(anneal: &Anneal, run: u32) -> Value {
    fs::remove_file(source("issued.jwt")).expect("the previous token");
    let apply = "apply tf-issued --namespace issued --yes --wait=120s";
    ok(anneal, &format!("{apply} --var run={run}"));
    let verified = Command::new("python3")
        .arg(releases().join("verify_token.py"))
        .args(["issued.jwt", "keys/.well-known/jwks.json"].map(source))
        .output()
        .expect("Python starts");
    assert!(verified.status.success(), "{verified:?}");
    serde_json::from_slice(&verified.stdout).expect("a JSON object")
}

fn assert_recorded_keys_sign(anneal: &Anneal) {
    let recorded = read_json(&source("issuer.json"));
    let key_id = |state: &str| {
        let mut keys = recorded["keys"].as_array().into_iter().flatten();
        &keys.find(|key| key["state"] == state).expect(state)["id"]
    };
    let token = issue_token(anneal, 2);
    assert_eq!(&token["kid"], key_id("active"));
    assert_eq!(token["iss"], recorded["url"]);
    assert_eq!(token["aud"], "recorded");
    assert_eq!(token["sub"], "namespace:issued:stack:tf-issued:phase:apply");

    ok(anneal, "cluster issuer activate");
    assert_eq!(&issue_token(anneal, 3)["kid"], key_id("next"));
}

/// Describes each root of `plan --all` as `DIRECTORY: STATUS: REASON`.
fn plan_roots(anneal: &Anneal) -> Vec<String> {
    let report = json(anneal, "plan --all -o json");
    let roots = report["roots"].as_array().expect("a list of roots");
    let describe = |root: &Value| {
        let fields = ["directory", "status", "reason"].into_iter();
        let fields = fields.filter_map(|field| root[field].as_str());
        fields.collect::<Vec<&str>>().join(": ")
    };
    roots.iter().map(describe).collect()
}

/// The reasons show that the recorded digests are still compared. Without its recorded variable
/// file, `shop` would have a change.
fn assert_roots_are_planned_with_their_recorded_inputs(anneal: &Anneal) {
    assert_eq!(
        plan_roots(anneal),
        [
            "approved: changes: the inputs have changed",
            "network: no_changes: another release of Anneal made the last apply",
            "pending: changes: the inputs have changed",
            "shop: no_changes: another release of Anneal made the last apply",
        ]
    );
}

fn assert_approved_review_is_applied(anneal: &Anneal, objects: &ObjectDirectory) {
    assert_eq!(objects.values("approved"), ["data=1"]);
    // A review from before the upgrade is not restricted, although its team now is.
    ok(
        anneal,
        "review apply --key pr-1 --token-file ../author.token",
    );
    assert_eq!(objects.values("approved"), ["data=2"]);
}

/// Of two reviews with one key, the later request replaces the other. That is the recorded one,
/// because its clock was ahead.
fn assert_pending_review_keeps_its_key(anneal: &Anneal, objects: &ObjectDirectory) {
    let id = fs::read_to_string(source("pending.review")).expect("a review id");
    let count_replaced = || {
        let listed = json(anneal, "review list --all -o json");
        let reviews = listed.as_array().expect("a list of reviews").iter();
        reviews.filter(|it| it["replaced_by"] == id.trim()).count()
    };
    assert_eq!(count_replaced(), 1);
    let request = "plan pending --request-review --review-key pr-2";
    let request = format!("{request} --token-file ../author.token");
    // The recorded token is limited to a namespace without a policy.
    refused(
        anneal,
        &request,
        "`anneal namespace set default --user UID`",
    );
    assert_eq!(count_replaced(), 1);
    assert_eq!(objects.values("pending"), ["data=1"]);

    // A cluster-wide token of the same name has the same identity, whereas a new policy would make
    // the recorded review stale.
    let token = ok(anneal, "token create author --role operator").out;
    fs::write(source("author.token"), token).expect("a token file");
    ok(anneal, &request);
    assert_eq!(count_replaced(), 2);

    let approve = "review approve --key pr-2 --yes";
    ok(anneal, &format!("{approve} --token-file ../reviewer.token"));
    ok(anneal, "review apply --key pr-2");
    assert_eq!(objects.values("pending"), ["data=3"]);
}

fn assert_roots_are_skipped_after_an_apply(anneal: &Anneal, objects: &ObjectDirectory) {
    ok(anneal, "apply --all --yes --wait=120s");
    assert_eq!(objects.values("shop"), ["data=25"]);
    let roots = ["approved", "network", "pending", "shop"];
    assert_eq!(
        plan_roots(anneal),
        roots.map(|root| format!("{root}: source_unchanged"))
    );
}

/// Follows the changelog: the team's namespace gets a policy, and the team requests its review again.
pub(super) fn set_team_policy(recording: &mut Recording, objects: &ObjectDirectory) {
    let anneal = recording.start_in_sources();
    assert_killed_apply_finishes(&anneal, objects);
    let allow_all = "--allow-type * --allow-provider * --allow-provisioner *";
    ok(&anneal, &format!("namespace set default {allow_all}"));

    let in_checkout = Anneal::against(&recording.listen, &source("repo"))
        .with_variables(recording.variables.clone());
    let team = "--token-file ../author.token";
    let apply = format!("review apply --key pr-1 {team}");
    let report = in_checkout.run(&Vec::from_iter(apply.split(' ')));
    let is_stale = report.out.contains("is stale, because the Unix user");
    assert!(report.code == 1 && is_stale, "{report:?}");
    assert_eq!(objects.values("approved"), ["data=1"]);
    let request = format!("plan approved --request-review {team}");
    ok(&in_checkout, &request);
    recording.stop();
}

/// Replaces the data directory with its backup, which is older than the stack `tf-killed`.
pub(super) fn restore_backup(recording: &mut Recording, objects: &ObjectDirectory) {
    let before = objects.names();
    fs::remove_dir_all(recording.home.join("data")).expect("the data directory");
    let offline = Anneal::in_dir(&recording.home).with_variables(recording.variables.clone());
    let restore = "cluster restore backup --data-dir data --keep-tokens";
    // The key comes from ANNEAL_ENCRYPTION_KEY_FILE.
    ok(&offline, restore);
    let anneal = recording.start_in_sources();
    ok(&anneal, "cluster resume --yes");

    recording.recorded_output.remove("default/tf-killed");
    let mut mismatches = Vec::new();
    for (stack, old) in &recording.recorded_output {
        let (namespace, name) = stack.split_once('/').expect("namespace/name");
        let show = format!("stack show {name} --namespace {namespace} -o json");
        let shown = json(&anneal, &show);
        for field in ["id", "revision", "outputs"] {
            let path = format!("{stack}.{field}");
            collect_differences(&path, &old["stack"][field], &shown[field], &mut mismatches);
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert_settings_are_shown_as_recorded(&anneal);
    assert_recorded_keys_sign(&anneal);
    ok(&anneal, "plan repo/network --refresh --detailed-exitcode");
    assert_eq!(objects.names(), before);
    recording.stop();
}

pub(super) fn use_local_state(recording: &mut Recording, objects: &ObjectDirectory) {
    let mut variables = recording.variables.clone();
    variables.retain(|(name, _)| name != "ANNEAL_ENCRYPTION_KEY_FILE");
    let anneal = Anneal::in_dir(&source("tf-local")).with_variables(variables);
    assert_eq!(ok(&anneal, "output first --raw").out, "tf-local-first-1");
    ok(&anneal, "plan --detailed-exitcode");
    assert_eq!(objects.values("tf-local").len(), 5);
    ok(&anneal, "destroy --yes");
    assert_eq!(objects.values("tf-local"), [""; 0]);
}
