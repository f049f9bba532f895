//! Tests for changing stacks through the web UI.

use super::fixture::{BrowserFixture, DESKTOP, GATED};

/// WebDriver's code point for the Backspace key.
const BACKSPACE: char = '\u{e003}';

const SITE: &str = "parameters:
  place: { type: string }
resources:
  page: { type: Anneal::File, properties: { path: { get_param: place }, content: one } }
";

#[tokio::test(flavor = "multi_thread")]
async fn change_is_previewed_approved_and_followed() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let (browser, site) = (&fixture.browser, fixture.template(SITE));
    let path = fixture.cluster.dir().join("page").display().to_string();
    browser.press("New stack").await;
    browser.fill("Name", "no name").await;
    browser
        .wait_for_text_in(".found", "invalid stack name")
        .await;
    browser.fill("Name", "site").await;
    browser.fill("stack.yaml", &site).await;
    browser
        .wait_for_text_in(
            ".problems",
            "stack.yaml:3:3 the parameter has no value: set it in its field",
        )
        .await;
    browser.fill("place", &path).await;
    browser.press("Show plan").await;
    browser.wait_for_text("1 to add").await;
    browser.wait_for_text_in(".plan ins", &path).await;
    assert_eq!(
        fixture.read("page"),
        None,
        "a preview must not create the file"
    );
    browser.press("Create stack").await;
    fixture.wait_for_status(1, "converged").await;
    assert_eq!(fixture.read("page").as_deref(), Some("one"));

    browser.press("Edit…").await;
    browser.fill("template", &site.replace("one", "two")).await;
    // Validation passes without entering the parameter again, because its value is taken from the
    // current revision.
    browser.wait_for_text("No problems").await;
    browser.press("Show plan").await;
    browser.wait_for_texts(".plan dd", &["one → two"]).await;

    // A concurrent update makes the approved plan stale.
    fixture.declare(
        &format!("up site -p place={path}"),
        &SITE.replace("one", "theirs"),
    );
    browser.press("Apply plan").await;
    browser.wait_for_texts(".plan dd", &["theirs → two"]).await;
    browser
        .wait_for_text_in(".plan .problem", "Nothing was applied")
        .await;
    assert_eq!(fixture.read("page").as_deref(), Some("theirs"));
    browser.press("Apply plan").await;
    fixture.wait_for_status(3, "converged").await;
    // The header and the revision's author are the same name.
    let names = "document.querySelectorAll('#who bdi, .stack-head .by')";
    let is_one_name = format!("{names}[0].textContent === {names}[1]?.textContent");
    browser.wait_for_value(&is_one_name, true).await;
    assert_eq!(fixture.read("page").as_deref(), Some("two"));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_stack_can_be_compared_rolled_back_and_deleted() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let site = |content: &str| {
        format!(
            "resources:\n  page: {{ type: Anneal::File, properties: {{ path: DIR/page, content: {content} }} }}\n"
        )
    };
    fixture.declare("up site", &site("one"));
    fixture.declare("up site", &site("two"));
    fixture.visit("stacks/default/site/revisions").await;
    browser
        .wait_for_texts(".revisions strong", &["2", "1"])
        .await;
    let broken = "  net: { type: Anneal::Command, properties: { create: [DIR/missing] } }";
    fixture.submit("site", &(site("three") + broken));
    fixture.wait_for_status(3, "failed").await;
    browser
        .wait_for_texts(".revisions strong", &["3", "2", "1"])
        .await;

    browser
        .click("//li[@data-key=1]//button[.='Show diff']")
        .await;
    browser
        .wait_for_texts(".revisions dd", &["three → one"])
        .await;
    browser
        .click("//li[@data-key=1]//button[.='Roll back…']")
        .await;
    browser
        .wait_for_texts("dialog .changes strong", &["delete", "update"])
        .await;
    browser.wait_for_text_in("dialog dd", " → one").await;
    browser.press("Roll back").await;
    fixture.wait_for_status(4, "converged").await;
    assert_eq!(fixture.read("page").as_deref(), Some("one"));

    browser.press("Delete…").await;
    browser.wait_for_text_in("dialog", "1 to destroy").await;
    browser
        .wait_for_texts("dialog :disabled", &["Delete stack"])
        .await;
    browser.fill("Type site to confirm", "site").await;
    browser.press("Delete stack").await;
    browser.wait_for_text("This stack was deleted").await;
    assert_eq!(fixture.read("page"), None);
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_kept_unless_retyped_and_template_diff_is_shown() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let site = "parameters: { word: { type: string, hidden: true, default: usual } }
conditions: { wanted: false }
resources:
  page: { type: Anneal::File, properties: { path: DIR/page, content: { get_param: word } } }
  extra: { type: OS::Heat::None, condition: wanted }
  large: { type: OS::Heat::Value, properties: { value: 9007199254740993 } }
";
    fixture.declare("up site -p word=sesame", site);
    fixture.declare("up site -p word=sesame", &site.replace("false", "true"));
    fixture.visit("stacks/default/site/resource/large").await;
    browser
        .wait_for_text_in(".sides td", "9007199254740993")
        .await;

    browser.press("Edit…").await;
    browser.fill("word", "x").await;
    browser.keys(&[BACKSPACE]).await;
    // The result of the validation moves the button, which could make the click miss.
    browser.wait_for_text("No problems.").await;
    browser.press("Show plan").await;
    browser.wait_for_text_in(".totals", "No changes").await;

    // Scroll back to the top. Showing the plan scrolled the page, so the top bar now covers the
    // tabs.
    browser.run("scrollTo(0, 0)").await;
    browser.press("Revisions").await;
    browser.press("Show diff").await;
    browser
        .wait_for_texts(".revisions dd", &["true → false"])
        .await;
    browser
        .wait_for_text("hidden parameters are not compared")
        .await;
    browser.press("Roll back…").await;
    browser
        .wait_for_texts("dialog .changes .name", &["extra"])
        .await;
    browser.run("history.back()").await;
    browser.wait_for_texts("dialog", &[]).await;
    browser.press("Discard draft").await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_stack_starts_no_actions_until_resumed() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.submit("work", GATED);
    browser.press("work").await;
    browser
        .wait_for_texts(".box.is-in_flight .name", &["slow"])
        .await;
    // The cancel dialog must preselect pausing instead of rolling back. This is the stack's first
    // revision, so a rollback would delete every resource.
    browser.press("Cancel…").await;
    browser
        .wait_for_texts("label:has(:checked)", &["Keep the current state and pause"])
        .await;
    browser.press("Dismiss").await;

    fixture.select("slow").await;
    browser.wait_for_text_in(".log", "in progress").await;
    browser.press("Pause").await;
    fixture.wait_for_status(1, "paused").await;
    browser.wait_for_texts(":focus", &["Resume"]).await;
    fixture.write("gate", "");
    browser.wait_for_text_in(".log", "exited with code 0").await;
    fixture.select("next").await;
    browser.wait_for_text_in(".blocker", "paused").await;
    browser.press("Resume").await;
    fixture.wait_for_status(1, "converged").await;

    browser.press("Pause").await;
    browser
        .wait_for_texts("h1 ~ .badge", &["converged", "paused"])
        .await;
    browser.press("Resume").await;
    browser.wait_for_texts("h1 ~ .badge", &["converged"]).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_can_be_paused() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let slow = "resources: { slow: { type: Anneal::Command, properties: { create: ['true'], delete: [sleep, '600'] } } }";
    fixture.declare("up work", slow);
    fixture.anneal("stack delete work");
    browser.press("work").await;
    browser.press("Pause").await;
    browser
        .wait_for_texts("h1 ~ .badge", &["deleting", "paused"])
        .await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_survives_member_restart_and_resolves_resource_on_hold() {
    let mut fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.submit("work", GATED);
    fixture.visit("stacks/default/work/resource/slow").await;
    browser.wait_for_text_in(".log", "in progress").await;
    fixture.cluster.members[0].kill();
    browser.wait_for_text("Disconnected").await;
    fixture.cluster.members[0].restart();
    browser.wait_for_texts("#live", &[""]).await;

    browser
        .wait_for_texts(".box.is-on_hold .name", &["slow"])
        .await;
    browser.press("Resolve…").await;
    browser.fill("Physical ID", "job-7").await;
    browser.press("Resolve").await;
    fixture.wait_for_status(1, "converged").await;
    browser.wait_for_text_in(".facts", "job-7").await;
    // The focused button was removed, so the focus moves to the heading.
    browser.wait_for_texts("h2:focus", &["slow"]).await;
    fixture.finish_ignoring(&["Failed to load resource"]).await;
}
