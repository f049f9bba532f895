//! Tests for web UI authentication, authorization and security headers.

use std::fs;

use anneal_test_harness::{Cluster, Variables};
use serde_json::json;

use super::fixture::{BLOCKED, BrowserFixture, DESKTOP, HEALTHY};

#[tokio::test(flavor = "multi_thread")]
async fn sign_in_link_is_single_use_and_revocation_ends_session() {
    let fixture =
        BrowserFixture::with_cluster(Cluster::start_secure(Variables::new(), 1, &[]), DESKTOP)
            .await;
    let browser = &fixture.browser;
    fixture.submit("shop --namespace blue", BLOCKED);
    fixture.submit("other", HEALTHY);
    // Force the sign-in page to appear by sending an invalid token with every request. With no
    // token, the member would accept the browser as the local Unix user. After sign-in, the session
    // takes precedence over this header.
    let invalid_token = json!({ "headers": { "authorization": "Bearer nobody" } });
    browser.devtools("Network.enable", json!({})).await;
    browser
        .devtools("Network.setExtraHTTPHeaders", invalid_token)
        .await;
    fixture.visit("").await;
    browser.wait_for_text("Access token").await;

    let anneal = fixture.cluster.anneal();
    let token = |name, role| {
        let created = anneal.json(&[
            "token",
            "create",
            name,
            "--role",
            role,
            "--namespace",
            "blue",
        ]);
        created.expect("a token")["token"]
            .as_str()
            .expect("a string")
            .to_owned()
    };
    fixture.write("token", &token("works", "operator"));
    let opened = anneal
        .json(&["ui", "--no-browser", "--token-file", "token"])
        .expect("an address");
    let sign_in_url = opened["url"].as_str().expect("a string");
    browser.navigate(sign_in_url).await;
    browser.wait_for_text_in("#who", "works").await;
    browser.wait_for_text("New stack").await;
    browser.wait_for_value("location.hash", "").await;
    browser.press("Sign out").await;
    browser.wait_for_text("Access token").await;
    browser.navigate(sign_in_url).await;
    browser
        .wait_for_text("the sign-in code has expired or was already used")
        .await;

    let viewer_token = token("looks", "viewer");
    browser.fill("Access token", &viewer_token).await;
    browser.press("Sign in").await;
    browser.wait_for_texts("main a", &["blue/\nshop"]).await;
    fixture.visit("stacks/default/other").await;
    browser
        .wait_for_text("Ask an administrator for a token")
        .await;
    fixture.visit("stacks/blue/shop/change").await;
    browser.wait_for_text("requires the operator role").await;
    browser.press("Graph").await;
    fixture.select("net").await;
    browser
        .wait_for_text_in(".blocker", "was not found or is not executable")
        .await;
    browser.wait_for_texts(".buttons > *", &[]).await;

    let id = viewer_token.split('_').nth(1).expect("anneal_ID_SECRET");
    fixture.anneal(&format!("token revoke {id}"));
    browser.wait_for_text("Your session has ended").await;
    // Ignore two expected console errors: a 401 from reusing the sign-in code, and a network error
    // from the connection that was closed when the token was revoked.
    fixture
        .finish_ignoring(&["status of 401", "net::ERR_"])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn browser_on_the_member_can_switch_to_the_identity_of_a_viewers_link() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    // The user's own link has left no session.
    browser.wait_for_value("localStorage.length", 0).await;
    let anneal = fixture.cluster.anneal();
    let token = anneal.json(&["token", "create", "looks", "--role", "viewer"]);
    let token = token.expect("a token");
    fixture.write("token", token["token"].as_str().expect("a string"));
    for is_confirmed in [false, true] {
        let answer = format!(
            "window.confirm = () => {{ window.asked = {is_confirmed}; return {is_confirmed} }}"
        );
        browser.run(&answer).await;
        let opened = anneal.json(&["ui", "--no-browser", "--token-file", "token"]);
        let opened = opened.expect("an address");
        browser
            .navigate(opened["url"].as_str().expect("a string"))
            .await;
        browser.wait_for_value("window.asked", is_confirmed).await;
        browser
            .wait_for_value("localStorage.length", u8::from(is_confirmed))
            .await;
    }
    browser.wait_for_text_in("#who", "looks").await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn root_redirects_browsers_to_ui_that_enforces_trusted_types() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    browser.navigate(&fixture.origin).await;
    browser.wait_for_text("No stacks yet").await;
    let other = anneal_test_harness::http_client()
        .get(&fixture.origin)
        .send()
        .await
        .expect("a response");
    assert_eq!(other.url().path(), "/");
    assert!(other.text().await.expect("a string").contains("versions"));

    let page = anneal_test_harness::http_client()
        .get(format!("{}/ui/", fixture.origin))
        .send()
        .await
        .expect("a response");
    let policy = page.headers()["content-security-policy"]
        .to_str()
        .expect("a string");
    assert!(
        policy.starts_with("default-src 'none'") && !policy.contains("unsafe"),
        "{policy}"
    );
    let markup = "try { document.body.innerHTML = '<b>' } catch (error) { return error.name }";
    assert_eq!(browser.run(markup).await, "TypeError");
    // Check that this Content Security Policy violation appears in the browser console. The other
    // tests rely on the console to detect such violations.
    assert!(
        browser
            .console_errors()
            .await
            .concat()
            .contains("TrustedHTML")
    );
}

#[test]
fn index_page_preloads_every_module() {
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../interfaces/ui/web");
    let index = fs::read_to_string(format!("{web}/index.html")).expect("a page");
    for file in fs::read_dir(web).expect("a directory") {
        let name = file.expect("a file").file_name();
        let name = name.to_string_lossy();
        // `index.html` must reference every script except `types.js`, which only the type checker
        // uses.
        if name.ends_with(".js") && name != "types.js" {
            assert!(index.contains(&format!("\"/ui/files/{name}\"")), "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_requires_both_cookie_and_key() {
    let cluster = Cluster::start(1, &[]);
    let arguments = ["token", "create", "looks", "--role", "viewer"];
    let token = cluster.anneal().json(&arguments).expect("a token");
    let token = token["token"].as_str().expect("a string").to_owned();
    let (http, endpoint) = (anneal_test_harness::http_client(), cluster.endpoints());
    let session = http
        .post(format!("http://{endpoint}/ui/session"))
        .header("content-type", "application/json")
        .body(format!("{{\"token\": \"{token}\"}}"));
    let session = session.send().await.expect("a response");
    let cookie = session.headers()["set-cookie"].to_str().expect("text");
    assert!(
        cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"),
        "{cookie}"
    );
    let cookie = cookie.split(';').next().expect("a cookie").to_owned();
    let key: serde_json::Value =
        serde_json::from_str(&session.text().await.expect("a string")).expect("JSON");
    let key = key["key"].as_str().expect("a key").to_owned();
    let auth_method = async |headers: &[(&str, &str)]| {
        let call = http.post(format!("http://{endpoint}/ui/call/anneal.v1.Access/WhoAmI"));
        let call = call
            .header("content-type", "application/x-ndjson")
            .body("{}");
        let call = headers
            .iter()
            .fold(call, |call, (name, value)| call.header(*name, *value));
        let response = call.send().await.expect("a response").text().await;
        let response = response.expect("a string");
        let first: serde_json::Value =
            serde_json::from_str(response.lines().next().expect("a line")).expect("JSON");
        first["message"]["known_by"].as_str().map(str::to_owned)
    };
    let (cookie, key) = (("cookie", &*cookie), ("x-anneal-key", &*key));
    assert_eq!(auth_method(&[cookie, key]).await.as_deref(), Some("token"));
    // A browser session is valid only if the request has both the cookie and the `x-anneal-key`
    // header. Otherwise the member ignores the session, and identifies the caller as the local Unix
    // user.
    assert_eq!(auth_method(&[cookie]).await.as_deref(), Some("user"));
    assert_eq!(auth_method(&[key]).await.as_deref(), Some("user"));
}

#[tokio::test(flavor = "multi_thread")]
async fn graph_layout_writes_nothing_to_the_members_log() {
    let cluster = Cluster::start(1, &[]);
    let template = "heat_template_version: 2021-04-16
resources:
  a: { type: OS::Heat::None }
  b: { type: OS::Heat::None, depends_on: a }";
    fs::write(cluster.dir().join("stack.yaml"), template).expect("a file");
    cluster.anneal().ok(&["up", "web", "-f", "stack.yaml"]);
    let url = format!(
        "http://{}/ui/call/anneal.v1.Stacks/Overview",
        cluster.endpoints()
    );
    let call = anneal_test_harness::http_client()
        .post(url)
        .header("content-type", "application/x-ndjson")
        .body(r#"{"namespace": "default", "name": "web"}"#);
    let mut response = call.send().await.expect("a response");
    let overview = response.chunk().await.expect("a body").expect("a message");
    let overview = String::from_utf8_lossy(&overview);
    assert!(overview.contains(r#""edges":[{"#), "{overview}");
    let log = cluster.members[0].log();
    let mut lines = log.lines().filter(|line| line.contains(" INFO "));
    assert!(lines.all(|line| line.contains(" anneal")), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cross_origin_requests_are_rejected() {
    let cluster = Cluster::start(1, &[]);
    let endpoint = cluster.endpoints();
    let http = anneal_test_harness::http_client();
    let list = async |headers: &[(&str, &str)], content: &str| {
        let path = match content {
            "application/grpc" => "anneal.v1.Stacks/List",
            _ => "ui/call/anneal.v1.Stacks/List",
        };
        let call = http.post(format!("http://{endpoint}/{path}"));
        let call = headers.iter().fold(
            call.header("content-type", content),
            |call, (name, value)| call.header(*name, *value),
        );
        let response = call.body("{}").send().await.expect("a response");
        let status = response.headers().get("grpc-status").cloned();
        (response.status().as_u16(), status)
    };
    let json = "application/x-ndjson";
    assert_eq!(list(&[], json).await.0, 200);
    let evil = [("origin", "http://evil.example:7400")];
    assert_eq!(list(&evil, json).await.0, 403);
    // Simulate DNS rebinding: a malicious page reaches the member under the page's own host name.
    // The member must reject that `host` header even if `x-auth-token` is present, because any page
    // can set `x-auth-token`.
    let rebound = [("host", "evil.example:7400"), ("x-auth-token", "signal_x")];
    assert_eq!(list(&rebound, json).await.0, 403);
    let own = format!("http://{endpoint}");
    let (_, status) = list(&[("origin", &own)], "application/grpc").await;
    assert_eq!(status.expect("a gRPC status"), "7");
}
