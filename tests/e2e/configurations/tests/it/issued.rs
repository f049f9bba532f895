//! Stacks whose runs get tokens from the cluster.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value;

use crate::cluster::publishing::Backend;
use crate::credentials::{job, served_with};

pub(crate) const KEY: (&str, &str) = (
    "ANNEAL_ENCRYPTION_KEY",
    "member-key-member-key-member-key-member-key",
);
const ENABLE: [&str; 4] = ["cluster", "issuer", "enable", "https://issuer.example"];
const THING: &str = r#"resource "rehearsal_thing" "a" { name = "a" }"#;

/// Turns the issuer on, and gives every stack a token in `CLOUD_TOKEN`. Each process of the
/// project's provider records the token with which it starts.
pub(crate) fn issue_tokens(project: &Project, anneal: &Anneal, lifetime: &str) {
    let prefix = project.path("../token-").display().to_string();
    let record = format!(r#"RECORDED="$(printf %s "$CLOUD_TOKEN" > '{prefix}'$$)""#);
    project.install_provider("1.0.0", &format!("REHEARSAL_LOGIN=1 {record}"));
    anneal.ok(&[&ENABLE[..], &["--token-lifetime", lifetime]].concat());
    anneal.ok(&rule(&[]));
}

fn rule<'a>(flags: &[&'a str]) -> Vec<&'a str> {
    let set = ["namespace", "credentials", "set", "default", "cloud"];
    let roles = ["--plan-role=reader", "--apply-role=writer"];
    let token = ["--audience=cloud", "--env=CLOUD_TOKEN={token}"];
    [&set[..], &roles, &token, flags].concat()
}

fn served(source: &str) -> Project {
    let project = served_with(source, &[KEY]);
    issue_tokens(&project, &project.anneal(), "15m");
    project
}

/// Returns `anneal` for the operator with the access token `name`.
pub(crate) fn operator(project: &Project, anneal: Anneal, name: &str) -> Anneal {
    let token = anneal.ok(&["token", "create", name, "--role", "operator"]);
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().to_owned()));
    anneal.with_variables(variables)
}

pub(crate) fn claims(token: &str) -> Option<Value> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    serde_json::from_slice(&payload).ok()
}

/// Returns `PHASE by CALLER` for an issued token, and any other credential as it is.
pub(crate) fn describe(token: &str) -> String {
    let Some(claims) = claims(token) else {
        return token.to_owned();
    };
    let text = |name: &str| claims[name].as_str().unwrap();
    let subject = format!("namespace:default:stack:{ROOT}:phase:{}", text("phase"));
    assert_eq!(text("sub"), subject);
    format!("{} by {}", text("phase"), text("requested_by"))
}

/// The provider's calls since the last [`Calls::take`], as their methods and tokens.
pub(crate) struct Calls(Vec<(String, String)>);

impl Calls {
    pub(crate) fn take(project: &Project) -> Self {
        let log = fs::read_to_string(project.path("../calls")).unwrap_or_default();
        project.write("../calls", "");
        let calls = log.lines().filter_map(|line| line.split_once(' '));
        let with_token =
            |(pid, method): (&str, &str)| (method.into(), project.read(&format!("../token-{pid}")));
        Self(calls.map(with_token).collect())
    }

    pub(crate) fn tokens(&self, method: &str) -> Vec<&str> {
        let calls = self.0.iter().filter(|call| call.0.ends_with(method));
        calls.map(|call| &*call.1).collect()
    }

    /// Describes the tokens of the calls of `method`, without repetitions.
    pub(crate) fn of(&self, method: &str) -> Vec<String> {
        let tokens = self.tokens(method).into_iter();
        Vec::from_iter(BTreeSet::from_iter(tokens.map(describe)))
    }
}

/// Returns the tokens that the homes in the host directory `host` hold.
pub(crate) fn tokens_on_disk(project: &Project, host: &str) -> BTreeSet<String> {
    let entries = |path| fs::read_dir(path).into_iter().flatten().flatten();
    let clusters = entries(project.path(host).join("runs"));
    let homes = clusters.flat_map(|cluster| entries(cluster.path()));
    let files = homes.map(|home| home.path().join(".anneal-tokens/cloud/token"));
    (files.filter_map(|file| fs::read_to_string(file).ok())).collect()
}

pub(crate) fn wait_until_no_apply_token(project: &Project, host: &str) {
    eventually("the apply's token is gone", TEST_TIMEOUT, || {
        let tokens = Vec::from_iter(tokens_on_disk(project, host).iter().map(|it| describe(it)));
        let is_gone = !tokens.iter().any(|it| it.starts_with("apply"));
        is_gone.then_some(()).ok_or(format!("{tokens:?}"))
    });
}

fn wait_until_shown(project: &Project, command: &[&str], text: &str) {
    eventually(text, TEST_TIMEOUT, || {
        let output = project.anneal().run(command);
        let shown = output.out + &output.err;
        shown.contains(text).then_some(()).ok_or(shown)
    });
}

fn revision(project: &Project) -> Value {
    let stack = project.anneal().json(&["stack", "show", ROOT]).unwrap();
    assert!(stack["revision"].is_u64(), "{stack}");
    stack["revision"].clone()
}

/// Returns a resource whose create does not return before [`open_gate`].
fn gated(project: &Project, name: &str, refs: &str) -> String {
    project.write(&format!("../gate-{name}"), "");
    let gate = project.path(&format!("../gate-{name}"));
    format!(
        r#"resource "rehearsal_thing" "{name}" {{
          name       = "{name}"
          refs       = [{refs}]
          fault      = "hang@create"
          while_file = {gate:?}
        }}
        "#
    )
}

fn open_gate(project: &Project, name: &str) {
    fs::remove_file(project.path(&format!("../gate-{name}"))).unwrap();
}

fn wait_for_objects(project: &Project, wanted: &[&str]) {
    eventually("the object is created", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names == wanted).then_some(()).ok_or(format!("{names:?}"))
    });
}

#[test]
fn each_phase_has_its_own_token_which_names_the_caller() {
    let project = served("");
    let seen = project.path("../seen");
    let source = format!(
        r#"resource "rehearsal_thing" "a" {{
          name = "a"
          provisioner "local-exec" {{
            command = "echo $OTHER_KEY$(cat ${{pathexpand("~/.anneal-tokens/cloud/role")}}) > {}"
          }}
        }}"#,
        seen.display()
    );
    project.write("main.tf", &source);
    let ann = operator(&project, project.anneal(), "ann");
    let bob = operator(&project, project.anneal(), "bob");
    ann.ok(&["plan", "-out=../saved"]);
    assert_eq!(Calls::take(&project).of(""), ["plan by token ann"]);
    assert!(tokens_on_disk(&project, "../host").is_empty());

    bob.ok(&["apply", "--yes", "../saved"]);
    let calls = Calls::take(&project);
    assert_eq!(calls.of(""), ["apply by token bob", "plan by token bob"]);
    assert_eq!(calls.of("ApplyResourceChange"), ["apply by token bob"]);
    let applied = claims(calls.tokens("ApplyResourceChange")[0]).unwrap();
    assert!(applied["stack_id"].is_string(), "{applied}");
    assert_eq!(project.read("../seen"), "writer\n");
    wait_until_no_apply_token(&project, "../host");

    let before = revision(&project);
    ann.ok(&["apply", "--yes"]);
    assert_eq!(revision(&project), before);
    Calls::take(&project);

    project.cloud.set_value("a", 7);
    ann.run(&["stack", "check", ROOT]);
    let calls = Calls::take(&project);
    assert_eq!(calls.of("ReadResource"), ["check by cluster"]);
    assert_eq!(calls.of(""), ["check by cluster"]);
    let on_disk = tokens_on_disk(&project, "../host");
    assert!(on_disk.iter().all(|it| describe(it) == "check by cluster"));

    ann.ok(&["apply", "--yes", "--drift=heal"]);
    Calls::take(&project);
    project.cloud.set_value("a", 8);
    ann.ok(&["stack", "check", ROOT]);
    eventually("a is repaired", TEST_TIMEOUT, || {
        let object = project.cloud.object("a");
        (object["value"] != 8)
            .then_some(())
            .ok_or(object.to_string())
    });
    let repairs = Calls::take(&project).of("ApplyResourceChange");
    assert_eq!(repairs, ["apply by cluster"]);

    bob.ok(&["stack", "delete", ROOT, "--wait"]);
    let deletions = Calls::take(&project).of("ApplyResourceChange");
    assert_eq!(deletions, ["apply by token bob"]);
}

#[test]
fn check_during_an_apply_evaluates_late_inputs_with_its_own_token() {
    let project = served(THING);
    let provider = r#"
        provider "rehearsal" { alias = "login" }
        ephemeral "rehearsal_login" "this" {
          provider = rehearsal.login
          file     = pathexpand("~/.anneal-tokens/cloud/role")
        }
        provider "rehearsal" {
          endpoint = "@ENDPOINT@"
          token    = ephemeral.rehearsal_login.this.token
        }
        resource "terraform_data" "slow" {
          input = rehearsal_thing.a.id
          provisioner "local-exec" {
            command = "touch @DIR@started; timeout 60 sh -c 'until test -e @DIR@go; do sleep 0.1; done'"
          }
        }"#;
    let directory = project.path("../").display().to_string();
    project.write("provider.tf", &provider.replace("@DIR@", &directory));
    let ann = operator(&project, project.anneal(), "ann");
    let mut apply = ann.command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    eventually("the provisioner runs", TEST_TIMEOUT, || {
        (project.path("../started").exists().then_some(())).ok_or_else(String::new)
    });
    let opened = Calls::take(&project).of("OpenEphemeralResource");
    assert_eq!(opened, ["apply by token ann"]);

    ann.run(&["stack", "check", ROOT, "--report-only"]);
    let calls = Calls::take(&project);
    assert_eq!(calls.of("OpenEphemeralResource"), ["check by cluster"]);
    assert_eq!(calls.of("ReadResource"), ["check by cluster"]);
    project.write("../go", "");
    let output = apply.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");

    // The first apply has added entries to the directories around the configuration.
    ann.ok(&["apply", "--yes"]);
    let before = revision(&project);
    ann.ok(&["apply", "--yes"]);
    assert_eq!(revision(&project), before);
}

#[test]
fn stack_switches_between_passed_and_issued_credentials_with_one_apply() {
    let project = served(THING);
    let job = job(&project, project.anneal(), "passed");
    job.ok(&["apply", "--yes"]);
    assert_eq!(Calls::take(&project).of(""), ["passed"]);
    let unchecked = project.fails(&["stack", "check", ROOT]);
    assert!(unchecked.contains("no credentials"), "{unchecked}");

    job.ok(&["apply", "--yes", "--cluster-credentials=checks"]);
    assert_eq!(Calls::take(&project).of(""), ["passed"]);
    project.ok(&["stack", "check", ROOT, "--report-only"]);
    assert_eq!(Calls::take(&project).of(""), ["check by cluster"]);

    let ann = operator(&project, project.anneal(), "ann");
    project.edit(r#"name = "a""#, r#"name = "b""#);
    ann.ok(&["apply", "--yes", "--cluster-credentials"]);
    let changes = Calls::take(&project).of("ApplyResourceChange");
    assert_eq!(changes, ["apply by token ann"]);

    // As with stored secrets, a plan relies on a recent check.
    project.ok(&["stack", "check", ROOT, "--report-only"]);
    Calls::take(&project);
    ann.ok(&["plan", "-detailed-exitcode"]);
    assert!(Calls::take(&project).tokens("ReadResource").is_empty());

    job.ok(&["destroy", "--yes"]);
    assert_eq!(Calls::take(&project).of("ApplyResourceChange"), ["passed"]);
}

#[test]
fn failed_plan_says_that_its_passed_credentials_have_displaced_the_token() {
    let project = served(r#"data "rehearsal_thing" "missing" { name = "missing" }"#);
    let failed = job(&project, project.anneal(), "passed").run(&["plan"]);
    assert!(failed.err.contains("gets no token"), "{failed:#?}");
    let failed = project.fails(&["plan"]);
    assert!(!failed.contains("gets no token"), "{failed}");
}

#[test]
fn work_waits_without_other_credentials_while_the_cluster_cannot_sign() {
    let project = served("");
    let things = [
        gated(&project, "a", ""),
        gated(&project, "b", "rehearsal_thing.a.id"),
        gated(&project, "c", "rehearsal_thing.b.id"),
    ];
    project.write("main.tf", &things.concat());
    let finish = |name: &str| open_gate(&project, name);
    let wait_for = |wanted: &[&str]| wait_for_objects(&project, wanted);
    let events = ["stack", "events", ROOT];
    let ann = operator(&project, project.anneal(), "ann");
    let mut apply = ann.command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();

    wait_for(&["a"]);
    project.ok(&["cluster", "issuer", "disable"]);
    wait_until_shown(&project, &["cluster", "alarms"], "cannot renew the tokens");
    finish("a");
    wait_until_shown(&project, &events, "the cluster issues no tokens");
    for command in [&["plan"][..], &["stack", "check", ROOT]] {
        let error = project.fails(command);
        assert!(error.contains("cluster issuer enable"), "{error}");
    }
    assert_eq!(project.cloud.names(), ["a"]);
    project.ok(&ENABLE);

    wait_for(&["a", "b"]);
    project.ok(&["namespace", "credentials", "unset", "default", "cloud"]);
    finish("b");
    wait_until_shown(&project, &events, "a rule that has been removed");
    assert_eq!(project.cloud.names(), ["a", "b"]);
    finish("c");
    project.ok(&rule(&[]));
    let output = apply.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");
    let changes = Calls::take(&project).of("ApplyResourceChange");
    assert_eq!(changes, ["apply by token ann"]);
}

/// Applies two more objects, and runs `meanwhile` between their creates.
fn apply_around(project: &Project, [first, second]: [&str; 2], meanwhile: &[&str]) {
    let source =
        gated(project, first, "") + &gated(project, second, &format!("rehearsal_thing.{first}.id"));
    project.write(&format!("{first}.tf"), &source);
    open_gate(project, second);
    let mut names = project.cloud.names();
    names.push(first.to_owned());
    let mut apply = project.anneal().command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    wait_for_objects(project, &Vec::from_iter(names.iter().map(String::as_str)));
    project.ok(meanwhile);
    open_gate(project, first);
    let output = apply.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");
}

#[test]
fn change_of_rules_moves_no_work_to_other_credentials() {
    let project = served("");
    let audiences = |method: &str| {
        let audience = |token: &str| match claims(token) {
            Some(claims) => claims["aud"].as_str().unwrap().to_owned(),
            None => token.to_owned(),
        };
        let calls = Calls::take(&project);
        Vec::from_iter(BTreeSet::from_iter(
            calls.tokens(method).into_iter().map(audience),
        ))
    };
    let checked_with = || {
        Calls::take(&project);
        project.ok(&["stack", "check", ROOT, "--report-only"]);
        audiences("ReadResource")
    };
    let unset = |stacks: &str| {
        let unset = [
            "namespace",
            "credentials",
            "unset",
            "default",
            "cloud",
            "--stacks",
            stacks,
        ];
        let removed = project.anneal().ok(&unset);
        assert!(removed.err.contains("until you apply it"), "{removed:?}");
        for verb in ["check", "delete"] {
            let error = project.fails(&["stack", verb, ROOT]);
            assert!(error.contains("rule that has been removed"), "{error}");
        }
        // An apply without changes is enough.
        project.ok(&["apply", "--yes"]);
    };
    let mut narrow = rule(&["--stacks", ROOT]);
    narrow.retain(|it| !it.starts_with("--audience"));
    narrow.push("--audience=narrow");

    apply_around(&project, ["a", "b"], &narrow);
    assert_eq!(audiences("ApplyResourceChange"), ["cloud"]);
    assert_eq!(checked_with(), ["narrow"]);
    project.ok(&["apply", "--yes"]);

    unset(ROOT);
    assert_eq!(checked_with(), ["cloud"]);
    unset("*");
    assert_eq!(checked_with(), ["member"]);

    let role = r#"locals { role = file("~/.anneal-tokens/cloud/role") }"#;
    project.write("main.tf", role);
    let error = project.fails(&["plan"]);
    assert!(error.contains("namespace credentials list"), "{error}");
    project.write("main.tf", "");

    apply_around(&project, ["c", "d"], &narrow);
    assert_eq!(audiences("ApplyResourceChange"), ["member"]);
}

#[test]
fn plan_gives_later_calls_a_process_with_the_renewed_token() {
    let project = served(THING);
    project.ok(&["apply", "--yes"]);
    wait_until_no_apply_token(&project, "../host");
    Calls::take(&project);
    let reads = r#"
        data "rehearsal_thing" "first" { name = "a" }
        data "rehearsal_thing" "later" { name = data.rehearsal_thing.first.name }"#;
    project.write("reads.tf", reads);
    project.write("../mode", "hang");
    let mut plan = project.anneal().command(&["plan"]);
    let plan = plan.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    eventually("the plan reads", TEST_TIMEOUT, || {
        let calls = project.read("../calls");
        calls.contains("ReadDataSource").then_some(()).ok_or(calls)
    });
    let old = tokens_on_disk(&project, "../host");
    project.ok(&["cluster", "issuer", "rotate"]);
    eventually("the token is renewed", TEST_TIMEOUT, || {
        let is_new = tokens_on_disk(&project, "../host").is_disjoint(&old);
        is_new.then_some(()).ok_or_else(String::new)
    });
    project.write("../mode", "");
    let output = plan.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");
    let calls = Calls::take(&project);
    let tokens = calls.tokens("ReadDataSource");
    assert!(old.contains(tokens[0]));
    assert!(!old.contains(tokens[1]));
}

#[test]
fn backend_gets_an_apply_token_only_for_an_apply() {
    let backend = Backend::start();
    let mut project = backend.project(THING);
    let mut variables = project.variables();
    variables.push((KEY.0.into(), KEY.1.into()));
    let mut member = MemberProcess::start(Launch {
        variables,
        ..Launch::new(project.path("../member"))
    });
    member.wait_until_serving();
    project.member = Some(member);
    issue_tokens(&project, &project.anneal(), "15m");
    project.ok(&rule(&[
        "--env=TF_HTTP_USERNAME=u",
        "--env=TF_HTTP_PASSWORD={token}",
    ]));
    let requests = || {
        let describe = |(method, login): (String, String)| {
            let login = String::from_utf8(STANDARD.decode(login).unwrap()).unwrap();
            format!("{method} {}", describe(&login))
        };
        BTreeSet::from_iter(backend.take_logins().into_iter().map(describe))
    };
    let ann = operator(&project, project.anneal(), "ann");
    ann.ok(&["apply", "--yes", "--publish-state", "--start-empty"]);
    let mut applied = requests();
    assert!(applied.contains("POST apply by token ann"), "{applied:?}");
    applied.retain(|it| !it.ends_with("apply by token ann"));
    assert!(applied.is_empty(), "{applied:?}");
    ann.ok(&["plan"]);
    let mut planned = requests();
    assert!(planned.contains("GET plan by token ann"), "{planned:?}");
    planned.retain(|it| !it.ends_with("plan by token ann"));
    assert!(planned.is_empty(), "{planned:?}");

    project.cloud.remove("a");
    let checked = ann.run(&["stack", "check", ROOT, "--detailed-exitcode"]);
    assert_eq!(checked.code, 6, "{checked:?}");
    // The check makes a publication due, which must find nothing to write.
    eventually("the state is published", TEST_TIMEOUT, || {
        let stack = ann.json(&["stack", "show", ROOT]).unwrap();
        let is_published = stack["publication"]["status"] == "published";
        is_published.then_some(()).ok_or(stack.to_string())
    });
    assert_eq!(Vec::from_iter(requests()), ["GET check by cluster"]);

    // The plan finds another writer's state, and has the leader read the backend again.
    backend.set_serial(99);
    assert_ne!(ann.run(&["plan"]).code, 0);
    let mut later = BTreeSet::new();
    eventually("the leader reads the backend", TEST_TIMEOUT, || {
        later.extend(requests());
        (later.contains("GET check by cluster").then_some(())).ok_or(format!("{later:?}"))
    });
    assert!(!later.iter().any(|it| it.contains("apply")), "{later:?}");
}

#[test]
fn new_stack_needs_an_explicit_name_where_rules_compete() {
    const CONFLICT: &str = "conflict[derived_stack_name]";
    let project = served(THING);
    assert!(!project.ok(&["plan"]).err.contains(CONFLICT));
    project.ok(&rule(&["--stacks=prod-*", "--env=ACCOUNT=prod"]));
    assert!(project.ok(&["plan"]).err.contains(CONFLICT));
    assert!(project.fails(&["apply", "--yes"]).contains(CONFLICT));
    project.ok(&["plan", "--stack", ROOT, "-out=../saved"]);

    project.write("anneal-roots.toml", "[[roots]]\npath = '.'\n");
    let failed = project.anneal().run(&["apply", "--all", "--yes"]);
    assert!((failed.out + &failed.err).contains(CONFLICT));
    assert!(project.cloud.names().is_empty());

    let named = "[[roots]]\npath = '.'\nstack = 'prod-{directory}'\n";
    project.write("anneal-roots.toml", named);
    let name = format!("prod-{ROOT}");
    assert!(
        project
            .ok(&["plan", "--all", "-o", "json"])
            .out
            .contains(&name)
    );
    project.ok(&["tofu", "apply", "-auto-approve"]);
    project.ok(&["stack", "show", &name]);
    // The stack is found by its identity from now on.
    project.write("anneal-roots.toml", "broken");
    project.ok(&["apply", "--yes"]);
}

/// Returns a configuration that reads its caller, as `aws_caller_identity` does, and stores `input`.
fn storing(input: &str) -> String {
    format!(
        r#"data "rehearsal_login" "caller" {{ file = pathexpand("~/.anneal-tokens/aws/role") }}
        locals {{ caller = regex("arn:.*", nonsensitive(data.rehearsal_login.caller.token)) }}
        resource "terraform_data" "first" {{}}
        resource "terraform_data" "key" {{ input = {input} }}"#
    )
}

#[test]
fn no_apply_stores_the_plan_role_as_its_caller() {
    const CONFLICT: &str = "conflict[plan_role_stored]";
    let project = served(&storing("local.caller"));
    let run = |line: &str| project.anneal().run(&Vec::from_iter(line.split(' ')));
    let set = "namespace credentials set default aws --plan-role=arn:aws:iam::1:role/viewer \
               --apply-role=arn:aws:iam::1:role/deployer";
    assert_eq!(run(set).code, 0);
    let applied = project.ok(&["apply", "--yes"]).out;
    assert!(applied.contains("role/deployer"), "{applied}");

    let shown = run("plan");
    assert!(
        shown.code == 0 && shown.err.contains("its own role"),
        "{shown:#?}"
    );
    assert!(!shown.err.contains(CONFLICT), "{shown:#?}");
    assert!(run("plan -out=../saved").err.contains(CONFLICT));
    assert_eq!(
        run("namespace set default --require-approval destructive").code,
        0
    );
    let shown = run("plan");
    assert!(
        shown.code == 0 && shown.err.contains(CONFLICT),
        "{shown:#?}"
    );
    for (input, command) in [
        ("local.caller", "plan --request-review"),
        (r#"split("/", local.caller)[1]"#, "apply --yes"),
        (
            "jsonencode([local.caller, terraform_data.first.id])",
            "apply --yes",
        ),
    ] {
        project.write("main.tf", &storing(input));
        let refused = run(command);
        let is_named = refused.err.contains("pin `input` of terraform_data.key");
        assert!(refused.code == 1 && is_named, "{refused:#?}");
    }

    // The configuration uses the caller's account, and names the plan role on purpose.
    let pinned = r#""arn:aws:iam::${split(":", local.caller)[4]}:role/viewer""#;
    project.write("main.tf", &storing(pinned));
    let applied = project.ok(&["apply", "--yes"]).out;
    assert!(applied.contains("role/viewer"), "{applied}");
}
