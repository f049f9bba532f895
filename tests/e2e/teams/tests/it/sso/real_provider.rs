//! Uses Chromium to sign in to a real identity provider (the Node.js package `oidc-provider`), over
//! HTTPS with a private CA.

use std::{fs, process::Command};

use anneal_test_harness::{Browser, Credentials};
use anneal_test_support::{Daemon, TEST_TIMEOUT, eventually, free_port};
use serde_json::json;

use super::{Fixture, assert_fails, wait_for_exit, wait_for_output};

fn start() -> (Fixture, Daemon) {
    let script =
        std::env::var("IDENTITY_PROVIDER").expect("run this test with `make compare NAME=sso`");
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port().to_string());
    let flags = Credentials::generate(&dir.path().join("tls"), vec!["localhost".into()]).flags();
    let file = |flag: &str| {
        flags
            .iter()
            .skip_while(|word| *word != flag)
            .nth(1)
            .unwrap()
    };
    let config = format!(
        "[[issuer]]\nname = 'corp'\nurl = 'https://localhost:{port}'\nclient-id = 'anneal'\n\
         ca-file = '{}'\n[[issuer.rule]]\nclaims = {{ groups = 'web' }}\nroles = ['operator/web']",
        file("--tls-ca")
    );
    let fixture = Fixture::start(1, false, &config);
    let redirect_uri = format!("http://{}/ui/callback/corp", fixture.cluster.endpoints());
    let mut node = Command::new("node");
    node.args([
        &script,
        &port,
        file("--tls-cert"),
        file("--tls-key"),
        &redirect_uri,
    ]);
    let provider = Daemon::spawn(&node, &fixture.home.path().join("provider.log"));
    wait_for_output(&provider, "listening");
    (fixture, provider)
}

async fn sign_in_as(browser: &Browser, user: &str) {
    browser.wait_for_text("Sign-in").await;
    let fill =
        format!("const [form] = document.forms; form.login.value = form.password.value = '{user}'");
    browser.run(&fill).await;
    browser.press("Sign-in").await;
    browser.press("Continue").await;
}

async fn clear_cookies(browser: &Browser) {
    browser
        .devtools("Network.clearBrowserCookies", json!({}))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js and a download: run `make compare NAME=sso`"]
async fn cli_signs_in_with_both_flows_renews_and_signs_out() {
    let (fixture, _provider) = start();
    let (cli, browser) = (fixture.cli(0, &[]), Browser::open(1200, 800).await);
    for (user, code, output, saved) in [
        ("guest", 1, "no rule grants a role", 0),
        ("web", 0, "operator/web", 1),
    ] {
        let mut login = fixture.spawn(&cli, &["login", "--no-browser"]);
        browser.navigate(&wait_for_output(&login, "https://")).await;
        sign_in_as(&browser, user).await;
        browser.wait_for_text("return to the terminal").await;
        wait_for_exit(&mut login, code);
        wait_for_output(&login, output);
        assert_eq!(fixture.saved_logins().len(), saved);
        clear_cookies(&browser).await;
    }
    // Renew twice. The second renewal works only if the new refresh token from the first was saved.
    for _ in 0..2 {
        let before = cli.ok(&["whoami"]).out;
        eventually("the expiry time advances", TEST_TIMEOUT, || {
            let after = cli.ok(&["whoami"]).out;
            (after != before).then_some(()).ok_or(after)
        });
    }
    let path = fixture.saved_logins().remove(0);
    let copy = fs::read(&path).unwrap();
    assert_eq!(cli.ok(&["logout"]).err, "");
    fs::write(&path, copy).unwrap();
    let revoked = eventually("a copy of the login stops working", TEST_TIMEOUT, || {
        let output = cli.run(&["whoami"]);
        if output.err.contains("cannot be renewed") {
            Ok(output)
        } else {
            Err(output.err)
        }
    });
    assert_fails(&revoked, "invalid_grant");

    let mut login = fixture.spawn(&cli, &["login", "--device"]);
    let prompt = wait_for_output(&login, "code ");
    let (code, url) = prompt["code ".len()..].split_once(" at ").unwrap();
    browser.navigate(&format!("{url}?user_code={code}")).await;
    browser.wait_for_text("Confirm Device").await;
    browser.press("Continue").await;
    sign_in_as(&browser, "web").await;
    wait_for_exit(&mut login, 0);
    assert!(cli.ok(&["whoami"]).out.contains("oidc web@example.org"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js and a download: run `make compare NAME=sso`"]
async fn web_ui_signs_in_and_stays_live_after_the_token_expires() {
    let (fixture, _provider) = start();
    let (cli, browser) = (fixture.cli(0, &[]), Browser::open(1200, 800).await);
    cli.submit(&["shop", "-f", "stack.yaml"]);
    // Send an invalid token to force a sign-in. With no token at all, the member would authenticate
    // the browser as the local user.
    browser.devtools("Network.enable", json!({})).await;
    let headers = json!({ "headers": { "authorization": "Bearer nobody" } });
    browser
        .devtools("Network.setExtraHTTPHeaders", headers)
        .await;
    let ui = format!("http://{}/ui", fixture.cluster.endpoints());
    browser
        .navigate(&format!("{ui}/callback/corp?code=1&state=1"))
        .await;
    browser.wait_for_text("was not started in this tab").await;

    browser.navigate(&format!("{ui}/stacks/web/shop")).await;
    browser.press("Sign in with corp").await;
    sign_in_as(&browser, "guest").await;
    browser.wait_for_text("no rule grants a role").await;
    clear_cookies(&browser).await;
    browser.press("Sign in with corp").await;
    sign_in_as(&browser, "web").await;
    browser.wait_for_text_in("#who", "web@example.org").await;
    browser.wait_for_text_in("h1", "shop").await;
    browser.wait_for_value("location.search", "").await;

    wait_for_output(
        &fixture.cluster.members[0],
        "closed connections whose credentials expired",
    );
    cli.ok(&["stack", "pause", "shop"]);
    browser.press("Resume").await;
    eventually("the audit log names the user", TEST_TIMEOUT, || {
        let audit = cli.json(&["cluster", "audit"])?.to_string();
        audit
            .contains("web@example.org [corp:web]")
            .then_some(())
            .ok_or(audit)
    });
    browser.press("Sign out").await;
    browser.wait_for_text("Sign in with corp").await;
}
