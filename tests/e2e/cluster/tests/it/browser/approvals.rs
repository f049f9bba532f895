//! Tests for showing and approving held actions in the web UI.

use serde_json::json;

use super::fixture::{BrowserFixture, DESKTOP, HEALTHY};

const HELD: &str = ".held .name";

#[tokio::test(flavor = "multi_thread")]
async fn operator_approves_held_replacements_one_at_a_time() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up blog", HEALTHY);
    fixture.declare_held("shop");
    browser
        .wait_for_text_in(".rows > :first-child", "2 to approve")
        .await;
    browser.press("shop").await;
    browser.wait_for_text("2 actions need approval").await;
    browser.wait_for_text_in(".held .loss", "data-p1").await;
    browser
        .wait_for_text_in(".held", "automatic change of port")
        .await;

    browser.press("Review…").await;
    browser
        .wait_for_texts("dialog :disabled", &["Approve"])
        .await;
    browser.click("//dialog//label[.//bdi='logs']").await;
    browser.press("Approve 1 action").await;
    browser.wait_for_text("Approved 1 action.").await;
    browser.wait_for_texts(HELD, &["data"]).await;
    browser
        .wait_for_texts(".box.is-settled .name", &["logs", "port"])
        .await;
    assert!(fixture.exists("logs-p2"));
    assert!(fixture.exists("data-p1") && !fixture.exists("data-p2"));

    fixture.select("data").await;
    browser
        .wait_for_texts(".resource .buttons > *", &["Approve…"])
        .await;
    browser
        .wait_for_text_in(".events", "approval required")
        .await;
    browser.press("Approve…").await;
    browser.click("//dialog//label[.//bdi='data']").await;
    browser.press("Approve 1 action").await;
    fixture.wait_for_status(1, "converged").await;
    browser.wait_for_texts(HELD, &[]).await;
    browser
        .wait_for_text_in(".events", "approved by an operator")
        .await;
    assert!(fixture.exists("data-p2"));
    assert!(!fixture.exists("data-p1") && !fixture.exists("logs-p1"));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approving_all_excludes_actions_held_after_the_dialog_opened() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let directory =
        |n| format!("  d{n}: {{ type: Anneal::Directory, properties: {{ path: DIR/d{n} }} }}\n");
    let directories: String = (0..6).map(directory).collect();
    fixture.declare(
        "up disks --observe-interval 0",
        &format!("resources:\n{directories}"),
    );
    let lose = |names: &[&str]| {
        for name in names {
            std::fs::remove_dir_all(fixture.cluster.dir().join(name)).expect("a directory");
        }
        fixture.cluster.anneal().run(&["stack", "check", "disks"]);
    };
    lose(&["d0", "d1", "d2", "d3", "d4"]);
    browser.press("disks").await;
    browser.wait_for_text("5 actions need approval").await;
    browser.wait_for_text_in(".held", "vanished at once").await;
    browser.wait_for_texts(".held .loss", &[]).await;

    browser.press("Review…").await;
    lose(&["d5"]);
    browser.wait_for_text("6 actions need approval").await;
    browser.press("Select all").await;
    browser.press("Approve 5 actions").await;
    browser.wait_for_texts(HELD, &["d5"]).await;
    let settled = "document.querySelectorAll('.box.is-settled').length";
    browser.wait_for_value(settled, 5).await;
    assert!(fixture.exists("d0") && !fixture.exists("d5"));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn viewer_sees_held_actions_and_alarm_but_cannot_approve() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare_held("shop");
    let arguments = ["token", "create", "auditor", "--role", "viewer"];
    let created = fixture.cluster.anneal().json(&arguments).expect("a token");
    let bearer = format!("Bearer {}", created["token"].as_str().expect("a string"));
    browser.devtools("Network.enable", json!({})).await;
    let headers = json!({ "headers": { "authorization": bearer } });
    browser
        .devtools("Network.setExtraHTTPHeaders", headers)
        .await;

    fixture.visit("stacks/default/shop/resource/data").await;
    browser.wait_for_text_in("#who", "auditor").await;
    browser.wait_for_text("2 actions need approval").await;
    browser
        .wait_for_text("Approving requires the operator role")
        .await;
    browser
        .wait_for_text_in(".facts", "replace (needs approval)")
        .await;
    browser
        .wait_for_texts(".held button, .buttons > *", &[])
        .await;

    browser.press("Outputs").await;
    browser
        .wait_for_text_in(".facts", "Destructive repair\nneeds approval")
        .await;
    fixture.visit("cluster").await;
    browser.wait_for_text_in(".alarms", "shop").await;
    assert!(fixture.exists("data-p1"));
    fixture.finish().await;
}
