//! Changes that are made in the browser.

use super::stage::{DESK, GATED, Stage};

/// As WebDriver writes it.
const BACKSPACE: char = '\u{e003}';

const SITE: &str = "parameters:
  place: { type: string }
resources:
  page: { type: Anneal::File, properties: { path: { get_param: place }, content: one } }
";

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_previewed_with_its_values_approved_and_watched() {
    let stage = Stage::new(DESK).await;
    let (browser, site) = (&stage.browser, stage.template(SITE));
    let place = stage.cluster.dir().join("page").display().to_string();
    browser.press("New stack").await;
    browser.fill("Name", "no name").await;
    browser.sees_in(".found", "invalid stack name").await;
    browser.fill("Name", "site").await;
    browser.fill("stack.yaml", &site).await;
    browser
        .sees_in(
            ".problems",
            "stack.yaml:3:3 the parameter has no value: set it in its field",
        )
        .await;
    browser.fill("place", &place).await;
    browser.press("Preview").await;
    browser.sees("1 to create").await;
    browser.sees_in(".plan ins", &place).await;
    assert_eq!(stage.read("page"), None, "a preview makes nothing");
    browser.press("Create stack").await;
    stage.shows(1, "converged").await;
    assert_eq!(stage.read("page").as_deref(), Some("one"));

    browser.press("Edit…").await;
    browser.fill("template", &site.replace("one", "two")).await;
    // The stack has its parameter already.
    browser.sees("No problems").await;
    browser.press("Preview").await;
    browser.lists(".plan dd", &["one → two"]).await;

    // Somebody else is faster, and what was approved is no longer what would be done.
    stage.declare(
        &format!("up site -p place={place}"),
        &SITE.replace("one", "theirs"),
    );
    browser.press("Apply plan").await;
    browser.lists(".plan dd", &["theirs → two"]).await;
    assert_eq!(stage.read("page").as_deref(), Some("theirs"));
    browser.press("Apply plan").await;
    stage.shows(3, "converged").await;
    browser.sees_in(".stack-head", "in a browser").await;
    assert_eq!(stage.read("page").as_deref(), Some("two"));
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_stack_goes_back_to_any_revision_with_its_difference_and_is_deleted() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    let site = |content: &str| {
        format!(
            "resources:\n  page: {{ type: Anneal::File, properties: {{ path: DIR/page, content: {content} }} }}\n"
        )
    };
    stage.declare("up site", &site("one"));
    stage.declare("up site", &site("two"));
    stage.visit("stacks/default/site/revisions").await;
    browser.lists(".revisions strong", &["2", "1"]).await;
    let broken = "  net: { type: Anneal::Command, properties: { create: [DIR/missing] } }";
    stage.declare("stack update site", &(site("three") + broken));
    stage.shows(3, "failed").await;
    browser.lists(".revisions strong", &["3", "2", "1"]).await;

    browser
        .click("//li[@data-key=1]//button[.='Show diff']")
        .await;
    browser.lists(".revisions dd", &["three → one"]).await;
    browser
        .click("//li[@data-key=1]//button[.='Roll back…']")
        .await;
    browser
        .lists(
            "dialog :is(strong, dd)",
            &["delete", "update", "three → one"],
        )
        .await;
    browser.press("Roll back").await;
    stage.shows(4, "converged").await;
    assert_eq!(stage.read("page").as_deref(), Some("one"));

    browser.press("Delete…").await;
    browser.lists("dialog :disabled", &["Delete stack"]).await;
    browser.fill("Type site to confirm", "site").await;
    browser.press("Delete stack").await;
    browser.sees("This stack was deleted").await;
    assert_eq!(stage.read("page"), None);
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_stays_unless_another_is_typed_and_a_difference_is_seen_wherever_it_is() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    let site = "parameters: { word: { type: string, hidden: true, default: usual } }
conditions: { wanted: false }
resources:
  page: { type: Anneal::File, properties: { path: DIR/page, content: { get_param: word } } }
  extra: { type: OS::Heat::None, condition: wanted }
  large: { type: OS::Heat::Value, properties: { value: 9007199254740993 } }
";
    stage.declare("up site -p word=sesame", site);
    stage.declare("up site -p word=sesame", &site.replace("false", "true"));
    stage.visit("stacks/default/site/resource/large").await;
    browser.sees_in(".sides td", "9007199254740993").await;

    browser.press("Edit…").await;
    browser.fill("word", "x").await;
    browser.keys(&[BACKSPACE]).await;
    browser.press("Preview").await;
    browser.sees("No resource changes").await;

    // The plan has scrolled the tabs under the bar at the top.
    browser.run("scrollTo(0, 0)").await;
    browser.press("Revisions").await;
    browser.press("Roll back…").await;
    browser.lists("dialog dd", &["true → false"]).await;
    browser.sees("hidden parameters are not compared").await;
    browser.run("history.back()").await;
    browser.lists("dialog", &[]).await;
    browser.press("Discard draft").await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_stack_starts_nothing_until_it_is_resumed() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    stage.declare("stack create work", GATED);
    browser.press("work").await;
    browser.lists(".box.is-in_flight .name", &["slow"]).await;
    // Of a first revision, going back would delete everything.
    browser.press("Cancel…").await;
    browser
        .lists("label:has(:checked)", &["Keep the current state and pause"])
        .await;
    browser.press("Dismiss").await;

    stage.select("slow").await;
    browser.sees_in(".log", "under way").await;
    browser.press("Pause").await;
    stage.shows(1, "paused").await;
    browser.lists(":focus", &["Resume"]).await;
    stage.write("gate", "");
    browser.sees_in(".log", "exited with code 0").await;
    stage.select("next").await;
    browser.sees_in(".why", "paused").await;
    browser.press("Resume").await;
    stage.shows(1, "converged").await;

    browser.press("Pause").await;
    browser.lists("h1 ~ .badge", &["converged", "paused"]).await;
    browser.press("Resume").await;
    browser.lists("h1 ~ .badge", &["converged"]).await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_can_be_paused() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    let slow = "resources: { slow: { type: Anneal::Command, properties: { create: ['true'], delete: [sleep, '600'] } } }";
    stage.declare("up work", slow);
    stage.anneal("stack delete work");
    browser.press("work").await;
    browser.press("Pause").await;
    browser.lists("h1 ~ .badge", &["deleting", "paused"]).await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_outlives_its_member_and_what_that_left_in_doubt_is_resolved() {
    let mut stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    stage.declare("stack create work", GATED);
    stage.visit("stacks/default/work/resource/slow").await;
    browser.sees_in(".log", "under way").await;
    stage.cluster.members[0].kill();
    browser.sees("Disconnected").await;
    stage.cluster.members[0].restart();
    browser.lists("#live", &[""]).await;

    browser.lists(".box.is-on_hold .name", &["slow"]).await;
    browser.press("Resolve…").await;
    browser.fill("Physical ID", "job-7").await;
    browser.press("Resolve").await;
    stage.shows(1, "converged").await;
    browser.sees_in(".facts", "job-7").await;
    // The button that had the focus is gone.
    browser.lists("h2:focus", &["slow"]).await;
    stage.end_despite(&["Failed to load resource"]).await;
}
