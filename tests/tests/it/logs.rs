//! What runs on one host is read from any member, without what the stack hides.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::Stdio,
};

use anneal_tests::{Anneal, Launch, MemberProcess, PATIENCE, eventually};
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

/// A member on a host of its own: what runs there is on record in another directory.
fn start(home: &Path, name: &str, join: &[&MemberProcess]) -> MemberProcess {
    let host_dir = home.join(format!("host-{name}")).display().to_string();
    MemberProcess::start(Launch {
        join: join.iter().map(|it| it.address().to_owned()).collect(),
        variables: vec![("ANNEAL_HOST_DIR".to_owned(), host_dir)],
        ..Launch::new(home.join(name)).with_flags(&["--host-id", name])
    })
}

#[test]
fn output_is_read_from_the_host_that_has_it_and_keeps_the_secrets() {
    let home = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    let near = start(home.path(), "near", &[]);
    let far = start(home.path(), "far", &[&near]);
    let anneal = Anneal::against(near.address(), home.path());
    eventually("both hosts have an engine", PATIENCE, || {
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
    let created = anneal.ok(&["stack", "create", "web", "-f", "web.yaml", "--wait"]);

    let logs = |args: &[&str]| {
        anneal
            .ok(&[&["resource", "logs", "web"], args].concat())
            .out
    };
    let text = logs(&["server"]);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[..2], ["with *** and ***", "ready"], "{text}");
    assert!(lines[2].contains(" runs since "), "{text}");
    let clear = logs(&["server", "--show-secrets"]);
    let shown = anneal.ok(&["stack", "outputs", "web", "token", "--show-secrets"]);
    let token = shown.out.trim();
    assert!(
        !token.is_empty() && clear.contains(&format!("with swordfish and {token}")),
        "{clear}"
    );
    assert_eq!(logs(&["server", "--tail", "1"]).lines().count(), 1);
    let json = anneal.json(&["resource", "logs", "web", "server"]);
    let json = json.expect("it is JSON");
    assert_eq!(
        (&json["host"], &json["text"]),
        (&"far".into(), &text.into())
    );

    // Whoever follows it is told at once.
    let mut follower = anneal.command(&["resource", "logs", "web", "server", "--follow"]);
    let mut follower = follower.stdout(Stdio::piped()).spawn().expect("it starts");
    let output = follower.stdout.take().expect("it was asked to be piped");
    let mut lines = BufReader::new(output).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "ready"));
    fs::write(home.path().join("more"), "").expect("a file");
    assert!(lines.any(|line| line == "more"));
    let pid = Pid::from_raw(follower.id().cast_signed()).expect("a process");
    kill_process(pid, Signal::INT).expect("it runs");
    assert!(follower.wait().expect("it ends").success());

    // A process is started again where it runs, whoever is asked.
    let pid = || {
        let shown = anneal.json(&["resource", "show", "web", "server"]);
        shown.expect("it is there")["attributes"]["pid"].clone()
    };
    let before = pid();
    anneal.ok(&["resource", "restart", "web", "server"]);
    eventually("the new process is known", PATIENCE, || {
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

    // What a command has left behind is told where a person looks.
    assert!(logs(&["job"]).contains("works\n"));
    let told = "(sleep) was left in the background by `create`, and ended with it";
    for (place, text) in [
        ("the way", &created.out),
        ("events", &anneal.ok(&["stack", "events", "web"]).out),
        (
            "the resource",
            &anneal.ok(&["resource", "show", "web", "job"]).out,
        ),
    ] {
        assert!(text.contains(told), "{place}: {text}");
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
