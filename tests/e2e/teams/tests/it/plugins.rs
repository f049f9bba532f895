//! Tests that teams on a shared cluster are isolated from each other when they use Terraform
//! plugins, provisioners, file functions and working directories.

mod fixture;
mod plan_user;

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anneal_test_support::{TEST_TIMEOUT, eventually, write_executable};

use self::fixture::{Fixture, package, require_root};

const THING: &str = r#"
provider "rehearsal" { endpoint = "@ENDPOINT@" }
resource "rehearsal_thing" "a" { name = "a" }
output "directory" { value = path.cwd }
"#;

const TEMPLATE: &str = r#"
heat_template_version: 2021-04-16
providers:
  rehearsal: {source: registry.opentofu.org/hashicorp/rehearsal, config: {endpoint: "@ENDPOINT@"}}
resources:
  a: {type: rehearsal_thing, properties: {name: hot}}
"#;

fn provisioner(kind: &str, body: &str) -> String {
    format!(
        "resource \"terraform_data\" \"{kind}\" {{\nprovisioner \"{kind}\" {{\n{body}\n}}\n}}\n"
    )
}

fn local_exec(command: &str) -> String {
    provisioner("local-exec", &format!("command = {command:?}"))
}

fn output(expression: &str) -> String {
    format!("output \"result\" {{ value = {expression} }}\n")
}

/// Returns a configuration in which a provider plugin reads the file at `path` through a data
/// source. The output value ends with the file's content.
fn data_source(path: &str) -> String {
    let result = output("nonsensitive(sensitive(data.rehearsal_login.a.token))");
    format!("data \"rehearsal_login\" \"a\" {{ file = {path:?} }}\n{result}")
}

/// Returns Terraform configurations that read the file at `path`, for example with `file()`. In
/// each case the member process does the reading, not a provider plugin.
///
/// Some configurations use a provisioner that connects to `ssh`. The file is read before the
/// connection is made.
fn readers(path: &str, ssh: &TcpListener) -> [String; 5] {
    let port = ssh.local_addr().unwrap().port();
    let connection =
        format!("connection {{\nhost = \"127.0.0.1\"\nport = {port}\ntimeout = \"1s\"\n}}");
    let state = format!("backend = \"local\"\nconfig = {{ path = {path:?} }}");
    [
        output(&format!("file({path:?})")),
        output(&format!("templatefile({path:?}, {{}})")),
        format!("data \"terraform_remote_state\" \"a\" {{\n{state}\n}}"),
        provisioner(
            "file",
            &format!("source = {path:?}\ndestination = \"x\"\n{connection}"),
        ),
        provisioner("remote-exec", &format!("script = {path:?}\n{connection}")),
    ]
}

#[test]
fn team_cannot_read_the_file_or_the_credential_of_another_team() {
    require_root();
    let cluster = Fixture::start(3);
    let read = |directory: &str, name| fs::read_to_string(Path::new(directory).join(name)).unwrap();
    cluster.project.write("hot.yaml", TEMPLATE);
    for (team, uid) in [("red", "61201"), ("blue", "61202")] {
        cluster.set_policy(team, &["--user", uid]);
        cluster.set_secret(team, "TOKEN", &format!("{team}-token"));
        cluster.team(team).ok(&["up", "hot.yaml"]);
        assert_eq!(cluster.take_starts(), [format!("{uid}:{team}-token:")]);
    }

    let plant = local_exec("printf $TOKEN > planted; chmod 644 planted") + THING;
    cluster.apply("red", &plant);
    let red = cluster.output("red", "directory");
    let planted = format!("{red}/planted");
    cluster.apply("red", &(plant.clone() + &data_source(&planted)));
    assert!(cluster.output("red", "result").ends_with(":red-token"));
    cluster.apply("red", &(plant + &output(&format!("file({planted:?})"))));
    assert_eq!(cluster.output("red", "result"), "red-token");
    assert_eq!(cluster.take_starts(), ["61201:red-token:"]);

    let probe = local_exec(&format!(
        "(env; cat {planted}) > seen 2>&1; ln -s {planted} link"
    ));
    cluster.apply("blue", &(probe + THING + &data_source(&planted)));
    assert_eq!(
        cluster.output("blue", "result"),
        format!("login:{planted}:")
    );
    let seen = read(&cluster.output("blue", "directory"), "seen");
    assert!(
        seen.contains("blue-token") && seen.contains("denied"),
        "{seen}"
    );
    assert!(
        !seen.contains("red-token") && !seen.contains("member-token"),
        "{seen}"
    );
    assert_eq!(cluster.take_starts(), ["61202:blue-token:"]);

    let ssh = TcpListener::bind("127.0.0.1:0").unwrap();
    let others = ["file(\"link\")", "file(\"/proc/self/status\")"].map(output);
    let readers = readers(&planted, &ssh);
    let (functions, provisioners) = readers.split_at(3);
    for source in others.iter().chain(provisioners) {
        cluster.rejects("blue", &format!("{source}{THING}"), "ermission denied");
    }
    let listing =
        |path: &str| output(&format!("try(join(\",\", fileset({path:?}, \"*\")), \"\")")) + THING;
    cluster.apply("red", &listing(&red));
    assert!(cluster.output("red", "result").contains("planted"));
    for source in functions {
        let error = cluster.rejects("blue", &format!("{source}{THING}"), "planted");
        let reasons = ["ermission denied", "was not uploaded"];
        assert!(reasons.iter().any(|it| error.contains(it)), "{error}");
    }
    // The stacks may have different homes. This is red's directory on the host that plans for blue.
    let beside = (cluster.output("blue", "directory")).replace("/blue/", "/red/");
    for source in functions {
        let source = source.replace(&red, &beside);
        cluster.rejects("blue", &format!("{source}{THING}"), "was not uploaded");
    }
    cluster.rejects("blue", &listing(&beside), "was not uploaded");
    cluster.apply("blue", THING);
    for team in ["red", "blue"] {
        cluster.team(team).ok(&["destroy", "--yes"]);
    }
}

#[test]
fn changing_the_user_keeps_objects_and_generated_files() {
    require_root();
    let cluster = Fixture::start(1);
    let outside = cluster.project.path("../outside/file");
    cluster.project.write("../outside/file", "");
    let command = format!(
        "umask 077; mkdir out; echo kept > out/file; ln -s {0} link; ln {0} hard",
        outside.display()
    );
    let source = local_exec(&command) + THING;
    cluster.apply("red", &source);
    assert_eq!(cluster.take_starts(), ["0::member-token"]);
    let generated = cluster.output("red", "directory") + "/out/file";
    for (flag, uid) in [
        ("--user=61203", 61203),
        ("--user=61204", 61204),
        ("--clear=user", 0),
    ] {
        cluster.set_policy("red", &[flag]);
        eventually("the file has a new owner", TEST_TIMEOUT, || {
            let owner = fs::metadata(&generated).unwrap().uid();
            (owner == uid).then_some(()).ok_or(owner.to_string())
        });
        let result = output(&format!("\"{uid} ${{file(\"out/file\")}}\""));
        cluster.apply("red", &(result + &source));
        assert_eq!(cluster.output("red", "result"), format!("{uid} kept\n"));
        assert_eq!(fs::metadata(&outside).unwrap().uid(), 0);
    }
    assert_eq!(cluster.project.cloud.take_changes(), ["create a"]);
}

#[test]
fn programs_own_the_uploaded_files_and_cannot_change_those_of_another_stack() {
    require_root();
    let cluster = Fixture::start(1);
    cluster.project.write("../lib/large", &"x".repeat(300_000));
    cluster.project.write("../lib/main.tf", "");
    cluster
        .project
        .write("lib.tf", r#"module "lib" { source = "../lib" }"#);
    let directories = [("red", "61205"), ("blue", "61206")].map(|(team, user)| {
        cluster.set_policy(team, &["--user", user]);
        let directory = r#"output "directory" { value = path.cwd }"#;
        cluster.apply(team, &(local_exec("true") + directory));
        cluster.output(team, "directory")
    });
    let red = Path::new(&directories[0]).with_file_name("lib/large");
    let append =
        local_exec("echo >> ../lib/large").replace("data\" \"local-exec", "data\" \"append");
    cluster.apply("red", &append);
    let edited = fs::metadata(red).unwrap();
    assert_eq!((edited.uid(), edited.len()), (61205, 300_001));
    cluster.apply(
        "blue",
        &(local_exec("true") + &output(r#"length(file("../lib/large"))"#)),
    );
    assert_eq!(cluster.output("blue", "result"), "300000");
}

#[test]
fn plan_reads_every_object_after_the_credentials_changed() {
    let cluster = Fixture::start(1);
    let team = cluster.team("red");
    cluster.project.write("main.tf", THING);
    team.ok(&["apply", "--yes", "--observe-interval=1000h"]);
    let skips_reads = || team.ok(&["plan"]).out.contains("recorded drift check");
    assert!(skips_reads());
    cluster.set_policy("red", &["--host-access=deny"]);
    assert!(!skips_reads());
}

#[test]
fn restricted_namespace_starts_only_allowed_plugins_and_reads_only_its_upload() {
    let cluster = Fixture::start(1);
    let project = &cluster.project;
    cluster.set_policy("red", &["--preset=restricted"]);
    cluster.rejects("red", THING, "rule `providers`");
    cluster.set_policy("red", &["--allow-provider=hashicorp/rehearsal"]);
    project.write("child/main.tf", &local_exec("true"));
    let call = format!("{THING}module \"child\" {{ source = \"./child\" }}");
    cluster.rejects("red", &call, "local-exec at child/main.tf:2");
    cluster.set_policy("blue", &["--allow-type=rehearsal_thing"]);
    cluster.rejects("blue", &data_source("x"), "the type data.rehearsal_login");
    assert_eq!(cluster.take_starts(), [""; 0]);

    // Include a broken plugin with a higher version in the uploaded files. The policy must keep the
    // member from selecting that plugin, or the apply fails.
    let uploaded = format!("terraform.d/plugins/{}", package("2.0.0"));
    project.write(&uploaded, "");
    write_executable(project.path(&uploaded), "#!/bin/sh\nexit 1\n");
    project.write("data/a.txt", "uploaded");
    let inside = output(r#"file("${path.cwd}/${one(fileset(path.cwd, "data/*"))}")"#);
    cluster.apply("red", &(inside + THING));
    assert_eq!(cluster.output("red", "result"), "uploaded");

    cluster.set_policy(
        "red",
        &[
            "--allow-provisioner=file",
            "--allow-provisioner=remote-exec",
        ],
    );
    let ssh = TcpListener::bind("127.0.0.1:0").unwrap();
    for source in readers(project.path("../mode").to_str().unwrap(), &ssh) {
        cluster.rejects("red", &(source + THING), "host-access");
    }

    // Check that a YAML template cannot set the internal `$terraform` property. Terraform
    // configurations store their provisioners in that property, so a template could otherwise use
    // it to run provisioners.
    project.write(
        "hot.yaml",
        &TEMPLATE.replace("name: hot", "name: hot, $terraform: {}"),
    );
    let output = cluster.team("red").run(&["up", "hot.yaml"]);
    assert!(
        output.code != 0 && output.err.contains("$terraform"),
        "{output:?}"
    );
}

#[test]
fn rotating_a_secret_restarts_plugins_and_changes_no_object() {
    let cluster = Fixture::start(1);
    let (red, uid) = (cluster.team("red"), rustix::process::geteuid().as_raw());
    cluster.set_secret("red", "TOKEN", "first");
    cluster.apply("red", THING);
    assert_eq!(cluster.take_starts(), [format!("{uid}:first:member-token")]);
    cluster.apply("blue", THING);
    assert_eq!(cluster.take_starts(), [format!("{uid}::member-token")]);
    cluster.project.cloud.take_changes();

    // Each command gets its own value, because it may reuse a plugin that has the current one.
    for (token, command) in [
        ("second", &["plan", "-refresh=true", "-detailed-exitcode"]),
        ("third", &["stack", "check", "app"]),
    ] {
        cluster.set_secret("red", "TOKEN", token);
        red.ok(command);
        let starts = cluster.take_starts();
        let expected = format!("{uid}:{token}:member-token");
        assert!(starts.contains(&expected), "{command:?}: {starts:?}");
    }
    assert_eq!(cluster.project.cloud.take_changes(), [""; 0]);

    cluster.set_secret("red", "CRASH", "quoted-secret");
    cluster.rejects("red", THING, "rejected ******");
    cluster.project.write("hot.yaml", TEMPLATE);
    cluster.set_secret("green", "CRASH", "quoted-secret");
    let output = cluster.team("green").run(&["up", "hot.yaml"]);
    assert!(output.err.contains("rejected ******"), "{output:?}");
}

#[test]
fn secret_supplies_a_sensitive_variable_unless_the_submission_does() {
    let cluster = Fixture::start(1);
    let red = cluster.team("red");
    let source = r#"
        variable "label" { default = "default" }
        variable "password" { ephemeral = true }
        provider "rehearsal" { endpoint = "@ENDPOINT@" }
        resource "rehearsal_thing" "a" {
          name     = "a"
          password = var.password
        }
        output "length" { value = rehearsal_thing.a.password_length }
        output "label" { value = "${issensitive(var.label)} ${length(nonsensitive(var.label))}" }"#;
    cluster.set_secret("red", "TF_VAR_password", "hunter2");
    cluster.set_secret("red", "TF_VAR_label", "classified");
    cluster.rejects("blue", source, "password");
    let plan = red.ok(&["plan", "-o", "terraform-json"]).out;
    assert!(
        !plan.contains("hunter2") && !plan.contains("classified"),
        "{plan}"
    );
    red.ok(&["apply", "--yes", "--drift=heal"]);
    assert_eq!(cluster.output("red", "length"), "7");
    assert_eq!(cluster.output("red", "label"), "true 10");

    cluster.set_secret("red", "TF_VAR_password", "rotated-password");
    red.ok(&["plan", "-refresh=true", "-detailed-exitcode"]);
    // Check that the password is read when an action runs, not when the plan is computed. Delete
    // the object to trigger a drift repair. The repair computes no new plan, but must still use the
    // rotated password.
    cluster.project.cloud.remove("a");
    red.run(&["stack", "check", "app"]);
    eventually("the repair uses the new password", TEST_TIMEOUT, || {
        let length = red.run(&["output", "-raw", "length"]).out;
        (length == "16").then_some(()).ok_or(length)
    });
    red.ok(&["apply", "--yes", "-var", "label=own"]);
    assert_eq!(cluster.output("red", "label"), "false 3");
}
