//! How the pages are served, and who gets what.

use std::fs;

use anneal_tests::{Cluster, Variables};
use serde_json::json;

use super::stage::{DESK, FINE, HELD_UP, Stage};

#[tokio::test(flavor = "multi_thread")]
async fn an_address_signs_in_once_and_a_token_gives_its_role_until_it_is_revoked() {
    let stage = Stage::before(Cluster::start_secure(Variables::new(), 1, &[]), DESK).await;
    let browser = &stage.browser;
    stage.declare("stack create shop --namespace blue", HELD_UP);
    stage.declare("stack create other", FINE);
    // The member knows this test's user by the connection, unless that shows a wrong token. A session's takes its place.
    let stranger = json!({ "headers": { "authorization": "Bearer nobody" } });
    browser.devtools("Network.enable", json!({})).await;
    browser
        .devtools("Network.setExtraHTTPHeaders", stranger)
        .await;
    stage.visit("").await;
    browser.sees("Access token").await;

    let anneal = stage.cluster.anneal();
    let token = |name, role| {
        let made = anneal.json(&[
            "token",
            "create",
            name,
            "--role",
            role,
            "--namespace",
            "blue",
        ]);
        made.expect("a token")["token"]
            .as_str()
            .expect("a text")
            .to_owned()
    };
    stage.write("token", &token("works", "operator"));
    let opened = anneal
        .json(&["ui", "--no-browser", "--token-file", "token"])
        .expect("an address");
    let invitation = opened["url"].as_str().expect("a text");
    browser.go(invitation).await;
    browser.sees_in("#who", "works").await;
    browser.sees("New stack").await;
    browser.until("location.hash", "").await;
    browser.press("Sign out").await;
    browser.sees("Access token").await;
    browser.go(invitation).await;
    browser
        .sees("the sign-in code has expired or was already used")
        .await;

    let looks = token("looks", "viewer");
    browser.fill("Access token", &looks).await;
    browser.press("Sign in").await;
    browser.lists("main a", &["blue/\nshop"]).await;
    stage.visit("stacks/default/other").await;
    browser.sees("Ask an administrator for a token").await;
    stage.visit("stacks/blue/shop/change").await;
    browser.sees("requires the operator role").await;
    browser.press("Graph").await;
    stage.select("net").await;
    browser
        .sees_in(".why", "was not found or is not executable")
        .await;
    browser.lists(".buttons > *", &[]).await;

    let id = looks.split('_').nth(1).expect("anneal_ID_SECRET");
    stage.anneal(&format!("token revoke {id}"));
    browser.sees("Your session has ended").await;
    // The used code is refused, and the connection of a revoked token is cut.
    stage.end_despite(&["status of 401", "net::ERR_"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_root_leads_browsers_to_pages_that_take_no_markup() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    browser.go(&stage.origin).await;
    browser.sees("No stacks yet").await;
    let other = reqwest::get(&stage.origin).await.expect("an answer");
    assert_eq!(other.url().path(), "/");
    assert!(other.text().await.expect("a text").contains("versions"));

    let page = reqwest::get(format!("{}/ui/", stage.origin))
        .await
        .expect("an answer");
    let policy = page.headers()["content-security-policy"]
        .to_str()
        .expect("a text");
    assert!(
        policy.starts_with("default-src 'none'") && !policy.contains("unsafe"),
        "{policy}"
    );
    let markup = "try { document.body.innerHTML = '<b>' } catch (error) { return error.name }";
    assert_eq!(browser.run(markup).await, "TypeError");
    // So the other tests would hear of a breach too.
    assert!(browser.complaints().await.concat().contains("TrustedHTML"));
}

#[test]
fn the_first_page_names_every_module_so_that_all_load_at_once() {
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../interfaces/ui/web");
    let index = fs::read_to_string(format!("{web}/index.html")).expect("a page");
    for file in fs::read_dir(web).expect("a directory") {
        let name = file.expect("a file").file_name();
        let name = name.to_string_lossy();
        // Only the type checker reads that one.
        if name.ends_with(".js") && name != "types.js" {
            assert!(index.contains(&format!("\"/ui/files/{name}\"")), "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_stands_for_what_was_shown_and_a_stolen_cookie_for_nothing() {
    let cluster = Cluster::start(1, &[]);
    let made = ["token", "create", "looks", "--role", "viewer"];
    let token = cluster.anneal().json(&made).expect("a token");
    let token = token["token"].as_str().expect("a text").to_owned();
    let (http, endpoint) = (reqwest::Client::new(), cluster.endpoints());
    let begun = http
        .post(format!("http://{endpoint}/ui/session"))
        .header("content-type", "application/json")
        .body(format!("{{\"token\": \"{token}\"}}"));
    let begun = begun.send().await.expect("an answer");
    let cookie = begun.headers()["set-cookie"].to_str().expect("text");
    assert!(
        cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"),
        "{cookie}"
    );
    let cookie = cookie.split(';').next().expect("a cookie").to_owned();
    let key: serde_json::Value =
        serde_json::from_str(&begun.text().await.expect("a text")).expect("JSON");
    let key = key["key"].as_str().expect("a key").to_owned();
    let who = async |headers: &[(&str, &str)]| {
        let call = http.post(format!("http://{endpoint}/ui/call/anneal.v1.Access/WhoAmI"));
        let call = call
            .header("content-type", "application/x-ndjson")
            .body("{}");
        let call = headers
            .iter()
            .fold(call, |call, (name, value)| call.header(*name, *value));
        let answer = call.send().await.expect("an answer").text().await;
        let answer = answer.expect("a text");
        let first: serde_json::Value =
            serde_json::from_str(answer.lines().next().expect("a line")).expect("JSON");
        first["message"]["known_by"].as_str().map(str::to_owned)
    };
    let (cookie, key) = (("cookie", &*cookie), ("x-anneal-key", &*key));
    assert_eq!(who(&[cookie, key]).await.as_deref(), Some("token"));
    // This test's own user is known to the member in any case.
    assert_eq!(who(&[cookie]).await.as_deref(), Some("user"));
    assert_eq!(who(&[key]).await.as_deref(), Some("user"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_somebody_else_gets_nothing() {
    let cluster = Cluster::start(1, &[]);
    let endpoint = cluster.endpoints();
    let http = reqwest::Client::new();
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
        let answer = call.body("{}").send().await.expect("an answer");
        let status = answer.headers().get("grpc-status").cloned();
        (answer.status().as_u16(), status)
    };
    let json = "application/x-ndjson";
    assert_eq!(list(&[], json).await.0, 200);
    let evil = [("origin", "http://evil.example:7400")];
    assert_eq!(list(&evil, json).await.0, 403);
    // A name that leads here, and a header that any page can send.
    let rebound = [("host", "evil.example:7400"), ("x-auth-token", "signal_x")];
    assert_eq!(list(&rebound, json).await.0, 403);
    let own = format!("http://{endpoint}");
    let (_, status) = list(&[("origin", &own)], "application/grpc").await;
    assert_eq!(status.expect("a refusal"), "7");
}
