//! Tests that a viewer receives no secret from any RPC, REST route or web UI call.
//!
//! The calls are enumerated from the protocol descriptors and from the router, so a new call fails
//! the test until `rpc.rs` or `rest.rs` lists the expected result for a viewer.

mod fixture;
mod indirect;
mod rest;
mod rpc;
mod spellings;

use std::fs;

use anneal_client::{Client, StackName, Submission};
use anneal_test_harness::Anneal;
use serde_json::{Value, json};

use self::{
    fixture::{Fixture, STACK},
    rpc::Transport,
};

/// The responses that one caller received, each with a description of its request.
#[derive(Default)]
struct Transcript(Vec<(String, String)>);

impl Transcript {
    fn record(&mut self, request: String, response: String) {
        self.0.push((request, response));
    }

    /// Returns the requests whose response contains `text`.
    fn containing(&self, text: &str) -> Vec<&str> {
        let found = self
            .0
            .iter()
            .filter(|(_, response)| response.contains(text));
        found.map(|(request, _)| request.as_str()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_gives_a_viewer_a_secret() {
    let fixture = Fixture::plant().await;
    let grpc = Transport::grpc(&fixture, &fixture.viewer).await;
    let browser = Transport::browser(&fixture, &fixture.viewer).await;

    let mut viewer = Transcript::default();
    for transport in [&grpc, &browser] {
        rpc::call_all_as_viewer(transport, &fixture, &mut viewer).await;
    }
    rpc::read_logs_in_pieces(&grpc, &mut viewer).await;
    rest::call_all_as_viewer(&fixture, &mut viewer).await;
    let cli = fixture.cli_with(&fixture.viewer);
    for command in [
        "stack show vault",
        "resource show vault random",
        "resource show vault handle",
    ] {
        let arguments: Vec<&str> = command.split(' ').collect();
        let shown = cli.json(&arguments).expect("a viewer may run it");
        viewer.record(format!("anneal {command}"), shown.to_string());
    }

    let mut operator = Transcript::default();
    let grpc = Transport::grpc(&fixture, &fixture.operator).await;
    rpc::read_all_as_operator(&grpc, &fixture, &mut operator).await;

    let mut problems = Vec::new();
    for (kind, secret) in &fixture.secrets {
        if operator.containing(secret).is_empty() {
            problems.push(format!("{kind} was not planted: an operator cannot see it"));
        }
        if let leaks @ [first, ..] = &viewer.containing(secret)[..] {
            problems.push(format!(
                "{kind} leaks in {} responses, such as {first}",
                leaks.len()
            ));
        }
    }
    for public in fixture::PUBLIC {
        if viewer.containing(public).is_empty() {
            problems.push(format!(
                "{public} is not a secret, but a viewer cannot see it"
            ));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn text_older_than_the_searched_revisions_is_withheld_from_viewers() {
    /// Number of revisions to create. Exceeds the number of revisions that a member searches for
    /// secrets to redact.
    const REVISIONS: usize = 102;
    let template = "heat_template_version: 2021-04-16
parameters: {password: {type: string, hidden: true}, count: {type: number, default: 0}}
resources:
  handle: {type: OS::Heat::WaitConditionHandle, depends_on: printer}
  printer:
    type: Anneal::Command
    properties: {create: echo $P, update: echo $P, environment: {P: {get_param: password}}}";
    let fixture = Fixture::empty().await;
    fixture.write("app.yaml", template);
    let admin = fixture.cli();
    let declare = |password| {
        admin.ok(&[
            "up",
            STACK,
            "-f",
            "app.yaml",
            "-p",
            password,
            "--no-refresh",
        ])
    };
    declare("password=first-secret");
    admin.ok(&[
        "resource",
        "signal",
        STACK,
        "handle",
        "--id",
        "first-secret",
    ]);
    declare("password=second-secret");
    let viewer = fixture.cli_with(&fixture.viewer);
    let logs = ["resource", "logs", STACK, "printer"];
    assert!(!viewer.ok(&logs).out.contains("-secret"));

    let client = Client::connect(fixture.address()).expect("an address");
    for count in 1..=REVISIONS {
        let mut update = Submission::up(StackName::new(STACK), "app.yaml", template.to_owned());
        update.parameters = vec![
            ("password".to_owned(), "second-secret".to_owned()),
            ("count".to_owned(), count.to_string()),
        ];
        client.submit(&update).await.expect("a revision");
    }

    let events = ["stack", "events", STACK];
    assert!(admin.ok(&events).out.contains("first-secret"));
    assert!(!viewer.ok(&events).out.contains("first-secret"));
    let denied = viewer.run(&logs);
    assert!(
        denied.code != 0 && denied.err.contains("requires the operator role"),
        "{denied:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_are_audited_without_their_token_or_data() {
    let fixture = Fixture::empty().await;
    let cli = fixture.cli();
    let template = "heat_template_version: 2021-04-16
resources: {handle: {type: OS::Heat::WaitConditionHandle}}";
    fixture.write("handle.yaml", template);
    cli.ok(&["up", STACK, "-f", "handle.yaml"]);
    let token = fixture.attribute("handle", "token");

    let body = json!({ "id": "signal-id", "data": "signal-data" });
    let operator = fixture.cli_with(&fixture.operator);
    operator.ok(&[
        "resource",
        "signal",
        STACK,
        "handle",
        "--data",
        &body.to_string(),
    ]);
    // Send the signal anonymously, as a remote server would. To be treated as anonymous, present an
    // access token that the member does not know.
    let unknown_token = format!("anneal_00000000_{}", "x".repeat(44));
    let path = format!("/v1/signal/{token}");
    let (status, response) = fixture.http(&unknown_token, "POST", &path, &body).await;
    assert_eq!(status, 200, "{response}");

    let audit = cli
        .json(&["cluster", "audit", STACK])
        .expect("an audit log");
    let entries = audit.as_array().into_iter().flatten();
    let signals: Vec<&Value> = entries.filter(|it| it["action"] == "signal").collect();
    let [by_role, by_token] = signals[..] else {
        panic!("expected two signals in {audit}");
    };
    assert_eq!(
        by_token["by"],
        "the resource's signal token, from 127.0.0.1"
    );
    assert_eq!(by_role["by"], "token operator, from 127.0.0.1");
    assert_eq!(
        (&by_token["stack"], &by_token["about"]),
        (&json!(STACK), &json!("handle"))
    );
    for secret in [&*token, "signal-id", "signal-data"] {
        assert!(!audit.to_string().contains(secret), "{audit}");
    }
}

#[test]
fn a_secret_that_a_nested_condition_reads_stays_sensitive() {
    let directory = tempfile::tempdir().expect("a directory");
    let outer = "heat_template_version: 2021-04-16
resources:
  secret: {type: OS::Heat::RandomString}
  size: {type: OS::Heat::Value, properties: {value: large}}
  inner:
    type: inner.yaml
    properties: {password: {get_attr: [secret, value]}, size: {get_attr: [size, value]}}";
    let inner = "heat_template_version: 2021-04-16
parameters: {password: {type: string}, size: {type: string}}
conditions: {wanted: {not: {equals: [{get_param: password}, {get_param: size}]}}}
resources:
  password: {type: OS::Heat::Value, condition: wanted, properties: {value: {get_param: password}}}
  size: {type: OS::Heat::Value, properties: {value: {get_param: size}}}";
    fs::write(directory.path().join("app.yaml"), outer).expect("a template");
    fs::write(directory.path().join("inner.yaml"), inner).expect("a template");
    let cli = Anneal::in_dir(directory.path());
    cli.ok(&["up", "app.yaml"]);

    let show = |arguments: &[&str]| {
        cli.ok(&[&["resource", "show", "app"], arguments].concat())
            .out
    };
    let secret = cli
        .json(&["resource", "show", "app", "secret"])
        .expect("a resource");
    let secret = secret["attributes"]["value"]
        .as_str()
        .expect("a random string");
    assert!(show(&["inner/password", "--show-secrets"]).contains(secret));
    assert!(!show(&["inner/password"]).contains(secret));
    assert!(show(&["inner/size"]).contains("large"));

    let revision = || cli.json(&["stack", "show", "app"]).expect("a stack")["revision"].take();
    let before = revision();
    cli.ok(&["up", "app.yaml"]);
    assert_eq!(revision(), before, "the template is unchanged");
}

#[test]
fn local_state_is_ignored_by_git() {
    let directory = tempfile::tempdir().expect("a directory");
    let template = "heat_template_version: 2021-04-16\nresources: {}\n";
    fs::write(directory.path().join("app.yaml"), template).expect("a template");
    let cli = Anneal::in_dir(directory.path());
    let path = directory.path().join(".anneal/.gitignore");
    let ignores_all =
        || fs::read_to_string(&path).is_ok_and(|it| it.lines().any(|line| line == "*"));

    cli.ok(&["up", "app.yaml"]);
    assert!(ignores_all());

    // Simulate a state directory from an earlier release, which has no `.gitignore`.
    fs::remove_file(&path).expect("the path exists");
    cli.ok(&["stack", "list"]);
    assert!(ignores_all());

    fs::write(&path, "state/\n").expect("the file is writable");
    cli.ok(&["stack", "list"]);
    assert_eq!(
        fs::read_to_string(&path).expect("the path exists"),
        "state/\n"
    );
}
