//! Tests that no output of a member shows any spelling of a generated secret, to any role.

use proptest::{collection::vec, prelude::*, strategy::ValueTree, test_runner::TestRunner};
use serde_json::{Value, json};

use super::fixture::Fixture;

/// Occurs every few bytes in each secret, and nowhere else.
const TRACE: &str = "QZQ";
/// Up to four lines, with characters that need escaping.
const SECRET: &str = "( ?QZQ([0-9\"\\\\'\t\u{1b}$<ä ]{1,3}QZQ){3,5}(\n|\r\n)){1,4}";
/// The number of trailing bytes of a command's error output that its failure quotes.
const QUOTED_BYTES: usize = 2048;

/// Returns the ways in which a program may print `secret`.
fn spellings(secret: &str) -> String {
    let texts = secret.lines().chain([secret]);
    let spellings = texts.map(|text| format!("{text} {} {text:?}\n", json!(text)));
    spellings.collect::<String>() + &secret.replace('\n', "\r\n")
}

/// Writes `app.json`. For each secret, one command returns the secret's lines as an attribute, one
/// fails with its spellings, and one fails with output that is cut in the middle of the secret.
fn write_template(fixture: &Fixture, secrets: &[String]) {
    let mut template = json!({"heat_template_version": "2021-04-16"});
    let mut environment = json!({});
    for (number, secret) in secrets.iter().enumerate() {
        let parameter = format!("key{number}");
        template["parameters"][&parameter] = json!({"type": "string", "hidden": true});
        environment["parameters"][&parameter] = secret.as_str().into();
        let lines: Vec<_> = secret.lines().collect();
        let padding = "0".repeat(QUOTED_BYTES - secret.trim().len() / 2);
        for (kind, output, redirection) in [
            ("echo", json!({"lines": lines}).to_string(), ""),
            ("fail", format!("bad: {}", spellings(secret)), ">&2; exit 1"),
            ("cut", secret.trim().to_owned() + &padding, ">&2; exit 1"),
        ] {
            let name = format!("{kind}{number}");
            fixture.write(&name, &output);
            let properties = json!({
                "create": format!("cat HOME/{name} {redirection}"),
                "environment": {"KEY": {"get_param": parameter}},
            });
            let mut resource = json!({"type": "Anneal::Command", "properties": properties});
            if kind == "echo" {
                template["outputs"][&name] = json!({"value": {"get_attr": [name, "lines"]}});
            } else {
                resource["depends_on"] = format!("echo{number}").into();
            }
            template["resources"][&name] = resource;
        }
    }
    fixture.write("app.json", &template.to_string());
    fixture.write("env.json", &environment.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_output_shows_a_spelling_of_a_secret() {
    let secrets = vec(SECRET, 2).new_tree(&mut TestRunner::default());
    let secrets = secrets.expect("two secrets").current();
    let fixture = Fixture::empty().await;
    write_template(&fixture, &secrets);
    let check = |source: &str, text: &str| {
        assert!(!text.contains(TRACE), "{source} shows {secrets:?}: {text}");
    };

    let admin = fixture.cli();
    let applied = admin.run(&["apply", "app.json", "-e", "env.json", "--yes"]);
    let applied = applied.out + &applied.err;
    check("apply", &applied);
    assert!(applied.contains("******"), "{applied}");
    anneal_test_harness::eventually("all failed", anneal_test_harness::TEST_TIMEOUT, || {
        let resources = admin.json(&["stack", "resources", "app"])?.to_string();
        let count = |text| resources.matches(text).count();
        let have_failed = count(r#""phase":"failed""#) == 2 * secrets.len();
        let are_quoted = count("bad: ") > 0 && count("…******000") > 0;
        (have_failed && are_quoted).then_some(()).ok_or(resources)
    });

    let mut commands = [
        "list",
        "show app",
        "show app --template",
        "resources app",
        "events app",
        "history app",
        "explain app",
    ]
    .map(|command| format!("stack {command}"))
    .to_vec();
    for number in 0..secrets.len() {
        for (verb, kind) in [
            ("show", "echo"),
            ("logs", "echo"),
            ("show", "fail"),
            ("logs", "fail"),
            ("explain", "cut"),
        ] {
            commands.push(format!("resource {verb} app {kind}{number}"));
        }
    }
    // JSON has every field of a response, and the text form only some.
    for (role, cli) in [
        ("admin", &admin),
        ("viewer", &fixture.cli_with(&fixture.viewer)),
    ] {
        // An operator's outputs are never searched for secrets.
        if role == "viewer" {
            check("viewer: output", &cli.ok(&["output", "app"]).out);
        }
        let has_results = |command: &&String| command.starts_with("stack show");
        for command in (commands.iter()).filter(|it| role == "viewer" || !has_results(it)) {
            let arguments: Vec<_> = command.split(' ').chain(["-o", "json"]).collect();
            check(&format!("{role}: {command}"), &cli.ok(&arguments).out);
        }
    }

    let stacks = "/v1/default/stacks";
    let listed = fixture.http(&fixture.operator, "GET", stacks, &Value::Null);
    let (_, listed) = listed.await;
    check(stacks, &listed);
    let listed: Value = serde_json::from_str(&listed).expect("JSON");
    let id = listed["stacks"][0]["id"].as_str().expect("an id");
    // As in Heat, an operator may read attributes and outputs.
    let for_viewer = ["", "/outputs/echo0", "/resources/echo0", "/environment"];
    for (token, more) in [(&fixture.operator, &[][..]), (&fixture.viewer, &for_viewer)] {
        for route in ["/events", "/resources", "/template"].iter().chain(more) {
            let path = format!("{stacks}/app/{id}{route}");
            let (status, body) = fixture.http(token, "GET", &path, &Value::Null).await;
            assert_eq!(status, 200, "{path}: {body}");
            check(&path, &body);
        }
    }
    check("the member's log", &fixture.log());

    let logs = admin.ok(&["resource", "logs", "app", "fail0", "--show-secrets"]);
    assert!(logs.out.contains(TRACE), "{logs:?}");
}
