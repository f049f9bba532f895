//! Tests for Terraform provisioners, and for how the CLI displays Terraform resource addresses.

mod addresses;
mod remote;

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use anneal_test_configurations::Project;

/// Returns the events of the project's stack.
fn events(project: &Project) -> String {
    project.ok(&["stack", "events", "app"]).out
}

#[test]
fn local_exec_runs_once_after_create_and_before_destroy() {
    let project = Project::new(
        r#"
resource "terraform_data" "first" { input = { name = "one" } }
resource "terraform_data" "second" {
  count = 1
  input = "two"
  provisioner "local-exec" {
    command     = "echo $FIRST ${self.output} ${count.index} >> ../log; echo printed-$((6 * 7))"
    working_dir = "sub"
    environment = { FIRST = terraform_data.first.output.name }
  }
  provisioner "local-exec" {
    interpreter = ["sh", "-c", "echo $0 >> log"]
    command     = "argument"
    quiet       = true
  }
  provisioner "local-exec" {
    when    = destroy
    command = "echo destroyed ${self.output} >> log"
  }
}"#,
    );
    project.write("sub/keep", "");
    project.apply();
    assert_eq!(project.read("log"), "one two 0\nargument\n");
    let events = events(&project);
    assert!(events.contains("printed-42"), "{events}");
    assert!(!events.contains("argument"), "{events}");

    project.edit("echo $FIRST", "echo edited $FIRST");
    project.edit("echo destroyed", "echo deleted");
    assert_eq!(project.actions(&[]), [""; 0]);
    project.apply();
    project.destroy();
    assert_eq!(project.read("log"), "one two 0\nargument\ndeleted two\n");
}

#[test]
fn failed_provisioner_taints_the_object_unless_it_may_continue() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  provisioner "local-exec" {
    command    = "exit 3"
    on_failure = continue
  }
  provisioner "local-exec" { command = "echo reason-$((6 * 7)); exit 4" }
  provisioner "local-exec" { command = "echo last >> log" }
  provisioner "local-exec" {
    when    = destroy
    command = "echo destroyed >> log"
  }
}"#,
    );
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("exited with status 4"), "{error}");
    assert!(error.contains("reason-42"), "{error}");
    assert!(!project.path("log").exists());

    project.edit("exit 4", "true");
    assert_eq!(project.actions(&[]), ["terraform_data.a: delete,create"]);
    project.apply();
    assert_eq!(project.read("log"), "last\n");
}

#[test]
fn provisioner_does_not_run_with_the_outdated_content_of_a_file() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "printf new > tag" }
  provisioner "local-exec" {
    command    = "echo ${file("tag")} >> log"
    on_failure = continue
  }
}"#,
    );
    project.write("tag", "old");
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("tag has changed"), "{error}");
    project.apply();
    assert_eq!(project.read("log"), "new\n");

    project.edit("printf new > tag", "rm tag; mkdir tag");
    let error = project.fails(&["apply", "--yes", "-replace=terraform_data.a"]);
    assert!(error.contains("tag has become unreadable"), "{error}");
}

#[test]
fn destroy_provisioner_reads_the_file_of_the_deleted_object() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  triggers_replace = { script = "one" }
  provisioner "local-exec" {
    when    = destroy
    command = file(self.triggers_replace.script)
  }
}"#,
    );
    project.write("one", "echo 1 >> log");
    project.write("two", "echo 2 >> log");
    project.apply();
    project.edit("\"one\"", "\"two\"");
    project.apply();
    project.destroy();
    assert_eq!(project.read("log"), "1\n2\n");
}

#[test]
fn destroy_follows_a_dependency_that_was_never_applied() {
    let project = Project::new(
        r#"
resource "terraform_data" "database" {}
resource "terraform_data" "dump" {
  depends_on = []
  provisioner "local-exec" {
    when    = destroy
    command = "false"
  }
}"#,
    );
    project.apply();
    project.edit("[]", "[terraform_data.database]");
    project.fails(&["destroy", "--yes"]);
    let resources = project.ok(&["stack", "resources", "app"]).out;
    assert!(resources.contains("terraform_data.database"), "{resources}");
}

#[test]
fn colour_codes_are_removed_from_output_and_errors() {
    let project = Project::new(
        r#"
variable "password" {
  default   = "swordfish-1234"
  sensitive = true
}
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "sh run.sh" }
}"#,
    );
    project.write(
        "run.sh",
        r"printf '\033[1;31mError\033[0m: no disk\n'; exit 1",
    );
    let output = project.anneal().run(&["apply", "--yes"]);
    let printed = output.out + &output.err;
    assert!(printed.contains("Error: no disk"), "{printed}");
    assert!(!printed.contains("[0m"), "{printed}");

    project.edit("sh run.sh", "sh run.sh ${var.password}");
    project.write("run.sh", r"printf 'is sword\033[0mfish-1234\n'; exit 1");
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("is ******"), "{error}");
}

#[test]
fn failed_destroy_provisioner_keeps_the_object() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  provisioner "local-exec" {
    when    = destroy
    command = "echo ran >> log; exit 5"
  }
}"#,
    );
    project.apply();
    let error = project.fails(&["destroy", "--yes"]);
    assert!(error.contains("exited with status 5"), "{error}");
    assert_eq!(project.read("log"), "ran\n");
    let resources = project.ok(&["stack", "resources", "app"]).out;
    assert!(resources.contains("terraform_data.a"), "{resources}");
    project.edit("ran >> log; exit 5", "fixed >> log");
    project.destroy();
    assert_eq!(project.read("log"), "ran\nfixed\n");
}

#[test]
fn current_destroy_provisioner_runs_unless_the_object_is_tainted_or_deposed() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  lifecycle { create_before_destroy = false }
  provisioner "local-exec" {
    when    = destroy
    command = "echo old >> log"
  }
}"#,
    );
    project.apply();
    project.ok(&["tofu", "taint", "terraform_data.a"]);
    project.apply();
    for (old, new) in [("old", "new"), ("false", "true")] {
        project.edit(old, new);
        project.ok(&["apply", "--yes", "-replace=terraform_data.a"]);
        assert_eq!(project.read("log"), "new\n");
    }
    project.edit("\"a\" {", "\"b\" {");
    project.write(
        "moved.tf",
        "moved {\n from = terraform_data.a\n to = terraform_data.b\n}",
    );
    project.destroy();
    assert_eq!(project.read("log"), "new\nnew\n");
}

#[test]
fn destroy_provisioner_does_not_run_once_its_block_is_gone() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  provisioner "local-exec" {
    when    = destroy
    command = "touch log"
  }
}"#,
    );
    project.apply();
    project.write("main.tf", "resource \"terraform_data\" \"b\" {}");
    project.apply();
    assert!(!project.path("log").exists());
    project.assert_no_changes();
}

#[test]
fn destroy_provisioner_runs_when_a_module_instance_is_removed() {
    let project = Project::new("module \"m\" {\n source = \"./m\"\n count = 2\n}");
    let child = r#"
resource "terraform_data" "a" {
  for_each = toset(["x/y"])
  provisioner "local-exec" {
    when    = destroy
    command = "echo ${each.key} ${path.module} >> log"
  }
}"#;
    project.write("m/main.tf", child);
    project.apply();
    project.edit("count = 2", "count = 1");
    project.apply();
    assert_eq!(project.read("log"), "x/y m\n");
}

#[test]
fn removed_block_runs_its_provisioners_for_each_object() {
    let project = Project::new("module \"m\" { source = \"./m\" }");
    let child = "resource \"terraform_data\" \"a\" {\n count = 2\n input = \"v${count.index}\"\n}";
    project.write("m/main.tf", child);
    project.apply();
    let removed = r#"
removed {
  from = module.m.terraform_data.a
  lifecycle { destroy = true }
  provisioner "local-exec" {
    when    = destroy
    command = "echo ${self.output} ${path.module} | tee log${count.index}"
  }
}"#;
    project.write("main.tf", removed);
    let printed = project.apply().out;
    assert_eq!(project.read("log0") + &project.read("log1"), "v0 .\nv1 .\n");
    assert_eq!(printed.matches("v1 .\n").count(), 1, "{printed}");
    project.assert_no_changes();
}

#[test]
fn output_is_streamed_once_and_kept_in_the_log() {
    let project = Project::new(
        r#"
resource "terraform_data" "a" {
  provisioner "local-exec" {
    command = "echo first; timeout 60 sh -c 'until test -e go; do sleep 0.1; done' && seq 1000"
    quiet   = true
  }
}"#,
    );
    let mut command = project.anneal().command(&["apply", "--yes"]);
    let mut apply = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(apply.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(lines.any(|line| line == "terraform_data.a | first"));
    project.write("go", "");
    let last = lines.filter(|line| line.ends_with(" 1000"));
    assert_eq!(Vec::from_iter(last), ["terraform_data.a | 1000"]);
    assert!(apply.wait().unwrap().success());

    let log = project
        .ok(&["resource", "logs", "app", "terraform_data.a"])
        .out;
    assert!(log.contains("\nfirst\n1\n2\n"), "{log}");
    let printed = project.destroy().out;
    assert!(!printed.contains("first"), "{printed}");
}

#[test]
fn only_secrets_are_masked_in_the_output_of_a_failure() {
    let commands = [
        r#""echo own ${self.input.password}""#,
        r#""echo other ${terraform_data.holder.input.password}""#,
        r#""echo derived ${jsondecode(local.json).key}""#,
        r#""echo ${upper(self.input.password)}""#,
        r#""printf 'pin=%s' ${self.id}${var.account.pin}""#,
        r#""echo ${sensitive("back\\slash")}""#,
        r#""echo part ${var.account.key} # 10.0.0.1 ${self.id}""#,
        r#"templatefile("script", { key = var.password })"#,
    ];
    let failing = commands.map(|command| {
        format!(
            r#"provisioner "local-exec" {{
                 interpreter = ["sh", "-c", "sh -c \"$0\"; false"]
                 command     = {command}
                 on_failure  = continue
               }}"#
        )
    });
    let source = r#"
variable "password" {
  default   = "swordfish"
  sensitive = true
}
variable "account" {
  default   = { key = "abracadabra", pin = "q~", replicas = 1 }
  sensitive = true
}
locals { command = "printf 'folded %s\\n' ${var.password}" }
resource "terraform_data" "holder" { input = { password = sensitive("hunter22") } }
resource "terraform_data" "a" {
  input = { password = sensitive("letmein") }
  provisioner "local-exec" {
    command     = "echo variable $P; false"
    environment = { P = sensitive("opensesame") }
    on_failure  = continue
  }
  @FAILING@
  provisioner "local-exec" { command = "${local.command}; false" }
}
locals { json = sensitive("{\"key\": \"trustno1\"}") }"#;
    let project = Project::new(&source.replace("@FAILING@", &failing.join("\n")));
    project.write("script", "printf 'rendered %s\\n' ${upper(key)}");
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("folded ******"), "{error}");
    let log = project
        .ok(&["resource", "logs", "app", "terraform_data.a"])
        .out;
    for source in [
        "variable", "own", "other", "folded", "derived", "rendered", "part",
    ] {
        assert!(log.contains(&format!("\n{source} ******\n")), "{log}");
    }
    assert_eq!(log.matches("the output is hidden").count(), 3, "{log}");
    let shown = error + &events(&project) + &log;
    for secret in [
        "swordfish",
        "hunter22",
        "letmein",
        "LETMEIN",
        "SWORDFISH",
        "q~",
        "opensesame",
        "trustno1",
    ] {
        assert!(!shown.contains(secret), "{shown}");
    }
}

#[test]
fn unsupported_features_are_rejected_before_any_change() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
             connection {
               host = "localhost"
               type = "winrm"
             }
             provisioner "remote-exec" { inline = [] }
           }"#,
    );
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("winrm"), "{error}");
    assert!(error.contains("nothing was changed"), "{error}");
}

#[test]
fn successful_provisioner_with_a_sensitive_argument_prints_nothing() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
             provisioner "local-exec" { command = "echo ${sensitive("root:swordfish")} | cut -c6-" }
             provisioner "local-exec" { command = "echo public-$((6 * 7))" }
           }"#,
    );
    project.apply();
    let log = project
        .ok(&["resource", "logs", "app", "terraform_data.a"])
        .out;
    assert!(
        log.contains("public-42") && !log.contains("swordfish"),
        "{log}"
    );
}
