//! Tests that the logs of a resource can be read through any member, with secrets redacted.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::Stdio,
};

use anneal_test_harness::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const TEMPLATE: &str = "heat_template_version: 2021-04-16
parameters:
  password: {type: string, hidden: true, default: swordfish}
resources:
  token: {type: 'OS::Heat::RandomString'}
  server:
    type: Anneal::Process
    placement: {host: far}
    properties:
      command: 'echo with $PASSWORD and $TOKEN; echo ready; while ! test -e more; do sleep 0.05; done; echo more; exec sleep 1000'
      working_directory: HOME
      environment: {PASSWORD: {get_param: password}, TOKEN: {get_attr: [token, value]}}
  job:
    type: Anneal::Command
    placement: {host: far}
    properties: {create: 'echo works; sleep 1000 & until grep -q sleep /proc/$!/comm; do :; done'}
outputs:
  token: {value: {get_attr: [token, value]}}
";

/// Starts a member that simulates a separate host, with its own host id and host directory.
fn start(home: &Path, name: &str, join: &[&MemberProcess]) -> MemberProcess {
    let host_dir = home.join(format!("host-{name}")).display().to_string();
    MemberProcess::start(Launch {
        join: join.iter().map(|it| it.address().to_owned()).collect(),
        variables: vec![("ANNEAL_HOST_DIR".to_owned(), host_dir)],
        ..Launch::new(home.join(name)).with_flags(&["--host-id", name])
    })
}

#[test]
fn logs_are_read_from_owning_host_with_secrets_redacted() {
    let home = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    let near = start(home.path(), "near", &[]);
    let far = start(home.path(), "far", &[&near]);
    let anneal = Anneal::against(near.address(), home.path());
    eventually("both hosts have an engine", TEST_TIMEOUT, || {
        let engines = anneal.json(&["engine", "list"])?;
        let live = |it: &&serde_json::Value| it["lease"] == "live";
        let live = engines
            .as_array()
            .into_iter()
            .flatten()
            .filter(live)
            .count();
        (live == 2).then_some(()).ok_or(engines.to_string())
    });
    let template = TEMPLATE.replace("HOME", &home.path().display().to_string());
    fs::write(home.path().join("web.yaml"), template).expect("a template");
    let created = anneal.ok(&["up", "web", "-f", "web.yaml"]);

    let logs = |args: &[&str]| {
        anneal
            .ok(&[&["resource", "logs", "web"], args].concat())
            .out
    };
    let text = logs(&["server"]);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[..2], ["with ****** and ******", "ready"], "{text}");
    assert!(lines[2].contains(" running since "), "{text}");
    let unredacted = logs(&["server", "--show-secrets"]);
    let shown = anneal.ok(&["output", "web", "token", "--raw"]);
    let token = shown.out.trim();
    assert!(
        !token.is_empty() && unredacted.contains(&format!("with swordfish and {token}")),
        "{unredacted}"
    );
    assert_eq!(logs(&["server", "--tail", "1"]).lines().count(), 1);
    let json = anneal.json(&["resource", "logs", "web", "server"]);
    let json = json.expect("the output is JSON");
    assert_eq!(
        (&json["host"], &json["text"]),
        (&"far".into(), &text.into())
    );

    // `--follow` prints new lines as soon as they are written.
    let mut follower = anneal.command(&["resource", "logs", "web", "server", "--follow"]);
    let mut follower = follower
        .stdout(Stdio::piped())
        .spawn()
        .expect("the process starts");
    let output = follower.stdout.take().expect("stdout is piped");
    let mut lines = BufReader::new(output).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "ready"));
    fs::write(home.path().join("more"), "").expect("a file");
    assert!(lines.any(|line| line == "more"));
    let pid = Pid::from_raw(follower.id().cast_signed()).expect("a process");
    kill_process(pid, Signal::INT).expect("the process is running");
    assert!(follower.wait().expect("the process exits").success());

    // A restart runs on the process's host, regardless of which member receives the request.
    let pid = || {
        let shown = anneal.json(&["resource", "show", "web", "server"]);
        shown.expect("the resource exists")["attributes"]["pid"].clone()
    };
    let before = pid();
    anneal.ok(&["resource", "restart", "web", "server"]);
    eventually("the new process is known", TEST_TIMEOUT, || {
        let now = pid();
        (now.is_number() && now != before)
            .then_some(())
            .ok_or(now.to_string())
    });
    let no_process = anneal.run(&["resource", "restart", "web", "token"]);
    assert_eq!(no_process.code, 1);
    assert!(
        no_process.err.contains("OS::Heat::RandomString"),
        "{}",
        no_process.err
    );

    // If a command leaves a background process running, this is reported in the progress output,
    // the events and the resource details.
    assert!(logs(&["job"]).contains("works\n"));
    let expected =
        "(sleep) was started in the background by `create` and killed when the command exited";
    for (source, text) in [
        ("progress", &created.out),
        ("events", &anneal.ok(&["stack", "events", "web"]).out),
        (
            "the resource",
            &anneal.ok(&["resource", "show", "web", "job"]).out,
        ),
    ] {
        assert!(text.contains(expected), "{source}: {text}");
    }

    let none = anneal.run(&["resource", "logs", "web", "token"]);
    assert_eq!(none.code, 1);
    assert!(
        none.err.contains("only commands and processes"),
        "{}",
        none.err
    );
    anneal.ok(&["stack", "delete", "web", "--wait"]);
    drop((near, far));
}
