//! Runs that pass their own credentials to a cluster.

use std::fs;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually};

use crate::transient::contains;

/// The provisioner records what the run's programs get.
const SOURCE: &str = r#"
resource "rehearsal_thing" "a" {
  name = "a"
  provisioner "local-exec" {
    command = "echo $CLOUD_TOKEN,$CLOUD_ROLE,$OTHER_KEY,$(cat ~/.cloud/key $CLOUD_FILE) >> @SEEN@"
  }
}
"#;

/// Returns a project whose provider logs its calls in `../calls-TOKEN`.
pub(crate) fn project(source: &str) -> Project {
    let project = Project::new("").with_provider();
    let path = |name: &str| project.path(name).display().to_string();
    project.write("main.tf", &source.replace("@SEEN@", &path("../seen")));
    let calls = format!("REHEARSAL_CALLS=\"{}-$CLOUD_TOKEN\"", path("../calls"));
    project.install_provider("1.0.0", &calls);
    project
}

/// Starts a member that has credentials of its own.
pub(crate) fn served(source: &str) -> Project {
    served_with(source, &[])
}

pub(crate) fn served_with(source: &str, variables: &[(&str, &str)]) -> Project {
    let mut project = project(source);
    project.write("../member-home/.cloud/key", "member-key");
    let home = project.path("../member-home").display().to_string();
    let own = [
        ("CLOUD_TOKEN", "member"),
        ("HOME", &home),
        ("OTHER_KEY", "member"),
    ];
    let own = (own.iter().chain(variables)).map(|&(name, value)| (name.into(), value.into()));
    let variables = project.variables().into_iter().chain(own).collect();
    let mut member = MemberProcess::start(Launch {
        variables,
        ..Launch::new(project.path("../member"))
    });
    member.wait_until_serving();
    project.member = Some(member);
    project
}

/// Returns `anneal` as a job that passes `token` in a variable, a file in its home and another
/// file.
pub(crate) fn job(project: &Project, anneal: Anneal, token: &str) -> Anneal {
    project.write("../job/.cloud/key", &format!("{token}-key"));
    project.write("../token-file", &format!("+{token}-file"));
    let path = |name: &str| project.path(name).display().to_string();
    let mut variables = project.variables();
    let own = [
        ("ANNEAL_PASS_ENV", "CLOUD_*".to_owned()),
        (
            "ANNEAL_PASS_FILE",
            format!("~/.cloud,{}", path("../token-file")),
        ),
        ("CLOUD_FILE", path("../token-file")),
        ("CLOUD_TOKEN", token.to_owned()),
        ("HOME", path("../job")),
    ];
    variables.extend(own.map(|(name, value)| (name.into(), value)));
    anneal.with_variables(variables)
}

/// Returns whether a provider process with `token` has received a call of `method`.
pub(crate) fn has_called(project: &Project, token: &str, method: &str) -> bool {
    let calls = fs::read_to_string(project.path(&format!("../calls-{token}")));
    calls.is_ok_and(|calls| calls.contains(method))
}

pub(crate) fn wait_until_gone(project: &Project, directory: &str, text: &str) {
    eventually("the text is gone", TEST_TIMEOUT, || {
        let is_left = contains(&project.path(directory), text);
        (!is_left)
            .then_some(())
            .ok_or(format!("{directory} has {text}"))
    });
}

#[test]
fn run_has_only_its_own_credentials_and_leaves_none_behind() {
    let project = served(SOURCE);
    let planner = job(&project, project.anneal(), "planted-1");
    planner.ok(&["plan", "-out=../saved"]);
    let applied = job(&project, project.anneal(), "planted-2").ok(&["apply", "--yes", "../saved"]);
    assert_eq!(
        project.read("../seen"),
        "planted-2,,,planted-2-key+planted-2-file\n"
    );
    assert!(has_called(&project, "planted-1", "PlanResourceChange"));
    assert!(!has_called(&project, "planted-1", "ApplyResourceChange"));
    assert!(has_called(&project, "planted-2", "ApplyResourceChange"));
    assert!(!project.path("../calls-member").exists());

    project.ok(&["cluster", "backup", "../backup"]);
    let answers = [
        &["stack", "show", ROOT][..],
        &["stack", "events", ROOT],
        &["stack", "export", ROOT, "--tfstate", "--show-secrets"],
    ];
    let answers = answers.map(|command| project.ok(command));
    let log = project.member.as_ref().unwrap().log();
    assert!(!format!("{applied:?} {answers:?} {log}").contains("planted"));
    for stored in ["../saved", "../backup", "../member"] {
        assert!(!contains(&project.path(stored), "planted"), "{stored}");
    }
    wait_until_gone(&project, "../host", "planted");
}

#[test]
fn stack_needs_an_explicit_choice_to_use_the_credentials_of_the_cluster() {
    let project = served(r#"resource "rehearsal_thing" "a" { name = "a" }"#);
    let job = job(&project, project.anneal(), "job");
    job.ok(&["apply", "--yes"]);
    for command in [&["plan"][..], &["apply", "--yes"], &["destroy", "--yes"]] {
        let error = project.fails(command);
        assert!(error.contains("add --pass-env 'CLOUD_*'"), "{error}");
    }
    let error = project.fails(&["stack", "delete", ROOT]);
    assert!(
        error.contains("anneal destroy --pass-env 'CLOUD_*'"),
        "{error}"
    );
    let unchecked = "not checked: no credentials";
    assert!(project.ok(&["stack", "show", ROOT]).out.contains(unchecked));
    assert!(project.fails(&["stack", "check", ROOT]).contains(unchecked));
    project.ok(&["cluster", "pause"]);
    let resumed = project.ok(&["cluster", "resume"]);
    assert!(resumed.err.contains("was not refreshed"), "{resumed:#?}");
    assert!(!project.path("../calls-member").exists());

    let heal = job.run(&["apply", "--yes", "--drift=heal"]);
    assert!(heal.err.contains("use --drift report"), "{heal:#?}");

    project.cloud.set_value("a", 7);
    assert_eq!(job.run(&["plan", "-detailed-exitcode"]).code, 2);
    job.ok(&["apply", "--yes", "--cluster-credentials=checks"]);
    project.ok(&["stack", "check", ROOT, "--report-only"]);
    assert!(has_called(&project, "member", "ReadResource"));
    assert!(!has_called(&project, "member", "ApplyResourceChange"));

    project.ok(&["destroy", "--yes", "--cluster-credentials"]);
    assert!(has_called(&project, "member", "ApplyResourceChange"));
}

#[test]
fn inputs_of_the_caller_are_replaced_only_by_a_choice_that_the_stack_remembers() {
    let project = served(
        r#"resource "terraform_data" "a" {
          input = file("~/.cloud/key")
          provisioner "local-exec" { command = "echo $OTHER_KEY,${self.input} >> @SEEN@" }
        }"#,
    );
    project.write("../caller/.cloud/key", "caller-key");
    let caller = |home: &str, key: &str| {
        let mut variables = project.variables();
        variables.push(("HOME".into(), project.path(home).display().to_string()));
        variables.push(("OTHER_KEY".into(), key.into()));
        project.anneal().with_variables(variables)
    };
    let other = caller("../caller", "caller");
    let assert_refused = |command: &[&str]| {
        let refused = other.run(command);
        let flags = "--pass-env 'OTHER_KEY' --pass-file '~/.cloud/key'";
        assert!(
            refused.code == 1 && refused.err.contains(flags),
            "{refused:#?}"
        );
    };
    assert_refused(&["apply", "--yes"]);

    let same = caller("../member-home", "member");
    same.ok(&["plan", "-out=../saved"]);
    assert_refused(&["apply", "--yes", "../saved"]);
    let token = project.ok(&["token", "create", "reviewer", "--role=operator"]);
    let review = same.json(&["plan", "--request-review"]).unwrap();
    let id = review["id"].as_str().unwrap();
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().into()));
    let reviewer = project.anneal().with_variables(variables);
    reviewer.ok(&["review", "approve", id, "--yes"]);
    assert_refused(&["review", "apply", id]);
    same.ok(&["review", "apply", id]);
    assert_eq!(project.read("../seen"), "member,member-key\n");

    assert_refused(&["plan"]);
    other.ok(&["apply", "--yes", "--cluster-credentials"]);
    same.ok(&["apply", "--yes"]);
    let replace = ["apply", "--yes", "--replace=terraform_data.a"];
    other.ok(&replace);

    let passed = ["--pass-env=OTHER_KEY", "--pass-file=~/.cloud/key"];
    other.ok(&[&replace[..], &passed].concat());
    assert!(project.read("../seen").ends_with("\ncaller,caller-key\n"));
}

#[test]
fn next_job_finishes_an_apply_whose_credentials_have_expired() {
    let project = served(
        r#"resource "terraform_data" "a" {
          provisioner "local-exec" { command = "echo got $CLOUD_TOKEN $AWS_EC2_METADATA_DISABLED; test $CLOUD_TOKEN = current" }
        }"#,
    );
    let failed = job(&project, project.anneal(), "expired").run(&["apply", "--yes"]);
    let shown = failed.out + &failed.err;
    assert!(
        failed.code != 0 && shown.contains("got ****** true"),
        "{shown}"
    );
    wait_until_gone(&project, "../host", "expired-key");
    let job = job(&project, project.anneal(), "current");
    job.ok(&["apply", "--yes"]);
    job.ok(&["plan", "-detailed-exitcode"]);
    job.ok(&["destroy", "--yes"]);
}

#[test]
fn credentials_need_the_permission_to_run_programs() {
    let project = served(r#"resource "terraform_data" "a" {}"#);
    project.ok(&[
        "namespace",
        "set",
        "default",
        "--deny-provisioner=local-exec",
    ]);
    let refused = job(&project, project.anneal(), "job").run(&["plan"]);
    assert!(refused.err.contains("passed credentials"), "{refused:#?}");
    project.ok(&["plan"]);
}

#[test]
fn run_gets_only_the_stored_secrets_that_its_patterns_do_not_match() {
    let project = served_with(
        SOURCE,
        &[("ANNEAL_ENCRYPTION_KEY", &"member-key-".repeat(4))],
    );
    project.write("../secret", "stored");
    for name in ["CLOUD_ROLE", "OTHER_KEY"] {
        let mut store = project.anneal().command(&["secret", "set", name]);
        let value = fs::File::open(project.path("../secret")).unwrap();
        assert!(store.stdin(value).output().unwrap().status.success());
    }
    job(&project, project.anneal(), "job").ok(&["apply", "--yes"]);
    assert_eq!(project.read("../seen"), "job,,stored,job-key+job-file\n");
}

#[test]
fn provider_argument_from_a_passed_file_is_never_stored() {
    let project = served(r#"resource "rehearsal_thing" "a" { name = "a" }"#);
    let provider = format!(
        r#"
        locals {{ token = try(file({:?}), "") }}
        provider "rehearsal" {{
          endpoint = trimspace(file("~/.cloud/endpoint"))
          token    = "${{local.token}}${{file("~/.cloud/key")}}"
        }}"#,
        project.path("../token-file")
    );
    project.write("provider.tf", &provider);
    project.write("../job/.cloud/endpoint", "@ENDPOINT@\n");
    let job = |token| job(&project, project.anneal(), token);
    job("planted-1").ok(&["plan", "-out=../saved"]);
    job("planted-2").ok(&["apply", "--yes", "../saved"]);
    job("planted-3").ok(&["plan", "-detailed-exitcode"]);
    job("planted-4").ok(&["destroy", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["create a", "delete a"]);
    for stored in ["../saved", "../member"] {
        assert!(!contains(&project.path(stored), "planted"), "{stored}");
        assert!(!contains(&project.path(stored), project.cloud.endpoint()));
    }
}
