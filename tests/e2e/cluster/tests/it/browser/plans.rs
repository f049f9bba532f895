//! Tests for the content of plans in the web UI, and for the dialogs that apply a plan.

use super::fixture::{BrowserFixture, DESKTOP, GATED};

const HOME: &str = "resources:
  home: { type: Anneal::Directory, properties: { path: DIR/home } }
";
const PAGE: &str = "  page: { type: Anneal::File, properties: { path: DIR/page, content: one } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn plan_shows_unknown_values_possible_replacements_and_stateful_objects() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let before = "resources:
  home: { type: Anneal::Directory, properties: { path: DIR/old } }
  name: { type: Anneal::Command, properties: { create: [echo, '{\"id\": \"a\"}'] } }
  data:
    type: Anneal::Directory
    properties: { path: { list_join: ['-', [DIR/data, { get_resource: name }]] } }
";
    let added =
        "  pair: { type: OS::Heat::Value, properties: { value: [known, { get_resource: name }] } }
  size: { type: OS::Heat::Value, properties: { type: number, value: 2 } }
  group:
    type: OS::Heat::ResourceGroup
    properties: { count: { get_attr: [size, value] }, resource_def: { type: OS::Heat::None } }
";
    fixture.declare("up site", before);
    let after = before
        .replace("DIR/old", "DIR/new")
        .replace("\"a\"", "\"b\"")
        + added;
    fixture.visit("stacks/default/site/change").await;
    browser.wait_for_text("Add files").await;
    browser.fill("template", &fixture.template(&after)).await;
    browser.press("Show plan").await;
    for (selector, text) in [
        (".danger", "This plan destroys up to 3 stateful objects"),
        (".danger li", "home will be replaced"),
        (".danger li", "data may be replaced"),
        (".plan dd", "/new forces replacement"),
        (".plan dd", "→ (known after apply) may force replacement"),
        (".plan dd", "[\"known\",(known after apply)]"),
        (
            ".plan .callout",
            "The members of group are known after apply",
        ),
    ] {
        browser.wait_for_text_in(selector, text).await;
    }
    assert!(!browser.text().await.contains("null"));

    // The plan warns that a resource may be replaced. Applying the plan approves that replacement
    // too, so the stack converges without a separate approval.
    browser.press("Apply plan").await;
    // Expect revision 3, although applying the plan creates revision 2. The contents of the
    // resource group are known only later, and Anneal adds them in an automatic revision.
    fixture.wait_for_status(3, "converged").await;
    assert!(fixture.exists("new") && fixture.exists("data-b"));
    assert!(!fixture.exists("old") && !fixture.exists("data-a"));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_for_stored_template_finds_drift_on_refresh() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up site --observe-interval 1h", &format!("{HOME}{PAGE}"));
    fixture.anneal("stack check site");
    browser.press("site").await;
    browser.press("Plan…").await;
    browser.wait_for_texts(".totals", &["No changes."]).await;
    browser
        .wait_for_texts("dialog :disabled", &["Apply plan"])
        .await;
    browser
        .wait_for_text_in(".observed", "Unchanged objects were")
        .await;

    fixture.write("page", "edited");
    browser.press("Refresh all").await;
    browser
        .wait_for_text("All objects were read for this plan")
        .await;
    browser.wait_for_texts("dialog .tag", &["drifted"]).await;
    assert_eq!(fixture.read("page").as_deref(), Some("edited"));
    browser.press("Apply plan").await;
    browser.wait_for_text("Plan submitted").await;
    fixture.wait_for_file("page", "one").await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resource_is_replaced_through_a_plan() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let job = "resources:
  job: { type: Anneal::Command, properties: { create: 'echo run >> DIR/runs' } }
  other: { type: OS::Heat::None }
";
    fixture.declare("up work", job);
    fixture.visit("stacks/default/work/resource/job").await;
    browser.press("Replace…").await;
    browser
        .wait_for_text_in(".totals", "1 to destroy. 1 will be replaced.")
        .await;
    browser
        .wait_for_texts(".danger li", &["job will be replaced"])
        .await;
    assert_eq!(fixture.read("runs").as_deref(), Some("run\n"));
    browser.press("Replace").await;
    fixture.wait_for_file("runs", "run\nrun\n").await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_deletion_plan_deletes_nothing_and_is_replaced() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up site", &format!("resources:\n{PAGE}"));
    browser.press("site").await;
    browser.press("Delete…").await;
    browser.wait_for_text_in(".totals", "1 to destroy.").await;
    fixture.declare("up site", &format!("{HOME}{PAGE}"));

    browser.fill("Type site to confirm", "site").await;
    browser.press("Delete stack").await;
    browser
        .wait_for_text_in("dialog .problem", "Nothing was applied")
        .await;
    browser
        .wait_for_text_in(".danger", "home will be deleted")
        .await;
    assert!(fixture.exists("home") && fixture.exists("page"));
    browser.press("Delete stack").await;
    browser.wait_for_text("This stack was deleted").await;
    assert!(!fixture.exists("home"));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_change_is_rolled_back_through_a_plan() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up work", &format!("resources:\n{PAGE}"));
    let slow = format!("{GATED}{}", PAGE.replace("one", "two"));
    fixture.submit("work", &slow);
    browser.press("work").await;
    browser
        .wait_for_texts(".box.is-settled .name", &["page"])
        .await;
    browser.press("Cancel…").await;
    browser.press("Cancel change").await;
    browser.wait_for_text("Roll back work to revision 1?").await;
    browser.wait_for_texts("dialog dd", &["two → one"]).await;
    assert_eq!(fixture.read("page").as_deref(), Some("two"));
    browser.press("Roll back").await;
    fixture.wait_for_file("page", "one").await;
    fixture.finish().await;
}
