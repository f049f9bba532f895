//! Tests for signing in, and for the renewal and expiry of tokens.

use std::{fs, os::unix::fs::PermissionsExt as _};

use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use super::issuer::{FakeIssuer, now};
use super::{Fixture, assert_fails, wait_for_exit, wait_for_output};

/// Long enough to start a few commands on a loaded machine.
const SHORT_LIFETIME_SECONDS: u64 = 12;

#[tokio::test(flavor = "multi_thread")]
async fn watch_outlives_a_renewable_token_and_ends_with_a_static_token() {
    let issuer = FakeIssuer::start().await;
    let fixture = Fixture::start(1, true, &issuer.config("corp"));
    let person = fixture.cli(0, &[]);
    person.submit(&["shop", "-f", "stack.yaml"]);
    let mut login = fixture.spawn(&person, &["login", "--no-browser"]);
    let url = wait_for_output(&login, "http://");
    let stray = anneal_test_support::http_client()
        .get(url.replace("state=", "state=other"))
        .send()
        .await;
    assert_eq!(stray.unwrap().status(), 400);
    issuer.state().lifetime = SHORT_LIFETIME_SECONDS;
    anneal_test_support::http_client()
        .get(url)
        .send()
        .await
        .unwrap();
    wait_for_exit(&mut login, 0);
    let saved = fs::metadata(&fixture.saved_logins()[0]).unwrap();
    assert_eq!(saved.permissions().mode() & 0o777, 0o600);

    let short = issuer.token(json!({}));
    issuer.state().lifetime = 3600;
    let long = issuer.token(json!({}));
    let command = format!("if mkdir used 2>/dev/null; then echo {short}; else echo {long}; fi");
    let job = fixture.cli(0, &[("ANNEAL_TOKEN_COMMAND", &command)]);
    let watch = |cli| fixture.spawn(cli, &["stack", "watch", "shop"]);
    let renewed = [&person, &person, &job].map(watch);
    let fixed = fixture.cli(0, &[("ANNEAL_TOKEN", &short)]);
    let mut expiring = watch(&fixed);
    wait_for_output(&expiring, "converged");
    wait_for_exit(&mut expiring, 1);
    wait_for_output(&expiring, "the OIDC token has expired");
    let member = &fixture.cluster.members[0];
    let closed = wait_for_output(member, "closed connections");
    assert!(
        closed.contains("cut=1"),
        "renewed calls stay open: {closed}"
    );
    person.ok(&["stack", "pause", "shop"]);
    for watch in &renewed {
        wait_for_output(watch, "paused");
    }
    assert_eq!(
        issuer.state().refresh_token,
        2,
        "both commands share a renewal"
    );

    // The CLI does not send the cached login token if `--endpoints` includes an endpoint that the
    // user did not log in to.
    let other = Fixture::start(1, true, &issuer.config("corp"));
    let both = format!(
        "{},{}",
        fixture.cluster.endpoints(),
        other.cluster.endpoints()
    );
    assert!(
        person
            .ok(&["whoami", "--endpoints", &both])
            .out
            .contains("local user")
    );
    assert!(person.ok(&["whoami"]).out.contains("oidc dev@example.org"));
    person.ok(&["logout"]);
    assert_eq!(issuer.state().refresh_token, 3, "logout revokes the token");
    assert!(fixture.saved_logins().is_empty());
    let broken = fixture.cli(0, &[("ANNEAL_TOKEN_COMMAND", "exit 3")]);
    assert_fails(&broken.run(&["whoami"]), "ANNEAL_TOKEN_COMMAND failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn browser_session_is_bound_to_its_login_and_lasts_until_renewal_is_denied() {
    let issuer = FakeIssuer::start().await;
    issuer.state().lifetime = SHORT_LIFETIME_SECONDS / 3;
    let fixture = Fixture::start(1, false, &issuer.config("corp"));
    let (http, ui) = (
        anneal_test_support::http_client(),
        format!("http://{}/ui", fixture.cluster.endpoints()),
    );
    let post = async |path: &str, body: Value| {
        let request = http.post(format!("{ui}/{path}")).body(body.to_string());
        request
            .header("content-type", "application/json")
            .send()
            .await
            .unwrap()
    };
    let parse = async |response: reqwest::Response| {
        response.text().await.unwrap().parse::<Value>().unwrap()
    };
    let begin = json!({ "issuer": "corp", "redirect_uri": format!("{ui}/callback/corp") });
    let pending = parse(post("sign-on", begin).await).await;
    let redirect = http
        .get(pending["url"].as_str().unwrap())
        .send()
        .await
        .unwrap();
    let query = redirect.url().query().unwrap();
    let valid = json!({ "oidc": { "issuer": "corp", "pending": pending, "query": query } });
    for (field, reason) in [
        ("/oidc/pending/state", "wrong state"),
        ("/oidc/pending/nonce", "wrong nonce"),
        ("/oidc/pending/code_verifier", "invalid_grant"),
        ("/oidc/query", "wrong issuer"),
    ] {
        let mut changed = valid.clone();
        *changed.pointer_mut(field).unwrap() = format!("{query}&iss=other").into();
        let message = post("session", changed).await.text().await.unwrap();
        assert!(message.contains(reason), "{message}");
    }

    let session = post("session", valid).await;
    let expiry = now() + issuer.state().lifetime;
    let cookie = session.headers()["set-cookie"].clone();
    let key = parse(session).await["key"].as_str().unwrap().to_owned();
    let whoami = async || {
        let request = http
            .post(format!("{ui}/call/anneal.v1.Access/WhoAmI"))
            .body("{}");
        let request = request
            .header("cookie", &cookie)
            .header("x-anneal-key", &key);
        let response = request
            .header("content-type", "application/x-ndjson")
            .send()
            .await;
        response.ok()?.text().await.ok()
    };
    eventually_async("the first token expires", async || now() >= expiry).await;
    assert!(whoami().await.unwrap().contains("dev@example.org"));
    issuer.state().refresh_token += 1;
    eventually_async("the session ends", async || {
        whoami()
            .await
            .is_some_and(|reply| reply.contains("has expired"))
    })
    .await;
}
