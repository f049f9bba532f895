//! Tests that the web UI shows the sync status apart from the last change.

use super::fixture::{BrowserFixture, DESKTOP};

const FILES: &str = "resources:
  logo: { type: Anneal::File, properties: { path: DIR/logo, content: one } }
  page: { type: Anneal::File, properties: { path: DIR/page, content: one } }";

#[tokio::test(flavor = "multi_thread")]
async fn stack_with_missing_and_drifted_objects_is_not_green_and_says_why() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up site --drift report --observe-interval 0", FILES);
    browser
        .wait_for_texts(".rows .sync", &["not checked"])
        .await;
    fixture.write("logo", "edited");
    let [page, moved] = ["page", "moved"].map(|name| fixture.cluster.dir().join(name));
    std::fs::rename(&page, &moved).expect("the file exists");
    fixture.anneal("stack check site");

    let found = ["1 missing", "1 drifted"];
    browser.wait_for_texts(".rows .sync .badge", &found).await;
    browser.wait_for_texts(".rows .is-settled", &[]).await;
    browser.press("site").await;
    fixture.wait_for_status(1, "converged").await;
    let why = "The last change succeeded, but 1 object no longer exists and 1 object has drifted.";
    browser.wait_for_text_in(".stack-head", why).await;
    browser.wait_for_texts(".stack-head .is-settled", &[]).await;
    browser
        .wait_for_texts(".reasons .is-missing .name", &["page"])
        .await;

    browser.press("Show which").await;
    browser
        .wait_for_texts(".rows .status", &["settled", "on hold"])
        .await;
    browser
        .wait_for_texts(".rows .sync", &["drifted", "missing"])
        .await;

    fixture.write("logo", "one");
    std::fs::rename(&moved, &page).expect("the file exists");
    fixture.anneal("stack check site");
    browser
        .wait_for_texts(".stack-head .badge.is-settled", &["converged", "in sync"])
        .await;
    fixture.finish().await;
}
