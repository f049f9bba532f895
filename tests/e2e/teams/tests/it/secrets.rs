//! Tests for `anneal secret`, and for secrets as template parameters.

use std::fs::{self, File};
use std::process::{Command, Output};

use anneal_test_harness::Cluster;

const TEMPLATE: &str = "\
heat_template_version: 2021-04-16
parameters:
  password: {type: string, hidden: true}
  region: {type: string, hidden: true, default: north}
resources:
  database:
    type: OS::Heat::Value
    properties: {value: {list_join: ['@', [{get_param: password}, {get_param: region}]]}}
outputs:
  address: {value: {get_attr: [database, value]}}
";

fn set(cluster: &Cluster, name: &str, value: &str) -> Output {
    let path = cluster.dir().join("value");
    fs::write(&path, value).unwrap();
    let mut command = cluster.anneal().command(&["secret", "set", name]);
    command.stdin(File::open(&path).unwrap()).output().unwrap()
}

fn assert_fails(output: &Output, reason: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains(reason),
        "{error}"
    );
}

#[test]
fn secret_sets_a_parameter_of_its_namespace_and_is_never_stored_in_plain_text() {
    let mut cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("db.yaml"), TEMPLATE).unwrap();
    assert!(
        set(&cluster, "PARAM_password", "\u{feff}first-value\r\n")
            .status
            .success()
    );
    assert!(set(&cluster, "PARAM_region", "south").status.success());
    cluster.members[0].kill();
    cluster.members[0].restart();
    cluster.wait_for_voters(1);

    let address = || anneal.json(&["output", "db", "address"]).unwrap();
    anneal.ok(&["up", "db.yaml"]);
    assert_eq!(address(), "first-value@north");
    let mut elsewhere = anneal.command(&["up", "db.yaml", "--namespace", "shop"]);
    assert_fails(&elsewhere.output().unwrap(), "missing parameter value");

    // Change the secret. The stack must keep the old value during a drift check, and switch to the
    // new value only when the template is submitted again.
    assert!(
        set(&cluster, "PARAM_password", "second-value")
            .status
            .success()
    );
    anneal.ok(&["stack", "check", "db", "--wait=60s"]);
    assert_eq!(address(), "first-value@north");
    let keep = ["apply", "--stack", "db", "--yes"];
    anneal.ok(&keep);
    assert_eq!(address(), "second-value@north");
    anneal.ok(&["up", "db.yaml", "-p", "password=explicit"]);
    anneal.ok(&keep);
    assert_eq!(address(), "explicit@north");
    let destroy = anneal.run(&["plan", "--destroy", "db.yaml", "-p", "password=other"]);
    assert_eq!(destroy.code, 0, "{}", destroy.err);
    assert!(
        destroy.err.contains("-p and -e are ignored"),
        "{}",
        destroy.err
    );
    anneal.ok(&["up", "db.yaml"]);
    assert_eq!(address(), "second-value@north");

    for listing in [["secret", "list"], ["cluster", "audit"]] {
        let text = anneal.json(&listing).unwrap().to_string();
        assert!(
            text.contains("PARAM_password") && !text.contains("-value"),
            "{text}"
        );
    }
    let mut search = Command::new("grep");
    search
        .args(["-rqE", "first-value|second-value"])
        .arg(cluster.members[0].data_dir());
    // `grep` exits with 1 if nothing matches, and with 2 if it could not search.
    assert_eq!(search.status().unwrap().code(), Some(1));

    let delete = || {
        anneal
            .json(&["secret", "delete", "PARAM_password"])
            .unwrap()["changed"]
            .clone()
    };
    assert_eq!([delete(), delete()], [true, false]);
    assert_eq!(address(), "second-value@north");

    // An attribute that is not marked as sensitive may hold a former secret.
    let unmarked = TEMPLATE.replace("hidden: true", "hidden: false");
    fs::write(cluster.dir().join("old.yaml"), unmarked).unwrap();
    anneal.ok(&["up", "old.yaml", "-p", "password=first-value"]);
    let token = anneal.ok(&["token", "create", "eve", "--role", "viewer"]);
    fs::write(cluster.dir().join("eve.token"), token.out).unwrap();
    let shown = anneal.ok(&["output", "--stack", "old", "--token-file", "eve.token"]);
    assert!(!shown.out.contains("first-value"), "{shown:?}");
}

#[test]
fn changed_user_makes_open_reviews_stale_but_an_unrelated_secret_does_not() {
    let cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("db.yaml"), TEMPLATE).unwrap();
    let set_account = |value| assert!(set(&cluster, "ACCOUNT", value).status.success());
    let run = |line: &str| drop(anneal.ok(&Vec::from_iter(line.split(' '))));
    let changes: [(&dyn Fn(), &str); 6] = [
        (&|| set_account("test"), "pending"),
        (&|| set_account("production"), "pending"),
        (&|| run("secret delete ACCOUNT"), "pending"),
        (&|| run("namespace set default --user 61301"), "stale"),
        (&|| run("namespace set default --max-stacks 9"), "pending"),
        (&|| run("namespace unset default"), "stale"),
    ];
    for (change, expected) in changes {
        let review = anneal.json(&["plan", "db.yaml", "-p", "password=a", "--request-review"]);
        change();
        let review = anneal.json(&["review", "show", review.unwrap()["id"].as_str().unwrap()]);
        assert_eq!(review.unwrap()["state"], expected);
    }
}

#[test]
fn only_a_secret_that_feeds_the_plan_voids_its_approval() {
    let cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("db.yaml"), TEMPLATE).unwrap();
    fs::create_dir(cluster.dir().join("app")).unwrap();
    let source = "variable \"password\" { sensitive = true }\n\
                  resource \"terraform_data\" \"db\" { input = var.password }\n";
    fs::write(cluster.dir().join("app/main.tf"), source).unwrap();
    let token = anneal
        .ok(&["token", "create", "ann", "--role", "operator"])
        .out;
    fs::write(cluster.dir().join("ann.token"), token).unwrap();
    let set_all = |json: &str| {
        let output = set(&cluster, "--json", json);
        assert!(output.status.success(), "{output:?}");
    };
    set_all(r#"{"PARAM_password": "first", "TF_VAR_password": "first", "KEY": "first"}"#);
    // One invalid value keeps the other from being stored.
    assert_fails(
        &set(&cluster, "--json", r#"{"A": "a", "B": ""}"#),
        "is empty",
    );
    assert_fails(
        &set(&cluster, "--json", r#"{"A": "a", "A": "b"}"#),
        "A is given twice",
    );
    assert!(
        !anneal
            .json(&["secret", "list"])
            .unwrap()
            .to_string()
            .contains("\"A\"")
    );

    for (source, feeding) in [("db.yaml", "PARAM_password"), ("app", "TF_VAR_password")] {
        for (changed, is_applied) in [(feeding, false), ("KEY", true)] {
            let review = anneal
                .json(&[
                    "plan",
                    source,
                    "--request-review",
                    "--token-file",
                    "ann.token",
                ])
                .unwrap();
            let id = review["id"].as_str().unwrap();
            anneal.ok(&["review", "approve", id, "--yes"]);
            set_all(&format!(r#"{{"{changed}": "for-{source}"}}"#));
            let output = anneal.run(&["review", "apply", id]);
            assert_eq!(output.code == 0, is_applied, "{changed}: {output:?}");
            assert_eq!(
                output.err.contains("stale"),
                !is_applied,
                "{changed}: {output:?}"
            );
        }
    }
}

#[test]
fn invalid_secrets_and_unencrypted_clusters_are_rejected() {
    let cluster = Cluster::start(1, &[]);
    let too_long = "x".repeat(65 * 1024);
    for (name, value, reason) in [
        ("TOKEN", "value", "--encryption-key-file"),
        ("TOKEN", "value \n", "ends with whitespace"),
        ("TOKEN=value", "", "standard input"),
        ("my-token", "value", "invalid secret name"),
        ("", "value", "invalid secret name"),
        ("LD_PRELOAD", "value", "reserved"),
        ("TOKEN", "\n", "is empty"),
        ("TOKEN", "a\0b", "NUL"),
        ("TOKEN", &too_long, "64 KiB"),
    ] {
        assert_fails(&set(&cluster, name, value), reason);
    }
}
