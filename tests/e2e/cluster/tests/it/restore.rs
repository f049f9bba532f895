//! Tests how a restore handles revocations, creates and key rotations that happened after the
//! backup.

use std::fs;

use anneal_test_harness::{
    Anneal, Cluster, Credentials, Launch, MemberProcess, TEST_TIMEOUT, eventually,
};
use serde_json::{Value, json};

use crate::rest_service::{RestService, write_template};

/// Destroys the single member, restores `backup` in its place, and returns the command's output.
fn restore(cluster: &mut Cluster, data_dir: &str, flags: &[&str]) -> String {
    let restore = ["cluster", "restore", "backup", "--data-dir", data_dir];
    let output = cluster.anneal().ok(&[&restore, flags].concat()).out;
    let data_dir = cluster.dir().join(data_dir);
    cluster.members[0].restart_with_data_dir(data_dir, Vec::new());
    output
}

/// Polls `whoami` until it fails with `expected_error`. If `expected_error` is empty, polls until
/// the command succeeds.
fn wait_for_whoami(anneal: &Anneal, expected_error: &str) {
    eventually("the member answers as expected", TEST_TIMEOUT, || {
        let result = anneal.run(&["whoami"]);
        if (result.code == 0) == expected_error.is_empty() && result.err.contains(expected_error) {
            Ok(())
        } else {
            Err(format!("{result:?}"))
        }
    });
}

fn wait_until_converged(anneal: &Anneal, stack: &str) {
    eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", stack])?;
        let converged = stack["status"] == "converged";
        converged.then_some(()).ok_or(stack.to_string())
    });
}

#[test]
fn restore_revokes_tokens_unless_the_operator_keeps_them() {
    let mut cluster = Cluster::start(1, &[]);
    let admin = cluster.anneal();
    let [(leaked_id, leaked), (ci_id, ci)] = ["leaked", "ci"].map(|name| {
        let token = admin.ok(&["token", "create", name, "--role", "viewer"]).out;
        let id = token.split('_').nth(1).expect("an id").to_owned();
        let variable = ("ANNEAL_TOKEN".to_owned(), token.trim().to_owned());
        (id, admin.clone().with_variables(vec![variable]))
    });
    admin.ok(&["cluster", "backup", "backup"]);
    admin.ok(&["token", "revoke", &leaked_id]);

    let output = restore(&mut cluster, "none", &[]);
    assert!(output.contains(&format!("{ci_id}  ci")), "{output}");
    wait_for_whoami(&leaked, "is unknown or has been revoked");
    wait_for_whoami(&ci, "is unknown or has been revoked");

    restore(&mut cluster, "one", &["--keep-token", &ci_id]);
    wait_for_whoami(&ci, "");
    wait_for_whoami(&leaked, "is unknown or has been revoked");

    let output = restore(&mut cluster, "all", &["--keep-tokens"]);
    assert!(output.contains("Tokens that you revoked"), "{output}");
    wait_for_whoami(&leaked, "");

    let typo = ["cluster", "restore", "backup", "--data-dir", "typo"];
    let rejected = admin.run(&[&typo[..], &["--keep-token", "nosuchid"]].concat());
    assert!(rejected.err.contains("nosuchid"), "{rejected:?}");
    assert!(!cluster.dir().join("typo").exists());
}

#[test]
fn restore_revokes_client_certificates_and_on_request_those_of_members() {
    let mut cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let admin = cluster.anneal();
    let key = cluster.credentials().expect("a key").encryption_key_file();
    let key = ["--encryption-key-file", key.as_str()];
    admin.ok(&["cluster", "backup", "backup"]);
    let flags = cluster.credentials().expect("certificates").flags();
    let variables = flags.chunks(2).take(3).map(|flag| {
        let name = flag[0].trim_start_matches("--tls-").to_uppercase();
        (format!("ANNEAL_TLS_{name}"), flag[1].clone())
    });
    let member = admin.clone().with_variables(variables.collect());
    let renew = "tls client tester --role admin --renew --dir credentials";
    let renew = Vec::from_iter(renew.split(' '));
    let cut_off = "issued before the cluster was restored";

    // Keep: the operator still trusts the certificates.
    let keeping = [&key[..], &["--keep-certificates"]].concat();
    let output = restore(&mut cluster, "kept", &keeping);
    assert!(output.contains("anneal cluster revoke"), "{output}");
    wait_for_whoami(&admin, "");

    let output = restore(&mut cluster, "default", &key);
    assert!(output.contains("--role admin --renew"), "{output}");
    wait_for_whoami(&admin, cut_off);
    // Keep: the certificates of members, and the first one that is issued afterwards.
    member.ok(&["whoami"]);
    admin.ok(&renew);
    admin.ok(&["whoami"]);

    let revoking = [&key[..], &["--revoke-certificates"]].concat();
    restore(&mut cluster, "revoked", &revoking);
    admin.ok(&renew);
    wait_for_whoami(&member, cut_off);
    eventually("the cluster resumes", TEST_TIMEOUT, || {
        admin.json(&["cluster", "resume"])
    });
    cluster.credentials().expect("a CA").renew_certificate();
    cluster.members[0].restart();
    cluster.add(&[]);
    cluster.wait_for_voters(2);
}

/// Restores a backup of `cluster` into a new member with another address and the given `flags`.
fn restore_beside(cluster: &Cluster, restore_flags: &[&str], flags: &[&str]) -> MemberProcess {
    cluster.anneal().ok(&["cluster", "backup", "backup"]);
    let restore = ["cluster", "restore", "backup", "--data-dir", "copy"];
    cluster.anneal().ok(&[&restore, restore_flags].concat());
    MemberProcess::start(Launch::new(cluster.dir().join("copy")).with_flags(flags))
}

fn assert_resumes_only_after_stop(old: &mut Cluster, restored: &Anneal, expected_error: &str) {
    eventually("the resume is refused", TEST_TIMEOUT, || {
        let refused = restored.run(&["cluster", "resume"]);
        assert_ne!(refused.code, 0, "{refused:?}");
        let is_expected = refused.err.contains(expected_error);
        is_expected.then_some(()).ok_or(refused.err)
    });
    old.members[0].kill();
    restored.ok(&["cluster", "resume"]);
}

#[test]
fn copy_without_tls_does_not_resume_beside_a_cluster_with_tls() {
    let mut old = Cluster::start_secure(Vec::new(), 1, &[]);
    let key = old.credentials().expect("a key").encryption_key_file();
    let key = ["--encryption-key-file", key.as_str()];
    let copy = restore_beside(&old, &key, &key);
    let restored = Anneal::against(copy.address(), old.dir());
    assert_resumes_only_after_stop(&mut old, &restored, "answers with TLS");
}

#[test]
fn copy_with_tls_does_not_resume_beside_a_cluster_without_tls() {
    let mut old = Cluster::start(1, &[]);
    let credentials = Credentials::generate(&old.dir().join("tls"), vec!["127.0.0.1".to_owned()]);
    let flags = credentials.flags();
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let copy = restore_beside(&old, &["--keep-certificates"], &flags);
    let restored = Anneal::against(copy.address(), old.dir());
    let restored = restored.with_variables(credentials.variables());
    assert_resumes_only_after_stop(&mut old, &restored, "is still running");
}

#[test]
fn lost_host_is_listed_after_a_restore_on_another_host() {
    let old = Cluster::start(1, &["--host-id", "lost"]);
    let file = json!({"type": "Anneal::File", "properties": {"path": old.dir().join("page")}});
    let template = write_template(&old, "shop", &json!({"page": file}));
    old.anneal().ok(&["up", "shop", "-f", &template]);
    let copy = restore_beside(&old, &[], &["--host-id", "new"]);
    let restored = Anneal::against(copy.address(), old.dir());
    let wait_for_hosts = |expected: &[&str]| {
        eventually("the hosts are listed", TEST_TIMEOUT, || {
            let listed = restored.run(&["engine", "list"]).out;
            let hosts = listed.lines().skip(1);
            let hosts = hosts.filter_map(|line| line.split_whitespace().last());
            let is_expected = hosts.eq(expected.iter().copied());
            is_expected.then_some(()).ok_or(listed)
        });
    };
    wait_for_hosts(&["new", "lost"]);
    restored.ok(&["engine", "forget", "lost"]);
    wait_for_hosts(&["new"]);
}

#[test]
fn deletion_that_was_pending_at_the_backup_needs_confirmation() {
    let (mut cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let anneal = cluster.anneal();
    let resources = json!({"disk": service.resource("named", "disk", json!({}))});
    let file = write_template(&cluster, "shop", &resources);
    anneal.ok(&["up", "shop", "-f", &file]);
    anneal.ok(&["cluster", "pause"]);
    anneal.ok(&["stack", "delete", "shop"]);
    anneal.ok(&["cluster", "backup", "backup"]);

    restore(&mut cluster, "restored", &[]);
    wait_for_whoami(&anneal, "");
    let refused = anneal.run(&["cluster", "resume"]);
    let warning = "disk in stack shop may be deleted";
    assert!(
        refused.code == 1 && refused.err.contains(warning),
        "{refused:?}"
    );
    assert_eq!(service.names(), ["disk"]);
}

#[test]
fn objects_created_after_the_backup_are_adopted_or_announced() {
    let (mut cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let anneal = cluster.anneal();
    let tagged = |name: &str| {
        let body = json!({"name": name, "tag": "{instance}"});
        let overrides = json!({"body": body, "find": {"path": "?tag={instance}"}});
        service.resource("tagged", name, overrides)
    };
    // Create a decoy: an object named `twin` that belongs to another stack. The decoy has a
    // different ownership tag, so the resource `twin` must not adopt it later.
    let file = write_template(&cluster, "old", &json!({"first": tagged("twin")}));
    anneal.ok(&["up", "old", "-f", &file]);
    let resources = json!({
        "tagged": tagged("tagged"),
        "unread": service.resource("named", "unread", json!({"read": null, "find": {}})),
        "keyed": service.resource("keyed", "keyed", json!({"idempotency_header": "Key"})),
        "blind": {"type": "Anneal::Command", "properties": {"create": "true"}},
        "value": {"type": "OS::Heat::Value", "properties": {"value": 1}},
    });
    let file = write_template(&cluster, "shop", &resources);
    anneal.ok(&["cluster", "pause"]);
    anneal.submit(&["shop", "-f", &file]);
    anneal.ok(&["cluster", "backup", "backup"]);
    let ordinary = anneal.ok(&["cluster", "resume"]);
    assert!(!ordinary.err.contains("warning"), "{ordinary:?}");
    wait_until_converged(&anneal, "shop");

    restore(&mut cluster, "restored", &[]);
    wait_for_whoami(&anneal, "");
    let preview = anneal.ok(&["cluster", "resume", "--preview", "-o", "json"]);
    let pending: Vec<Value> = serde_json::from_str(&preview.out).expect("a list");
    let row = |it: &Value| json!([it["resource"], it["action"], it["may_duplicate"]]);
    let expected = json!([
        ["blind", "create", true],
        ["keyed", "create", true],
        ["tagged", "take_back", false],
        ["unread", "take_back", false],
        ["value", "create", false],
    ]);
    assert_eq!(pending.iter().map(row).collect::<Value>(), expected);
    for warning in ["2 resources may be created a second time", "--adopt"] {
        assert!(preview.err.contains(warning), "{preview:?}");
    }

    // Import the existing object, as the warning advises.
    anneal.submit(&["shop", "-f", &file, "--import", "keyed=1"]);
    let file = write_template(&cluster, "new", &json!({"twin": tagged("twin")}));
    anneal.submit(&["new", "-f", &file, "--adopt"]);
    for (flags, expected) in [
        (&[][..], "blind in stack shop"),
        (&["--no-refresh"], "was recovered"),
    ] {
        let refused = anneal.run(&[&["cluster", "resume"], flags].concat());
        assert!(
            refused.code == 1 && refused.err.contains(expected),
            "{refused:?}"
        );
        assert!(!refused.err.contains("keyed"), "{refused:?}");
    }
    anneal.ok(&["cluster", "resume", "--yes"]);
    wait_until_converged(&anneal, "shop");
    wait_until_converged(&anneal, "new");
    assert_eq!(
        service.names(),
        ["keyed", "tagged", "twin", "twin", "unread"]
    );
    anneal.ok(&["stack", "delete", "shop", "--wait"]);
    assert_eq!(service.names(), ["twin", "twin"]);
}

#[test]
fn an_object_replaced_after_the_backup_is_announced_and_can_be_adopted() {
    let (mut cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let anneal = cluster.anneal();
    let declare = |cluster: &Cluster, name: &str| {
        let mut user = service.resource("users", name, json!({"find": {}}));
        user["replacement_policy"] = "create_first".into();
        write_template(cluster, "shop", &json!({"user": user}))
    };
    anneal.ok(&["up", "shop", "-f", &declare(&cluster, "before")]);
    anneal.ok(&["cluster", "backup", "backup"]);
    let file = declare(&cluster, "after");
    anneal.ok(&["up", "shop", "-f", &file]);

    restore(&mut cluster, "restored", &[]);
    let preview = || {
        let pending = eventually("a preview", TEST_TIMEOUT, || {
            anneal.json(&["cluster", "resume", "--preview"])
        });
        json!([pending[0]["action"], pending[0]["may_duplicate"]])
    };
    // The recreation of the missing object is held.
    assert_eq!(preview(), json!(["none", false]));
    anneal.submit(&["shop", "-f", &file, "--adopt"]);
    assert_eq!(preview(), json!(["take_back", false]));
    anneal.ok(&["cluster", "resume"]);
    wait_until_converged(&anneal, "shop");
    assert_eq!(service.names(), ["after"]);
}

#[test]
fn preview_shows_planned_replacements_and_reported_drift() {
    let mut cluster = Cluster::start(1, &[]);
    let (anneal, home) = (cluster.anneal(), tempfile::tempdir().expect("a directory"));
    let page = home.path().join("page");
    let declare = |name: &str| {
        let resources = json!({
            "data": {"type": "Anneal::Directory", "properties": {"path": home.path().join(name)}},
            "page": {"type": "Anneal::File", "properties": {"path": page, "content": "one"}},
        });
        write_template(&cluster, "shop", &resources)
    };
    anneal.ok(&["up", "shop", "-f", &declare("data"), "--drift", "report"]);
    anneal.ok(&["cluster", "pause"]);
    let pending = anneal.run(&[
        "apply",
        &declare("typo"),
        "--stack",
        "shop",
        "--yes",
        "--wait=0",
    ]);
    assert_eq!(pending.code, 4, "{pending:?}");
    anneal.ok(&["cluster", "backup", "backup"]);
    fs::write(&page, "two").expect("a file");

    restore(&mut cluster, "restored", &[]);
    wait_for_whoami(&anneal, "");
    let refused = anneal.run(&["cluster", "resume"]);
    assert!(
        refused.code == 1 && refused.err.contains("object of data") && refused.out.contains("page"),
        "{refused:?}"
    );
}

#[test]
fn restore_names_the_key_that_a_backup_needs() {
    let keys = tempfile::tempdir().expect("a directory");
    let key_file = |name: &str, letters: &[&str]| {
        let path = keys.path().join(name);
        let lines: Vec<String> = letters.iter().map(|letter| letter.repeat(40)).collect();
        fs::write(&path, lines.join("\n")).expect("a key file");
        path.display().to_string()
    };
    let cluster = Cluster::start(1, &["--encryption-key-file", &key_file("old", &["a"])]);
    let anneal = cluster.anneal();
    let backup = anneal.json(&["cluster", "backup", "backup"]);
    let backup = backup.expect("a backup");
    let key_id = backup["key_id"].as_str().expect("a key id");
    let restore = |flags: &[&str]| {
        let restore = ["cluster", "restore", "backup", "--data-dir", "restored"];
        anneal.run(&[&restore, flags].concat())
    };
    let rotated = key_file("rotated", &["b"]);
    for flags in [&["--encryption-key-file", &rotated][..], &[]] {
        let rejected = restore(flags);
        let needed = format!("needs the encryption key with id {key_id}");
        assert!(rejected.err.contains(&needed), "{rejected:?}");
    }
    let both = key_file("both", &["b", "a"]);
    assert_eq!(restore(&["--encryption-key-file", &both]).code, 0);
}

#[test]
fn preview_lists_an_interrupted_update_and_its_dependent() {
    let mut cluster = Cluster::start(1, &[]);
    let (anneal, home) = (cluster.anneal(), tempfile::tempdir().expect("a directory"));
    let directory = home.path().display();
    let declare = |value: u8| {
        let write = format!("echo {value} > {directory}/value");
        let resources = json!({
            "first": {"type": "Anneal::Command", "properties": {
                "create": write,
                "update": format!(
                    "touch {directory}/started; until [ -e {directory}/open ]; do sleep 0.05; done; {write}"
                ),
                "read": format!("sleep 1; test -e {directory}/value"),
                "environment": {"VALUE": value.to_string()},
            }},
            "second": {"type": "Anneal::File", "depends_on": "first", "properties": {
                "path": home.path().join("page"),
                "content": value.to_string(),
            }},
        });
        write_template(&cluster, "shop", &resources)
    };
    anneal.ok(&["up", "shop", "-f", &declare(1)]);
    anneal.submit(&["shop", "-f", &declare(2)]);
    anneal_test_support::wait_for_path(&home.path().join("started"));
    anneal.ok(&["cluster", "backup", "backup"]);
    std::fs::write(home.path().join("open"), "").expect("a file");
    wait_until_converged(&anneal, "shop");

    restore(&mut cluster, "restored", &[]);
    let pending = eventually("a preview", TEST_TIMEOUT, || {
        anneal.json(&["cluster", "resume", "--preview"])
    });
    let rows = pending.as_array().expect("a list").iter();
    let rows = rows.map(|it| json!([it["resource"], it["action"]]));
    let expected = json!([["first", "update"], ["second", "update"]]);
    assert_eq!(rows.collect::<Value>(), expected, "{pending}");
}
