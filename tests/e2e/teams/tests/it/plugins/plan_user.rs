//! Tests of namespaces whose plans run as a second Unix user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Stdio;

use anneal_client::{Client, RequestId, v1};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::fixture::{Fixture, require_root};
use super::local_exec;

const USER: &str = "61211";
const PLAN_USER: &str = "61212";

/// Returns a cluster with the namespace `red`, and with a directory `../open` that anybody can
/// write.
fn start() -> (Fixture, String) {
    require_root();
    let cluster = Fixture::start(1);
    cluster.set_policy("red", &["--user", USER, "--plan-user", PLAN_USER]);
    let open = cluster.project.path("../open");
    fs::create_dir(&open).unwrap();
    fs::set_permissions(&open, Permissions::from_mode(0o777)).unwrap();
    (cluster, open.display().to_string())
}

/// Returns the users as which plugins have started since the last call.
fn take_users(cluster: &Fixture) -> Vec<String> {
    let starts = cluster.take_starts();
    Vec::from_iter(starts.iter().map(|it| it.replace(':', "")))
}

#[test]
fn plan_cannot_read_the_credentials_or_the_files_of_a_running_apply() {
    let (cluster, open) = start();
    let (project, red) = (&cluster.project, cluster.team("red"));
    // The provisioner leaves links to its secrets.
    let command = format!(
        "echo PLANTED > generated; chmod 644 generated; ln -s $PWD/generated {open}/generated; \
         ln -s $KEY_FILE {open}/file; ln -s /proc/$$/environ {open}/environment; \
         touch {open}/started; while [ -e {open}/started ]; do sleep 0.05; done"
    );
    project.write("main.tf", &local_exec(&command));
    project.write("../key", "PLANTED");
    let key = project.path("../key").display().to_string();
    let mut apply = red.command(&["apply", "--yes", "--pass-env=KEY*", "--pass-file", &key]);
    apply.env("KEY", "PLANTED").env("KEY_FILE", &key);
    apply.stdout(Stdio::null()).stderr(Stdio::null());
    let mut apply = apply.spawn().unwrap();
    let started = Path::new(&open).join("started");
    eventually("the provisioner runs", TEST_TIMEOUT, || {
        started.exists().then_some(()).ok_or(String::new())
    });

    let probe = format!(
        r#"data "rehearsal_login" "probe" {{
          for_each = toset(["environment", "file", "generated"])
          file     = "{open}/${{each.key}}"
        }}
        output "seen" {{
          value = "[${{join(" ", [for name, login in data.rehearsal_login.probe : name
            if strcontains(nonsensitive(sensitive(login.token)), "PLANTED")])}}]"
        }}"#
    );
    project.write("../probe/main.tf", &probe);
    let directory = project.path("../probe").display().to_string();
    let assert_seen = |arguments: &[&str], expected: &str| {
        let output = red.run(&[arguments, &[&directory]].concat());
        assert!(output.out.contains(expected), "{arguments:?}: {output:#?}");
    };
    assert_seen(&["plan"], "\"[]\"");
    assert_seen(&["plan", "--request-review"], "\"[]\"");
    cluster.set_policy("red", &["--require-approval=always"]);
    assert_seen(&["apply", "--yes"], "\"[]\"");
    assert_eq!(take_users(&cluster), [PLAN_USER]);

    // The same probe finds everything as part of an apply that needs no approval.
    cluster.set_policy("red", &["--require-approval=none"]);
    assert_seen(&["apply", "--yes"], "\"[environment file generated]\"");
    assert_eq!(take_users(&cluster), [USER]);
    fs::remove_file(started).unwrap();
    assert!(apply.wait().unwrap().success());
}

#[test]
fn files_of_a_plan_reach_its_apply_and_those_of_an_apply_reach_later_plans() {
    let (cluster, _) = start();
    let (project, red) = (&cluster.project, cluster.team("red"));
    cluster.set_secret("red", "REHEARSAL_ARCHIVE", "switched-on");
    project.write("chart.txt", "chart");
    let source = r#"
        variable "text" {}
        provider "rehearsal" { endpoint = "@ENDPOINT@" }
        data "rehearsal_build" "code" {
          source_dir  = var.text
          output_path = "out/built"
        }
        resource "rehearsal_thing" "chart" {
          name = "chart"
          tags = { upload = "${abspath(path.module)}/chart.txt", home = pathexpand("~") }
        }
        resource "terraform_data" "deploy" {
          triggers_replace = data.rehearsal_build.code.source_dir
          provisioner "local-exec" { command = "cat out/built > deployed" }
        }
        output "directory" { value = path.cwd }"#;
    project.write("main.tf", source);
    let assert_deployed = |text: &str| {
        let directory = cluster.output("red", "directory");
        let directory = Path::new(&directory);
        assert_eq!(
            fs::read_to_string(directory.join("deployed")).unwrap(),
            text
        );
        let owner = fs::metadata(directory.join("out/built")).unwrap().uid();
        assert_eq!(owner.to_string(), USER);
    };
    red.ok(&["apply", "--yes", "--var=text=direct"]);
    assert_deployed("direct");
    assert_eq!(take_users(&cluster), [USER]);

    project.write("later.tf", r#"output "last" { value = file("deployed") }"#);
    let plan = red.ok(&["plan", "--refresh=true", "--var=text=direct"]).out;
    assert!(
        plan.contains("\"direct\"") && !plan.contains("rehearsal_thing"),
        "{plan}"
    );
    assert_eq!(take_users(&cluster), [PLAN_USER]);
    project.write("later.tf", "");

    let saved = project.path("../saved.plan").display().to_string();
    red.ok(&["plan", "--var=text=saved", "--out", &saved]);
    red.ok(&["apply", "--yes", &saved]);
    assert_deployed("saved");

    // With a link among them, the files stay on the host instead of travelling in the record.
    cluster.set_secret("red", "LINKING_USER", PLAN_USER);
    let token = ["token", "create", "ci", "--role=planner", "--namespace=red"];
    let token = red.json(&token).unwrap();
    let mut request = red.command(&["plan", "--var=text=reviewed", "--request-review", "-o=json"]);
    request.env("ANNEAL_TOKEN", token["token"].as_str().unwrap());
    let output = request.output().unwrap();
    let review: serde_json::Value = serde_json::from_slice(&output.stdout).expect("a review");
    let id = review["id"].as_str().unwrap();
    red.ok(&["review", "approve", id, "--yes"]);
    red.ok(&["review", "apply", id]);
    assert_deployed("reviewed");
    let link = Path::new(&cluster.output("red", "directory")).join("link");
    assert_eq!(fs::symlink_metadata(link).unwrap().uid().to_string(), USER);
}

#[test]
fn preview_of_a_template_reads_applied_objects_but_runs_no_new_command() {
    let (cluster, open) = start();
    let red = cluster.team("red");
    let template = |path: &str, more: &str| {
        let text = format!(
            "heat_template_version: 2021-04-16
resources:
  page: {{type: Anneal::File, properties: {{path: {path}, content: text, mode: '0600'}}}}
  marker:
    type: Anneal::Command
    properties: {{create: touch marker, read: test -e marker, delete: rm marker}}
{more}"
        );
        cluster.project.write("site.yaml", &text);
    };
    let plan = ["plan", "site.yaml", "--refresh", "--detailed-exitcode"];
    template("page", "");
    red.ok(&["apply", "site.yaml", "--yes"]);
    // This is the same file only for a plan that starts in the right home directory.
    template("./page", "");
    let output = red.run(&plan);
    assert!(
        !output.out.contains("replace") && !output.err.contains("warning"),
        "{output:#?}"
    );
    template("page", "");
    red.ok(&plan);

    let home = cluster.project.path("../host-0/homes").join(USER);
    fs::remove_file(home.join("marker")).unwrap();
    assert_eq!(red.run(&plan).code, 2);
    red.ok(&["apply", "site.yaml", "--yes", "--refresh"]);
    assert!(home.join("marker").exists());

    let new = format!(
        "  new: {{type: Anneal::Command, properties: {{create: 'true', read: touch {open}/ran}}}}"
    );
    template("page", &new);
    let output = red.ok(&["plan", "site.yaml", "--adopt"]);
    assert!(output.out.contains("left to the apply"), "{output:#?}");
    assert!(!Path::new(&open).join("ran").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_user_is_unique_and_survives_an_older_client() {
    let (cluster, _) = start();
    let red = cluster.team("red");
    for (arguments, reason) in [
        (["blue", "--user", PLAN_USER, "--pool=a"], "already runs as"),
        (["blue", "--user=7", "--plan-user", USER], "already runs as"),
        (["red", "--clear", "user", "--pool=a"], "needs `user`"),
        (
            ["--default", "--user=7", "--plan-user", "8"],
            "default policy",
        ),
    ] {
        let output = red.run(&[&["namespace", "set"][..], &arguments].concat());
        assert!(
            output.code != 0 && output.err.contains(reason),
            "{output:?}"
        );
    }

    let client = Client::builder(cluster.address()).unwrap().build().unwrap();
    let request = v1::SetPolicyRequest {
        namespace: "red".to_owned(),
        policy: Some(v1::NamespacePolicy {
            user: Some(USER.to_owned()),
            ..Default::default()
        }),
        ..Default::default()
    };
    let request_id = RequestId::fresh();
    client.set_policy(&request_id, request).await.unwrap();
    let plan_user = || red.json(&["namespace", "show"]).unwrap()["policy"]["plan_user"].take();
    assert_eq!(plan_user(), PLAN_USER);

    // Only a member can tell that this user's group is that of the namespace's user.
    cluster.set_policy("red", &["--plan-user", &format!("{PLAN_USER}:{USER}")]);
    let output = red.run(&["plan"]);
    assert!(output.err.contains("must not share"), "{output:?}");
    cluster.set_policy("red", &["--clear=plan-user"]);
    assert!(plan_user().is_null());
}
