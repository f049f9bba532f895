//! Tests that the web UI shows who changed a resource, and from what to what.

use super::fixture::{BrowserFixture, DESKTOP};

const PAGE: &str = "resources:
  page: { type: Anneal::File, properties: { path: DIR/page, content: spring } }";

#[tokio::test(flavor = "multi_thread")]
async fn resource_panel_and_revisions_show_the_stored_plan_and_the_message_as_text() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up site", PAGE);
    let apply = "apply --stack site --yes --message <b>Sale</b>";
    fixture.declare(apply, &PAGE.replace("spring", "summer"));
    browser.press("site").await;
    fixture.wait_for_status(2, "converged").await;

    fixture.select("page").await;
    let revisions = ["Revision 2", "Revision 1"];
    browser
        .wait_for_texts(".resource-changes > div > p > strong", &revisions)
        .await;
    for text in ["<b>Sale</b>", "spring", "summer"] {
        browser.wait_for_text_in(".resource-changes", text).await;
    }

    browser.press("Revisions").await;
    browser.wait_for_text_in(".revisions", "<b>Sale</b>").await;
    browser.press("Show plan").await;
    browser
        .wait_for_text_in(".revisions .changes", "summer")
        .await;
    fixture.finish().await;
}
