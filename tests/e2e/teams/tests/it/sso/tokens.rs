//! Tests for the member's configuration and its verification of tokens.

use std::fs;

use anneal_test_support::{Anneal, TEST_TIMEOUT, eventually, free_address};
use serde_json::json;

use super::issuer::{FakeIssuer, now};
use super::{Fixture, assert_fails};

const MORE_RULES: &str = "
[[issuer.rule]]
claims = { email = '*@example.org' }
roles = ['viewer']
[[issuer.rule]]
claims = { '/job/ref' = ['main', 'release-*'], protected = 'true' }
roles = ['planner/web']
[[issuer.rule]]
claims = { groups = 'platform' }
roles = ['operator']
";

#[tokio::test(flavor = "multi_thread")]
async fn every_entry_point_accepts_only_valid_tokens_with_a_matching_rule() {
    let (corp, ci) = (FakeIssuer::start().await, FakeIssuer::start().await);
    let fixture = Fixture::start(
        1,
        false,
        &(corp.config("corp") + &ci.config("ci") + MORE_RULES),
    );
    eventually("the warning about `operator`", TEST_TIMEOUT, || {
        let log = fixture.cluster.members[0].log();
        let is_warning = |line: &str| line.contains("operator role in the whole cluster");
        log.lines().any(is_warning).then_some(()).ok_or(log)
    });
    let corp_url = corp.state().url.clone();
    let signed_as = |algorithm| corp.state().sign(algorithm, &json!({}));
    let job =
        |protected| json!({ "groups": [], "job": { "ref": "release-1" }, "protected": protected });
    let cases = [
        (corp.token(json!({})), None),
        (corp.token(json!({ "aud": ["other", "anneal"] })), None),
        (
            ci.token(json!({ "groups": [], "email_verified": true })),
            None,
        ),
        (ci.token(job(true)), None),
        (ci.token(job(false)), Some("no rule grants a role")),
        (corp.token(job(true)), Some("no rule grants a role")),
        (
            corp.token(json!({ "aud": "other" })),
            Some("another audience"),
        ),
        (corp.token(json!({ "aud": null })), Some("no valid `aud`")),
        (corp.token(json!({ "sub": "" })), Some("no valid `sub`")),
        (corp.token(json!({ "exp": null })), Some("no valid `exp`")),
        (corp.token(json!({ "exp": now() - 1 })), Some("has expired")),
        (
            corp.token(json!({ "nbf": now() + 3000 })),
            Some("not valid yet"),
        ),
        (
            corp.token(json!({ "iss": format!("{corp_url}/other") })),
            Some("is not in this member"),
        ),
        (
            ci.token(json!({ "iss": corp_url })),
            Some("not signed with a current key"),
        ),
        (signed_as("none"), Some("unsupported algorithm")),
        (signed_as("HS256"), Some("unsupported algorithm")),
    ];
    let (http, base) = (
        anneal_test_support::http_client(),
        format!("http://{}", fixture.cluster.endpoints()),
    );
    let heat = |namespace, token: &str| {
        http.get(format!("{base}/v1/{namespace}/stacks"))
            .header("x-auth-token", token)
    };
    for (token, rejection) in cases {
        let output = fixture
            .cli(0, &[("ANNEAL_TOKEN", &token)])
            .run(&["stack", "list"]);
        match rejection {
            Some(reason) => assert_fails(&output, reason),
            None => assert_eq!(output.code, 0, "{output:?}"),
        }
        let ui = http
            .post(format!("{base}/ui/session"))
            .header("content-type", "application/json");
        for request in [
            heat("web", &token),
            ui.body(json!({ "token": token }).to_string()),
        ] {
            let response = request.send().await.unwrap();
            assert_eq!(
                response.status(),
                rejection.map_or(200, |_| 401),
                "{rejection:?}: {response:?}"
            );
        }
    }
    let other_namespace = heat("data", &corp.token(json!({}))).send().await.unwrap();
    assert_eq!(other_namespace.status(), 403);
    assert_fails(&fixture.cli(0, &[]).run(&["login"]), "one of: corp, ci");
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_calls_use_the_subject_for_history_audit_and_reviews() {
    let issuer = FakeIssuer::start().await;
    let fixture = Fixture::start(2, true, &issuer.config("corp"));
    let token = issuer.token(json!({ "email": "dev [corp:u2]\n" }));
    let follower = fixture.cli(1 - fixture.cluster.leader(), &[("ANNEAL_TOKEN", &token)]);
    let identity = follower.json(&["whoami"]).unwrap();
    assert_eq!(identity["id"], format!("{}#u1", issuer.state().url));
    follower.submit(&["shop", "-f", "stack.yaml"]);
    assert_fails(
        &follower.run(&["up", "shop", "-f", "stack.yaml", "--namespace", "data"]),
        "permission denied",
    );
    for command in [&["stack", "history", "shop"][..], &["cluster", "audit"]] {
        let output = follower.json(command).unwrap().to_string();
        assert!(
            output.contains("(oidc dev _corp:u2__ [corp:u1])"),
            "{output}"
        );
    }

    let review = follower
        .json(&["plan", "stack.yaml", "--request-review"])
        .unwrap();
    let approve = |claims| {
        let cli = fixture.cli(
            1 - fixture.cluster.leader(),
            &[("ANNEAL_TOKEN", &issuer.token(claims))],
        );
        cli.run(&["review", "approve", review["id"].as_str().unwrap(), "--yes"])
    };
    assert_fails(
        &approve(json!({ "email": "renamed@example.org" })),
        "ask another operator",
    );
    assert_eq!(approve(json!({ "sub": "u2" })).code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_survives_an_outage_and_follows_key_rotation() {
    let issuer = FakeIssuer::start().await;
    issuer.state().is_down = true;
    let fixture = Fixture::start(1, false, &issuer.config("corp"));
    let url = format!("http://{}/v1/web/stacks", fixture.cluster.endpoints());
    let status = async |token: &str| {
        anneal_test_support::http_client()
            .get(&url)
            .bearer_auth(token)
            .send()
            .await
            .unwrap()
            .status()
    };
    let old = issuer.token(json!({}));
    assert_eq!(status(&old).await, 503);
    issuer.state().is_down = false;
    assert_eq!(status(&old).await, 200);

    issuer.state().is_down = true;
    issuer.state().key += 1;
    let new = issuer.token(json!({}));
    assert_eq!(status(&new).await, 503);
    assert_eq!(status(&old).await, 200);
    issuer.state().is_down = false;
    assert_eq!(status(&new).await, 200);
    assert_eq!(status(&old).await, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn config_check_reports_the_line_of_a_mistake() {
    let valid = FakeIssuer::start().await.config("corp");
    let dir = tempfile::tempdir().unwrap();
    fs::write(
        dir.path().join("member.toml"),
        "data-dir = 'data'\noidc-config = 'oidc.toml'",
    )
    .unwrap();
    let check = |config: &str| {
        fs::write(dir.path().join("oidc.toml"), config).unwrap();
        Anneal::against(&free_address(), dir.path()).run(&["config", "check", "member.toml"])
    };
    assert_eq!(check(&valid).code, 0);
    assert_fails(&check(&valid.repeat(2)), ":9: name: another issuer");
    for (old, new, reason) in [
        ("127.0.0.1", "issuer.invalid", "expected an https URL"),
        ("client-id = 'anneal'", "", ":1: audience: required"),
        ("claims", "claim", ":6: claim: unknown key"),
        ("groups = 'web'", "", ":6: claims: expected at least one"),
        ("operator/web", "owner", ":7: roles: unknown role owner"),
        ("operator/web", "operator/", "expected a namespace"),
    ] {
        assert_fails(&check(&valid.replace(old, new)), reason);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn standing_read_ends_when_the_rules_no_longer_give_its_role() {
    let issuer = FakeIssuer::start().await;
    let rule = |group| {
        format!("[[issuer.rule]]\nclaims = {{ groups = '{group}' }}\nroles = ['viewer/shared']\n")
    };
    let mut fixture = Fixture::start(1, false, &(issuer.config("corp") + &rule("staff")));
    let write = |name: &str, text: &str| fs::write(fixture.home.path().join(name), text).unwrap();
    let version = "heat_template_version: 2021-04-16\n";
    let net = "parameters: {zone: {type: string}}\noutputs: {zone: {value: {get_param: zone}}}";
    let dns = "resources: {net: {type: OS::Heat::Stack, external_id: shared/net}}
outputs: {zone: {value: {get_attr: [net, outputs, zone]}}}";
    write("net.yaml", &format!("{version}{net}"));
    write("dns.yaml", &format!("{version}{dns}"));
    let admin = fixture.cli(0, &[]);
    let set_zone = |zone| {
        admin.ok(&[
            "apply",
            "net.yaml",
            "--yes",
            "--namespace=shared",
            "-p",
            zone,
        ])
    };
    let wait_for = |field: &str, text: &str| {
        eventually(field, TEST_TIMEOUT, || {
            let stack = admin.json(&["stack", "show", "dns"])?;
            let is_shown = stack[field].as_str().is_some_and(|it| it.contains(text));
            is_shown.then_some(()).ok_or(stack.to_string())
        });
    };
    set_zone("zone=a");
    let user = fixture.cli(0, &[("ANNEAL_TOKEN", &issuer.token(json!({})))]);
    user.ok(&["apply", "dns.yaml", "--yes", "--when-out-of-date=review"]);
    set_zone("zone=b");
    wait_for("open_review", "");

    write("oidc.toml", &(issuer.config("corp") + &rule("auditors")));
    let member = &mut fixture.cluster.members[0];
    member.kill();
    member.restart();
    member.wait_until_serving();
    wait_for("review_problem", "no longer has the viewer role");
}
