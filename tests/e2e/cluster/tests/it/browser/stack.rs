//! Tests for the stack page: the dependency graph and the explanation of each resource's phase.

use std::os::unix::fs::symlink;

use super::fixture::{BLOCKED, BrowserFixture, DESKTOP, GATED, HEALTHY};

/// Script that returns whether any edge of the graph passes behind a node.
const HAS_HIDDEN_EDGE: &str = "
    const boxes = [...document.querySelectorAll('.boxes > li')];
    const isHidden = ({ x, y }) => boxes.some(it =>
        x > it.offsetLeft + 1 && x < it.offsetLeft + it.offsetWidth - 1 &&
        y > it.offsetTop + 1 && y < it.offsetTop + it.offsetHeight - 1);
    return [...document.querySelectorAll('.lines path')].some(line =>
        Array.from({ length: 50 }, (_, at) => line.getPointAtLength(line.getTotalLength() * at / 50)).some(isHidden))";

#[tokio::test(flavor = "multi_thread")]
async fn waiting_resource_links_to_blocker_and_resumes_after_fix() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    // Make the graph hard to display. `long` is a dependency chain that is too long for the UI to
    // list in full. `wide` is a row of sibling resources that is wider than the browser window.
    let depending_on = |name: String, other: String| {
        format!("  {name}: {{ type: OS::Heat::None, depends_on: {other} }}\n")
    };
    let long = (1..15).map(|n| depending_on(format!("r{n}"), format!("r{}", n - 1)));
    let wide = (0..8).map(|n| depending_on(format!("w{n}"), "web".into()));
    let others: String = long
        .chain(wide)
        .chain([depending_on("r0".into(), "web".into())])
        .collect();
    fixture.submit("shop", &format!("{BLOCKED}{others}"));

    browser.press("shop").await;
    fixture.wait_for_status(1, "failed").await;
    browser
        .wait_for_texts(".box.is-failed .name", &["net"])
        .await;
    browser.wait_for_text("Blocks 24 other resources").await;
    assert_eq!(browser.run(HAS_HIDDEN_EDGE).await, false);
    browser.press("Retry").await;
    browser.wait_for_text("Retrying all failed resources").await;

    fixture.select("r14").await;
    browser.wait_for_text("waiting for r13").await;
    browser
        .wait_for_text_in(".chain", "was not found or is not executable")
        .await;
    browser.press("net").await;
    browser
        .wait_for_text_in(".events", "was not found or is not executable")
        .await;
    // Click retry before fixing the resource. Otherwise an automatic retry could succeed first.
    browser.press("Retry now").await;
    browser.wait_for_text("Retrying net").await;

    symlink("/bin/true", fixture.cluster.dir().join("connect")).expect("a program");
    fixture
        .cluster
        .anneal()
        .submit(&["shop", "-f", "stack.yaml"]);
    fixture.wait_for_status(1, "converged").await;
    browser.wait_for_texts(".box:not(.is-settled)", &[]).await;
    browser.wait_for_text_in(".events", "created").await;
    browser.open_section("cluster").await;
    browser
        .wait_for_text_in(".events", "retry shop / net")
        .await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resource_panel_follows_start_removal_and_recreation() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let late = "  late: { type: Anneal::Command, depends_on: slow, properties: { create: 'echo at last' } }";
    let work = format!("{GATED}{late}");
    fixture.submit("work", &work);
    fixture.visit("stacks/default/work/resource/late").await;
    browser.wait_for_text("waiting for slow").await;
    fixture.write("gate", "");
    browser.wait_for_text_in(".log", "at last").await;
    fixture.declare("up work", HEALTHY);
    browser.wait_for_text("no longer in the stack").await;
    fixture.declare("up work", &work);
    browser
        .wait_for_text_in(".resource", "up to date with its definition")
        .await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drift_found_by_another_client_is_shown_beside_declared_value() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let page = "resources:
  other: { type: OS::Heat::None }
  page: { type: Anneal::File, properties: { path: DIR/page, content: one } }";
    fixture.declare("up site --drift report", page);
    // The API returns all drift differences in a single string, which the UI splits at delimiters
    // such as `;`. Write file content that contains those delimiters, to check that the UI still
    // splits correctly.
    let other = "two\", is 3; /mode: 4";
    fixture.write("page", other);
    fixture.cluster.anneal().run(&["stack", "check", "site"]);

    browser.wait_for_text_in(".rows", "1 drifted").await;
    browser.press("site").await;
    browser.wait_for_text("Drift detected").await;
    browser
        .wait_for_texts(".box.is-drifted .name", &["page"])
        .await;
    browser.press("Resources").await;
    browser
        .wait_for_texts(".rows .row-title", &["other", "page"])
        .await;
    browser.choose("Phase", "drifted").await;
    browser.wait_for_texts(".rows .row-title", &["page"]).await;
    browser.press("page").await;
    browser.wait_for_texts(".differs td", &["one", other]).await;
    browser.wait_for_text_in(".sides", "(before drift)").await;
    browser
        .wait_for_text("when the drift was first detected")
        .await;

    fixture.write("page", "three");
    browser.press("Check drift").await;
    browser
        .wait_for_texts(".differs td", &["one", "three"])
        .await;
    fixture.write("page", "one");
    fixture.anneal("stack check site");
    browser.wait_for_texts(".differs, .is-drifted", &[]).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collapsed_node_shows_drift_of_its_resources() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let fleet = "resources:
  disks: { type: OS::Heat::ResourceGroup, properties: { count: 130, resource_def: { type: OS::Heat::None } } }
  one: { type: Anneal::File, properties: { path: DIR/one, content: one } }
  two: { type: Anneal::File, properties: { path: DIR/two, content: two } }
";
    fixture.declare("up fleet --drift report", fleet);
    browser.press("fleet").await;
    browser
        .wait_for_text_in(".box.is-settled", "2 × File")
        .await;
    fixture.write("two", "other");
    fixture.cluster.anneal().run(&["stack", "check", "fleet"]);
    browser
        .wait_for_texts(".box.is-drifted .title", &["2 × File"])
        .await;
    browser
        .wait_for_text_in(".box.is-drifted .kind", "1 drifted")
        .await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collapsed_stack_lists_failed_running_and_waiting_resources() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    // The API gives status explanations for only the first 1,000 resources in name order. Here, all
    // of those are healthy `disks`. Check that the UI still lists the failed and waiting resources,
    // which get no explanation.
    let fleet = "resources:
  disks: { type: OS::Heat::ResourceGroup, properties: { count: 1100, resource_def: { type: OS::Heat::None } } }
  slow: { type: Anneal::Command, properties: { create: [sleep, '600'] } }
  web: { type: OS::Heat::Value, depends_on: zone, properties: { value: 1 } }
  zone: { type: Anneal::Command, properties: { create: [DIR/missing] } }
";
    fixture.submit("fleet", fleet);
    browser.press("fleet").await;
    browser
        .wait_for_text_in(".box.is-settled", "1,100 × None")
        .await;
    browser
        .wait_for_text_in(".box.is-failed .kind", "1 failed")
        .await;
    browser
        .wait_for_texts(".box.is-waiting .title", &["web"])
        .await;
    browser
        .wait_for_text_in(".reasons", "was not found or is not executable")
        .await;
    browser
        .wait_for_texts(".side .name", &["zone", "slow", "web"])
        .await;
    browser.click("//a[span='2 × Command']").await;
    browser
        .wait_for_texts(".rows .name", &["slow", "zone"])
        .await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configuration_is_searched_by_address_and_shows_its_source_by_module() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    std::fs::create_dir_all(fixture.cluster.dir().join("app/net")).expect("a directory");
    let root =
        "module \"net\" {\n source = \"./net\"\n for_each = toset([\"eu/west\", \"us\"])\n}\n";
    fixture.write("app/main.tf", root);
    fixture.write("app/net/vpc.tf", r#"resource "terraform_data" "vpc" {}"#);
    fixture.anneal("apply --yes ./app");
    fixture.write(
        "app/main.tf",
        &format!("{root}output \"a\" {{ value = 1 }}"),
    );
    fixture.anneal("apply --yes ./app");

    fixture.visit("stacks/default/app").await;
    browser
        .wait_for_text(r#"terraform_data in net["eu/west"]"#)
        .await;

    // Only the operations that a configuration supports have a button.
    let supported = ["Pause", "Check drift", "Delete…"];
    browser.click("(//ol[@class='boxes']//a)[1]").await;
    browser.wait_for_text_in(".resource", "Physical ID").await;
    browser.wait_for_texts(".buttons > *", &supported).await;
    browser.press("Revisions").await;
    browser
        .wait_for_texts(".revisions strong", &["2", "1"])
        .await;
    let buttons = [&supported[..], &["Show plan"; 2]].concat();
    browser.wait_for_texts("main button", &buttons).await;

    browser.press("Resources").await;
    browser.wait_for_text("2 resources found").await;
    let address = r#"["eu/west"].terraform_data"#;
    browser.fill("Search by name", address).await;
    browser.wait_for_text("1 resource found").await;

    browser.press("Source").await;
    browser
        .wait_for_texts(".source h2", &["Root module", "net"])
        .await;
    browser.press("vpc.tf").await;
    browser.wait_for_text(r#""terraform_data" "vpc""#).await;
    fixture.finish().await;
}
